package gatewayapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"

	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Installation describes the Gateway API CRDs of a cluster.
type Installation struct {
	// Version is the release of the Gateway CRD, such as "v1.2.1" or "unknown". It is empty if Gateway API
	// is not installed.
	Version string
	// Problems says why Fairlead serves no Gateways, in sentences that include the remedy. Services and
	// Ingresses are not affected.
	Problems []string
	// Warnings is like Problems, for unsupported CRDs with which Fairlead still serves Gateways.
	Warnings []string

	// definitions holds the CRDs by kind.
	definitions map[string]*definition
}

// Inspect reads the Gateway API CRDs of a cluster.
func Inspect(ctx context.Context, cfg *rest.Config) (Installation, error) {
	c, err := client.New(cfg, client.Options{})
	if err != nil {
		return Installation{}, fmt.Errorf("creating client for %s: %w", cfg.Host, err)
	}
	return Read(ctx, c, Installation{})
}

// Read is like Inspect, but downloads only the CRDs that have changed since previous. After an error, it
// returns previous.
func Read(ctx context.Context, cluster client.Reader, previous Installation) (Installation, error) {
	all := kinds()
	found := make([]*definition, len(all))
	errs := make([]error, len(all))
	var reads sync.WaitGroup
	for n, k := range all {
		reads.Go(func() { found[n], errs[n] = readDefinition(ctx, cluster, k, previous.definitions[k.name]) })
	}
	reads.Wait()

	next := Installation{definitions: map[string]*definition{}}
	for n, k := range all {
		if client.IgnoreNotFound(errs[n]) != nil {
			return previous, fmt.Errorf("reading CRD %s: %w", k.crdName(), errs[n])
		}
		if found[n] != nil {
			next.definitions[k.name] = found[n]
		}
	}

	if gateway := next.definitions[kindGateway]; gateway != nil {
		next.Version = cmp.Or(gateway.release, "unknown")
		next.diagnose()
	}
	return next, nil
}

// Unchanged reports whether Read has found the same CRDs as in previous.
func (i Installation) Unchanged(previous Installation) bool {
	return maps.Equal(i.definitions, previous.definitions)
}

// diagnose checks whether Fairlead supports the cluster's Gateway API CRDs. It sets Problems if Fairlead can
// serve no Gateways with them, and Warnings if it still can. It names one CRD of each unsupported release.
func (i *Installation) diagnose() {
	oldest := version.MustParseGeneric(oldestRelease)
	newest := version.MustParseGeneric(newestRelease)
	remedy := fmt.Sprintf("Install the CRDs of Gateway API %s to %s.", oldest, newest)

	reported := map[string]bool{}
	for _, k := range kinds() {
		d := i.definitions[k.name]
		if d == nil {
			continue
		}
		describe := func(consequence string) string {
			reported[d.release] = true
			return fmt.Sprintf("CRD %s (release %s) %s. %s", k.crdName(), cmp.Or(d.release, "unknown"), consequence, remedy)
		}

		release := minorOf(d.release)
		tooOld := release != nil && release.LessThan(oldest)
		switch {
		case reported[d.release] && len(i.Problems) > 0:
		case tooOld && k.core:
			i.Problems = append(i.Problems, describe("is too old, so Fairlead serves no Gateways"))
		case d.schema == nil && (k.core || k.name == kindTLSPolicy):
			// Without the policies, any backend might get plain text although it requires TLS.
			i.Problems = append(i.Problems, describe("has no API version that Fairlead can read, so it serves no Gateways"))
		case d.schema == nil:
			i.Warnings = append(i.Warnings, describe("has no API version that Fairlead can read, so it ignores these objects"))
		case reported[d.release]:
		case release == nil || tooOld || newest.LessThan(release):
			i.Warnings = append(i.Warnings, describe("is not supported, so Fairlead refuses objects with fields that it does not know"))
		}
	}
}

// minorOf returns 1.2 for "v1.2.1", or nil if release is not a version.
func minorOf(release string) *version.Version {
	parsed, err := version.ParseGeneric(release)
	if err != nil {
		return nil
	}
	return version.MajorMinor(parsed.Major(), parsed.Minor())
}
