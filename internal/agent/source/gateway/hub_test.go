package gateway_test

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const newHostname = `spec: {hostnames: [new.example.com]}`

func TestFailedWriteIsReportedAndRetried(t *testing.T) {
	for _, c := range []struct {
		name           string
		err            error
		atFirst, later string
	}{
		{"invalid", errInvalid, "False/Invalid", "False/Invalid"},
		{"forbidden", errForbidden, "False/Pending", "False/RejectedByHub"},
		{"unreachable", errUnreachable, "False/Pending", "False/HubUnreachable"},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.hub.setFaults(failWrites[*v1alpha1.Route](c.err))
				s.patch(s.route, newHostname)
				s.expectRoute(feedback.ConditionProgrammed, c.atFirst)

				s.advance(syncer.ReportDelay)
				s.expectRoute(feedback.ConditionProgrammed, c.later)

				s.hub.setFaults(faults{})
				s.advance(syncer.RejectedRetry)
				s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
			})
		})
	}
}

// A restarted API server briefly answers Forbidden.
func TestBriefRejectionAfterOutageIsNotReported(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.hub.setFaults(failWrites[*v1alpha1.Route](errUnreachable))
		s.patch(s.route, newHostname)
		s.advance(time.Minute)

		s.hub.setFaults(failWrites[*v1alpha1.Route](errForbidden))
		s.advance(settleTime)
		s.expectRoute(feedback.ConditionProgrammed, "False/Pending")

		s.hub.setFaults(faults{})
		s.advance(settleTime)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
	})
}

func TestRejectedWriteIsRepeatedEarlyOnlyIfItChanges(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.hub.setFaults(failWrites[*v1alpha1.Route](errInvalid))
		s.patch(s.route, newHostname)
		s.hub.setFaults(faults{})

		before := s.hub.writeCount()
		s.patch(s.class, `metadata: {annotations: {unrelated: change}}`)
		if got := s.hub.writeCount() - before; got > 0 {
			s.Errorf("an unrelated change caused %d writes, want none", got)
		}

		s.patch(s.route, `spec: {hostnames: [corrected.example.com]}`)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
	})
}

func TestGatewayReportsStatusOfLoadBalancer(t *testing.T) {
	notReady := func(l *clusterv1.LoadBalancer) {
		for i := range l.Status.Conditions {
			l.Status.Conditions[i].Status = metav1.ConditionFalse
			l.Status.Conditions[i].Reason = clusterv1.ReasonPoolExhausted
			l.Status.Conditions[i].Message = "from the hub"
		}
	}
	noAddress := func(l *clusterv1.LoadBalancer) {
		notReady(l)
		l.Status.Addresses = nil
	}
	portTaken := func(l *clusterv1.LoadBalancer) {
		l.Status.Ports = []clusterv1.PortStatus{{Protocol: clusterv1.ProtocolTCP, Port: 81, Error: "PortConflict", Message: "from the hub"}}
	}
	const newPort = `spec: {listeners: [{name: http, protocol: HTTP, port: 81}]}`
	for _, c := range []struct {
		patch  string
		status func(*clusterv1.LoadBalancer)
		want   string
	}{
		{newPort, notReady, "False/NoResources"},
		{newPort, noAddress, "False/AddressNotAssigned"},
		{`spec: {addresses: [{value: 192.0.2.9}]}`, noAddress, "False/AddressNotUsable"},
		{newPort, portTaken, "False/Invalid"},
	} {
		t.Run(c.want, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.hub.setFaults(faults{status: func(o client.Object) {
					if l, ok := o.(*clusterv1.LoadBalancer); ok {
						c.status(l)
					}
				}})
				s.patch(s.gateway, c.patch)
				s.expectGateway("Programmed", c.want, "rom the hub")
			})
		})
	}
}

// editRouteConditions returns faults that edit the conditions of each Route.
func editRouteConditions(edit func([]metav1.Condition) []metav1.Condition) faults {
	return faults{status: func(o client.Object) {
		if route, ok := o.(*v1alpha1.Route); ok {
			route.Status.Conditions = edit(route.Status.Conditions)
		}
	}}
}

func waitForProxies(conditions []metav1.Condition) []metav1.Condition {
	conditions[0].Status = metav1.ConditionFalse
	conditions[0].Reason = clusterv1.ReasonWaitingForProxies
	return conditions
}

func TestRouteReportsSlowProxiesAfterDelay(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.hub.setFaults(editRouteConditions(waitForProxies))
		s.patch(s.route, newHostname)
		s.expectRoute(feedback.ConditionProgrammed, "False/Pending")

		s.advance(syncer.ReportDelay)
		s.expectRoute(feedback.ConditionProgrammed, "False/WaitingForProxies")
	})
}

func TestRouteReportsDegradedRoute(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.hub.setFaults(editRouteConditions(func(conditions []metav1.Condition) []metav1.Condition {
			degraded := conditions[0]
			degraded.Type = clusterv1.ConditionDegraded
			degraded.Message = "No healthy targets"
			return append(conditions, degraded)
		}))
		s.patch(s.route, newHostname)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed", "No healthy targets")
	})
}

func TestRouteReportsUnpublishedHostname(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.hub.setFaults(editRouteConditions(func(conditions []metav1.Condition) []metav1.Condition {
			failed := conditions[0]
			failed.Type = v1alpha1.ConditionDNSFailed
			failed.Message = "The hub does not publish the name"
			return append(conditions, failed)
		}))
		s.patch(s.route, newHostname)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed", "does not publish")

		if len(f.events) != 1 || !f.events[0].Warning || f.events[0].About.Kind != "HTTPRoute" {
			f.Errorf("got the events %+v, want one warning about the HTTPRoute", f.events)
		}
	})
}

func TestParentReportsExpiredCertificate(t *testing.T) {
	const message = "The certificate for shop.test expired"
	expire := func(o client.Object) {
		route, ok := o.(*v1alpha1.Route)
		if !ok || len(route.Spec.Listeners) == 0 {
			return
		}
		degraded := route.Status.Conditions[0]
		degraded.Type = clusterv1.ConditionDegraded
		degraded.Reason = v1alpha1.ReasonCertificateExpired
		degraded.Message = message
		route.Status.Conditions = append(route.Status.Conditions, degraded)
	}

	run(t, func(f *fixture) {
		s := newShop(f)
		s.hub.setFaults(faults{status: expire})
		s.patch(s.gateway, `spec: {allowedListeners: {namespaces: {from: Same}}, listeners: [{name: http, protocol: HTTP, port: 81}]}`)
		set := &gwv1.ListenerSet{}
		s.create(set, "more", `spec: {parentRef: {name: edge}, listeners: [{name: other, protocol: HTTP, port: 8080}]}`)
		s.advance(time.Minute)

		s.expectGateway("Programmed", "True/Programmed", message)
		s.refresh(set)
		s.expectCondition(set.Status.Conditions, "Programmed", "True/Programmed", []string{message})

		var warned []string
		for _, e := range f.events {
			if e.Warning && e.Reason == v1alpha1.ReasonCertificateExpired {
				warned = append(warned, e.About.Kind)
			}
		}
		if want := []string{"Gateway", "ListenerSet"}; !slices.Equal(warned, want) {
			f.Errorf("got warnings about %v, want %v", warned, want)
		}
	})
}

// restoreHub empties the hub without watch events, and lets the source forget its recent writes.
func (s *shop) restoreHub() {
	s.advance(syncer.CacheTimeout)
	for _, list := range []client.ObjectList{&clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}} {
		for _, o := range s.list(s.hub, list) {
			o.SetFinalizers(nil)
			s.must(s.hub.store.Update(s.Context(), o))
			s.must(s.hub.store.Delete(s.Context(), o))
		}
	}
}

// resyncs reports whether a few attempts complete a resync.
func (s *shop) resyncs() bool {
	for range 3 {
		done, err := s.source.Resync(s.Context(), syncer.NewSnapshot(nil))
		if done && err == nil {
			return true
		}
		s.Logf("Resync returned %t, %v", done, err)
		s.advance(time.Second)
	}
	return false
}

func TestResyncRestoresObjectsAndAddress(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.restoreHub()
		if done, err := s.source.Resync(s.Context(), syncer.NewSnapshot(nil)); done || err != nil {
			s.Errorf("got %t, %v from a resync that had to write; want false, nil", done, err)
		}
		if !s.resyncs() || s.servedRoute() == nil {
			s.Fatal("the resync did not restore the Route")
		}
		if got := s.loadBalancer().Spec.PublishedAddresses; len(got) != 1 || got[0] != "192.0.2.1" {
			s.Errorf("got published addresses %v, want the Gateway's", got)
		}
	})
}

func TestResyncIgnoresFailingStatusWrite(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.tenant.setFaults(failWrites[*gwv1.HTTPRoute](errForbidden))
		s.patch(s.route, newHostname)
		s.restoreHub()
		if !s.resyncs() {
			s.Error("a status write in the tenant cluster blocks the resync")
		}
	})
}

func TestFailingDiscoveryBlocksResyncOnlyWithGateways(t *testing.T) {
	run(t, func(f *fixture) {
		f.tenant.setFaults(faults{list: func(list client.ObjectList) error {
			if _, isPolicy := list.(*gwv1.BackendTLSPolicyList); isPolicy {
				return errForbidden
			}
			return nil
		}})
		s := newShop(f)
		if s.resyncs() {
			s.Error("the resync ended without the Gateway's routes")
		}

		s.must(s.tenant.store.Delete(s.Context(), s.gateway))
		if !s.resyncs() {
			s.Error("Gateway API blocks the resync of a cluster without Gateways")
		}
	})
}

func TestResyncIgnoresOnlyPermanentErrors(t *testing.T) {
	for err, want := range map[error]bool{errInvalid: true, errForbidden: false, errUnreachable: false} {
		t.Run(err.Error(), func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.hub.setFaults(failWrites[*v1alpha1.Route](err))
				s.patch(s.route, newHostname)
				s.advance(syncer.ReportDelay)
				if got := s.resyncs(); got != want {
					s.Errorf("got done %t, want %t", got, want)
				}
			})
		})
	}
}

// DNS records and dependent controllers follow the status, so a restore must not disturb it.
func TestGatewayKeepsStatusWhileHubIsRestored(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.restoreHub()
		s.hub.setFaults(failWrites[client.Object](errUnreachable))
		s.patch(s.class, `metadata: {annotations: {rebuilds: model}}`)

		s.expectGateway("Programmed", "True/Programmed")
		if len(s.gateway.Status.Addresses) != 1 {
			s.Errorf("got addresses %v, want the previous one", s.gateway.Status.Addresses)
		}
	})
}
