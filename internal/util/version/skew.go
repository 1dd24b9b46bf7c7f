package version

import (
	"fmt"
	"regexp"

	utilversion "k8s.io/apimachinery/pkg/util/version"
)

// Component is a row of the skew policy in docs/reference/versioning.md.
type Component int

const (
	Agent Component = iota
	Proxy
	Plugin
	// Installer is the plugin when it combines its own manifests with the hub's image.
	Installer
)

// MaxAgentLag is the number of minor versions by which an agent can be older than the hub.
const MaxAgentLag = 2

// allowedSkew returns the number of minor versions by which c can differ from the hub.
func (c Component) allowedSkew() (older, newer uint) {
	switch c {
	case Agent:
		return MaxAgentLag, 0
	case Proxy, Plugin:
		return 1, 1
	default:
		return 0, 0
	}
}

// CheckSkew returns an error if the version of a proxy, agent or kubectl plugin is too old or too new for the
// hub. The CLI uses it to refuse a join and to warn about versions. It returns nil unless both versions are
// releases.
func CheckSkew(c Component, version, hubVersion string) error {
	own, hub := parseRelease(version), parseRelease(hubVersion)
	if own == nil || hub == nil {
		return nil
	}

	older, newer := c.allowedSkew()
	oldest := hub.Minor() - min(older, hub.Minor())
	newest := hub.Minor() + newer
	if own.Major() == hub.Major() && oldest <= own.Minor() && own.Minor() <= newest {
		return nil
	}

	supported := fmt.Sprintf("v%d.%d", hub.Major(), oldest)
	if newest != oldest {
		supported += fmt.Sprintf(" to v%d.%d", hub.Major(), newest)
	}
	return fmt.Errorf("version v%s is not supported; the hub runs v%s and needs %s", own, hub, supported)
}

// IsRelease reports whether a version is that of a release or a prerelease, and not of a development build.
func IsRelease(version string) bool { return parseRelease(version) != nil }

// pseudoVersion matches the versions that Go gives to untagged commits. Their numbers come from an earlier tag.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-[0-9a-f]{12}`)

func parseRelease(version string) *utilversion.Version {
	parsed, err := utilversion.ParseSemantic(version)
	if err != nil || pseudoVersion.MatchString(version) {
		return nil
	}
	return parsed
}
