package check

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/util/version"
)

// checkVersions warns about each version that the hub does not support. If there is none, it lists the versions.
func (r *Report) checkVersions(f *Facts) {
	unsupported := inspect.UnsupportedVersions(f.Objects)
	if err := version.CheckSkew(version.Plugin, f.Version, f.HubVersion()); err != nil {
		unsupported = append(unsupported, inspect.UnsupportedVersion{
			Object:  "CLI",
			Message: err.Error(),
			Fix:     "Install the hub's version of the plugin.",
		})
	}

	for _, u := range unsupported {
		r.add(Result{Area: areaVersions, Object: u.Object, State: output.Warning, Message: u.Message, Fix: u.Fix})
	}
	if len(unsupported) == 0 {
		r.add(summarizeVersions(f))
	}
}

// summarizeVersions returns the result that lists the versions of the CLI, manager, proxies and agents, when none
// violates the skew policy. Differing versions are a warning unless all are releases.
func summarizeVersions(f *Facts) Result {
	components := componentsByVersion(f.Objects)
	allReleases := version.IsRelease(f.Version) && version.IsRelease(f.HubVersion())
	texts := []string{"the CLI is " + f.Version}
	for _, v := range slices.Sorted(maps.Keys(components)) {
		allReleases = allReleases && version.IsRelease(v)
		slices.Sort(components[v])
		texts = append(texts, fmt.Sprintf("%s: %s", v, diagnostic.List(components[v], output.MaxListedNames)))
	}

	c := Result{Area: areaVersions, Object: "manager, proxies and agents", State: output.OK}
	switch {
	case len(components) == 0:
		c.State = output.Skipped
		c.Message = "no component has reported its version"
	case len(components) == 1 && components[f.Version] != nil:
		c.Message = "all run version " + f.Version
	case allReleases:
		c.Message = "supported version skew: " + strings.Join(texts, "; ")
	default:
		c.State = output.Warning
		c.Message = "version skew: " + strings.Join(texts, "; ")
		c.Fix = "This is expected during an upgrade. Otherwise, upgrade all components to the same version."
	}
	return c
}

// componentsByVersion groups the names of the manager, proxies and agents by the version that they last reported.
func componentsByVersion(o *inspect.Objects) map[string][]string {
	components := map[string][]string{}
	add := func(v, name string) {
		if v != "" {
			components[v] = append(components[v], name)
		}
	}

	add(o.HubVersion(), "manager")
	for _, p := range o.Proxies {
		if p.Status.Phase != v1alpha1.ProxyDecommissioned {
			add(p.Status.Version, "proxy "+p.Name)
		}
	}
	for _, t := range o.Tenants {
		add(t.Status.AgentVersion, "agent of "+t.Name) // Unlike the agent's Lease, the status holds only validated text.
	}
	return components
}
