package app

import (
	"errors"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"golang.org/x/sys/unix"
)

// nftablesAdvice is the fix for a host on which the default data plane cannot run. The builtin data plane needs no
// nftables only if it lacks CAP_NET_ADMIN.
const nftablesAdvice = "run the proxy with CAP_NET_ADMIN and CAP_NET_RAW on a kernel with nftables, " +
	"or as an ordinary user with --dataplane=builtin"

// missingKernelFeatures tests the kernel, and logs what it lacks. Unless nftables is missing altogether, the
// proxy starts even without a required feature, so that its status can name the cause.
func (o *ProxyOptions) missingKernelFeatures() []v1alpha1.KernelFeature {
	var components []feature.Component
	if o.Dataplane == "nftables" {
		components = append(components, feature.NFTablesDataplane)
	}
	if o.Announce {
		components = append(components, feature.Announcement)
	}
	if o.RouteReplies {
		components = append(components, feature.ReplyRouting)
	}

	features, err := feature.Missing(components...)
	if err != nil {
		o.Logger.Warn("failed to test some kernel features", "err", err)
	}

	var missing []v1alpha1.KernelFeature
	for _, f := range features {
		o.Logger.Warn("the kernel lacks a feature", "feature", f.Name, "needs", f.Needs, "effect", f.Effect)
		missing = append(missing, v1alpha1.KernelFeature{Name: string(f.Name), Needs: f.Needs, Effect: f.Effect, Required: f.Required})
	}
	if o.Dataplane == "nftables" && slices.ContainsFunc(features, func(f feature.Feature) bool { return f.Required }) {
		o.Logger.Error("the kernel lacks a required feature; " + nftablesAdvice)
	}
	return missing
}

// lacksNFTables reports whether the data plane failed to start with err for lack of a privilege or a kernel feature.
func lacksNFTables(err error, missing []v1alpha1.KernelFeature) bool {
	lacksFeature := slices.ContainsFunc(missing, func(f v1alpha1.KernelFeature) bool { return f.Required })
	return errors.Is(err, unix.EPERM) || errors.Is(err, unix.EPROTONOSUPPORT) || err != nil && lacksFeature
}
