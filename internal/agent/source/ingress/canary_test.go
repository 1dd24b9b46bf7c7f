package ingress_test

import (
	"maps"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

const canaryNamespace = "next"

// newForeignCanary returns a canary for shopHost in canaryNamespace.
func newForeignCanary() *networkingv1.Ingress {
	canary := ingressIn(canaryNamespace, "canary", shopHost)
	canary.Annotations[nginx+"canary"] = "true"
	canary.Annotations[nginx+"canary-weight"] = "10"
	return canary
}

func TestCanaryInOtherNamespaceNeedsConsentOfHostOwner(t *testing.T) {
	run(t, func(f *fixture) {
		site := ingressIn(namespace, "site", shopHost)
		canary := newForeignCanary()
		// A namespace that does not own the host must not get the canary's backend under its own names.
		lure := ingressIn("rival", "lure", rivalHost, shopHost)
		lure.Annotations[v1alpha1.AnnotationSharingNamespaces] = "*"
		backend := newService("web", 81)
		backend.Namespace = canaryNamespace
		f.create(backend)
		f.createInOrder(site, lure, canary)
		f.start()
		f.wantHosts(canary)
		f.wantWarning(canary, feedback.ReasonNoMainIngress, v1alpha1.AnnotationSharingNamespaces)

		f.edit(site, func() {
			site.Annotations[v1alpha1.AnnotationSharingNamespaces] = canaryNamespace
			site.Annotations[nginx+"allowlist-source-range"] = "10.0.0.0/8"
		})
		host := f.route(canary).Spec.VirtualHosts[0]
		rule := host.Rules[0]
		if host.Owner != namespace || rule.Percent != 10 || !slices.Equal(rule.SourceRanges, []string{"10.0.0.0/8"}) {
			f.Errorf("got %+v, want 10 percent, and the owner and source ranges of the main Ingress", host)
		}

		f.edit(site, func() { delete(site.Annotations, v1alpha1.AnnotationSharingNamespaces) })
		f.wantHosts(canary)
	})
}

func TestCanaryWithWeightZeroGetsNoWarning(t *testing.T) {
	run(t, func(f *fixture) {
		canary := ingressIn(namespace, "canary", shopHost)
		canary.Annotations[nginx+"canary"] = "true"
		canary.Annotations[nginx+"canary-weight"] = "0"
		f.create(newService("web", 80))
		f.createInOrder(ingressIn(namespace, "site", shopHost), canary)
		f.start()
		f.wantReasons(canary, clusterv1.ReasonProgrammed)
	})
}

func TestCanaryInMergedNamespaceFollowsItsMainIngress(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant.MergeIngressNamespaces = true
		site := ingressIn(namespace, "site", shopHost)
		canary := newForeignCanary()
		canary.Annotations[nginx+"canary-by-header"] = "x-canary"
		namesake := newService("web", 81)
		namesake.Namespace = canaryNamespace
		f.create(newService("web", 80), namesake)
		f.createInOrder(canary, site)
		f.start()

		route := f.route(canary)
		ports := map[string]int32{}
		for _, backend := range route.Spec.Backends {
			ports[backend.Name] = backend.Port
		}
		var got []int32
		for _, rule := range route.Spec.VirtualHosts[0].Rules {
			got = append(got, ports[rule.Backend])
		}
		// The rules are for "always", for "never", and for the weight.
		if want := []int32{30081, 30080, 30081}; !slices.Equal(got, want) {
			f.Errorf("got the node ports %v from the backends %q, want %v", got, slices.Sorted(maps.Keys(ports)), want)
		}

		f.edit(site, func() { site.Spec.Rules[0].Host = rivalHost })
		f.wantHosts(canary)
	})
}

func TestCanaryMarksRequestsThatStayWithMainIngress(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant.MergeIngressNamespaces = true
		site := ingressIn(namespace, "site", shopHost)
		canary := newForeignCanary()
		canary.Annotations[nginx+"canary-by-header"] = "x-canary"
		canary.Annotations[nginx+"canary-by-cookie"] = "canary"
		backend := newService("web", 81)
		backend.Namespace = canaryNamespace
		f.create(newService("web", 80), backend)
		f.createInOrder(site, canary)
		f.start()

		var got []bool
		for _, rule := range f.route(canary).Spec.VirtualHosts[0].Rules {
			got = append(got, rule.ToMain)
		}
		// The header and the cookie each have a rule for either side. The weight comes last.
		if want := []bool{false, true, false, true, false}; !slices.Equal(got, want) {
			f.Errorf("got toMain %v, want %v", got, want)
		}
	})
}

func TestCanaryWithoutReadyPodsTakesNoRequests(t *testing.T) {
	run(t, func(f *fixture) {
		canary := withSetting(newWeightedCanary("10"), "canary-by-header", "x-canary")
		endpoints := readySliceOf("next")
		f.create(newService("web", 80), newService("next", 81), endpoints, newIngress("site", "/"), canary)
		f.start()
		f.wantHosts(canary, shopHost)

		f.patch(endpoints, `endpoints: [{addresses: ["10.0.0.1"], conditions: {ready: false}}]`)
		f.wantHosts(canary)
		f.wantWarning(canary, feedback.ReasonInvalidBackend, "go to the main Ingress")

		f.patch(endpoints, `endpoints: [{addresses: ["10.0.0.1"], conditions: {ready: true}}]`)
		f.wantHosts(canary, shopHost)
	})
}

func TestCanaryWithoutServiceTakesNoRequests(t *testing.T) {
	run(t, func(f *fixture) {
		canary := newWeightedCanary("10")
		f.create(newService("web", 80), newIngress("site", "/"), canary)
		f.start()
		f.wantHosts(canary)
		f.wantWarning(canary, feedback.ReasonInvalidBackend, "go to the main Ingress")

		backend := newService("next", 81)
		f.create(backend)
		f.wantHosts(canary, shopHost)

		f.remove(backend)
		f.wantHosts(canary)
	})
}

func TestCanaryWithUnusableServiceTakesNoRequests(t *testing.T) {
	for name, change := range map[string]func(*v1.Service){
		"missing port":                 func(s *v1.Service) { s.Spec.Ports[0].Name = "metrics" },
		"no selector or EndpointSlice": func(s *v1.Service) { s.Spec.Selector = nil },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				canary, backend := newWeightedCanary("10"), newService("next", 81)
				change(backend)
				f.create(newService("web", 80), backend, newIngress("site", "/"), canary)
				f.start()

				f.wantHosts(canary)
				f.wantWarning(canary, feedback.ReasonInvalidBackend, "go to the main Ingress")
			})
		})
	}
}
