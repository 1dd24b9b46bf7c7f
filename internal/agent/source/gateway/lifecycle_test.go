package gateway_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/gateway"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestDeletedGatewayReleasesItsAddress(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.refresh(s.route)
		s.route.Status.Parents = append(s.route.Status.Parents, gwv1.RouteParentStatus{ControllerName: "example.com/other"})
		s.must(s.tenant.Status().Update(s.Context(), s.route))
		s.remove(s.gateway)

		if routes := s.list(s.hub, &v1alpha1.RouteList{}); s.loadBalancer() != nil || len(routes) > 0 {
			s.Errorf("got LoadBalancer %v and %d Routes, want none", s.loadBalancer(), len(routes))
		}
		s.refresh(s.route)
		if parents := s.route.Status.Parents; len(parents) != 1 || parents[0].ControllerName != "example.com/other" {
			s.Errorf("got parents %+v, want only that of the other controller", parents)
		}
	})
}

// loseGateway deletes the Gateway while the agent is not running.
func (s *shop) loseGateway() {
	s.stop()
	s.remove(s.gateway)
	s.start()
}

func TestMissingGatewayIsClosedAndRetained(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.loseGateway()
		s.advance(retention.Duration - time.Minute)
		if l := s.loadBalancer(); l == nil || len(l.Spec.Ports) > 0 || s.servedRoute() != nil {
			s.Fatalf("got LoadBalancer %+v, want one that serves nothing", l)
		}

		s.advance(syncer.RetentionPollInterval + time.Minute)
		if s.loadBalancer() != nil {
			s.Error("the LoadBalancer outlived the retention period")
		}
	})
}

func TestRestoredGatewayKeepsItsLoadBalancer(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		before := s.loadBalancer()
		s.loseGateway()
		s.create(&gwv1.Gateway{}, "edge", gatewaySpec)

		if l := s.loadBalancer(); l.UID != before.UID || len(l.Spec.Ports) == 0 || l.Annotations[v1alpha1.AnnotationRetainUntil] != "" {
			s.Errorf("got %+v, want the previous LoadBalancer, open and without a deadline", l)
		}
	})
}

func TestRouteFollowsItsService(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.remove(s.service)
		s.expectRoute("ResolvedRefs", "False/BackendNotFound")

		s.create(&v1.Service{}, "web", `spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 31000}]}`)
		if got := s.servedRoute().Spec.Backends; len(got) != 1 || got[0].Port != 31000 {
			s.Errorf("got backends %+v, want the new node port", got)
		}
	})
}

const useOtherService = `spec: {rules: [{backendRefs: [{name: other, port: 81}]}]}`

func TestRouteWaitsForNewNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.create(&v1.Service{}, "other", `spec: {selector: {app: other}, ports: [{port: 81}]}`)
		s.patchNow(s.route, useOtherService)

		for _, step := range []struct {
			wait time.Duration
			want int32
		}{{time.Second, 30080}, {settleTime, 30081}} {
			s.advance(step.wait)
			if got := s.servedRoute().Spec.Backends[0].Port; got != step.want {
				s.Errorf("after %s, got node port %d, want %d", step.wait, got, step.want)
			}
		}
	})
}

func TestUnusedBackendIsDeletedOnceProxiesHaveLeftIt(t *testing.T) {
	for name, c := range map[string]struct {
		annotations string
		count       func(*shop) int
	}{
		"companion Service": {``, func(s *shop) int { return len(s.list(s.tenant, &v1.ServiceList{})) - 2 }},
		"TargetGroup":       {`fairlead.dev/target-type: Pod`, func(s *shop) int { return len(s.list(s.hub, &v1alpha1.TargetGroupList{})) }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				expect := func(when string, want int) {
					s.Helper()
					if got := c.count(s); got != want {
						s.Fatalf("%s: got %d objects, want %d", when, got, want)
					}
				}
				s.create(&v1.Service{}, "other", `{metadata: {annotations: {`+c.annotations+`}}, spec: {ipFamilies: [IPv4], ports: [{port: 81}]}}`)
				s.create(&discoveryv1.EndpointSlice{}, "other", `{metadata: {labels: {kubernetes.io/service-name: other}},
  addressType: IPv4, ports: [{port: 8080, protocol: TCP}], endpoints: [{addresses: [10.244.0.5]}]}`)
				const useWeb = `spec: {rules: [{` + webBackend + `}]}`

				s.patch(s.route, useOtherService)
				s.advance(time.Hour)
				expect("in use", 1)

				s.patch(s.route, useWeb)
				expect("just left", 1)
				s.advance(time.Minute)
				expect("left for a minute", 0)

				s.patch(s.route, useOtherService)
				s.hub.setFaults(editRouteConditions(waitForProxies))
				s.patch(s.route, useWeb)
				s.advance(time.Hour)
				expect("proxies lag", 1)
			})
		})
	}
}

func TestFailingCompanionAffectsOnlyItsBackend(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.create(&v1.Service{}, "other", `spec: {selector: {app: other}, ports: [{port: 81}]}`)
		s.tenant.setFaults(faults{create: func(client.Object) error { return errForbidden }})
		s.patch(s.route, `spec: {rules: [{backendRefs: [{name: other, port: 81}, {name: web, port: 80}]}]}`)

		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed", "Service other needs the NodePort Service")
		if got := s.servedRoute().Spec.Backends; got[0].NodePort || got[1].Port != 30080 {
			s.Errorf("got backends %+v, want targets only for the second", got)
		}

		s.tenant.setFaults(faults{})
		s.advance(syncer.RejectedRetry)
		if got := s.servedRoute().Spec.Backends[0].Port; got != 30081 {
			s.Errorf("got port %d, want the companion's node port", got)
		}
	})
}

func TestKindIsServedOnceItsCRDIsInstalled(t *testing.T) {
	without := func(missing client.ObjectList, err error) faults {
		return faults{list: func(list client.ObjectList) error {
			if fmt.Sprintf("%T", list) == fmt.Sprintf("%T", missing) {
				return err
			}
			return nil
		}}
	}
	notFound := apierrors.NewNotFound(schema.GroupResource{}, "")
	for name, c := range map[string]faults{
		"no Gateway API": without(&gwv1.GatewayList{}, notFound),
		"no HTTPRoutes":  without(&gwv1.HTTPRouteList{}, notFound),
		// A route must not be served without its policies.
		"policies unknown": without(&gwv1.BackendTLSPolicyList{}, errForbidden),
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.tenant.setFaults(c)
				s := newShop(f)
				if s.servedRoute() != nil {
					s.Fatal("the route is served too early")
				}

				s.tenant.setFaults(faults{})
				s.advance(2 * settleTime)
				s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
			})
		})
	}
}

func TestManyHostnamesAreDividedAmongVirtualHosts(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		var names []string
		for i := range 33 {
			names = append(names, fmt.Sprintf("host%d.example.com", i))
		}
		s.patch(s.gateway, `spec: {listeners: [{name: tls, protocol: TLS, port: 443, tls: {mode: Passthrough}}]}`)
		s.create(&gwv1.TLSRoute{}, "many", `spec: {parentRefs: [{name: edge}], hostnames: [`+strings.Join(names, ",")+`], rules: [{`+webBackend+`}]}`)

		var sizes []int
		for _, host := range s.hubRoute("TLSRoute/shop/many").Spec.VirtualHosts {
			sizes = append(sizes, len(host.Hostnames))
		}
		if fmt.Sprint(sizes) != "[16 16 1]" {
			s.Errorf("got virtual hosts with %v hostnames, want [16 16 1]", sizes)
		}
	})
}

func TestTrimConfigMapKeepsOnlyCACertificates(t *testing.T) {
	trimmed, err := gateway.TrimConfigMap(&v1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "ca", Annotations: map[string]string{"large": "value"}},
		Data:       map[string]string{"ca.crt": "pem", "other": "value"},
	})
	got := trimmed.(*v1.ConfigMap)
	if err != nil || got.Name != "ca" || len(got.Annotations) > 0 || len(got.Data) != 1 || got.Data["ca.crt"] != "pem" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestGatewayThatIsNotServedReleasesItsAddress(t *testing.T) {
	for name, leave := range map[string]func(*shop){
		"class of another controller": func(s *shop) {
			s.patch(s.class, `spec: {controllerName: example.com/other}`)
		},
		"lost while closed": func(s *shop) {
			s.patch(s.gateway, `spec: {addresses: [{value: invalid}]}`)
			s.loseGateway()
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				leave(s)
				if l := s.loadBalancer(); l != nil {
					s.Errorf("got LoadBalancer %+v, want none", l)
				}
			})
		})
	}
}

// An ACME challenge may need the address before the certificate exists.
func TestGatewayHasAddressBeforeCertificateIsIssued(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: https, protocol: HTTPS, port: 443, tls: {certificateRefs: [{name: unissued}]}}]}`)
		s.expectGateway("Accepted", "True/ListenersNotValid")
		s.expectGateway("Programmed", "False/Invalid", "Secret shop/unissued")
		if len(s.gateway.Status.Addresses) != 1 {
			s.Errorf("got addresses %v, want one", s.gateway.Status.Addresses)
		}
	})
}

func TestDamagedRenewalKeepsWorkingCertificate(t *testing.T) {
	run(t, func(f *fixture) {
		s, secret := newShop(f), &v1.Secret{}
		s.create(secret, "tls", certificateFields(0))
		s.patch(s.gateway, `spec: {listeners: [`+httpsListener+`]}`)
		working := string(secret.Data[v1.TLSCertKey])

		s.patch(secret, `data: {tls.crt: "`+secretValue(working+strings.TrimSpace(working)+working)+`"}`)
		s.advance(collectionTime)

		s.expectGateway("Programmed", "True/Programmed")
		s.expectCondition(s.gateway.Status.Listeners[0].Conditions, "ResolvedRefs", "False/InvalidCertificateRef",
			[]string{"previous certificate", "certificate 2 of the chain"})
		copies := s.list(s.hub, &v1alpha1.RouteCertificateList{})
		used := s.hubRoute("Gateway/shop/edge").Spec.Listeners[0].Certificates
		if len(copies) != 1 || len(used) != 1 || copies[0].(*v1alpha1.RouteCertificate).Spec.Certificate != working {
			s.Errorf("the listener uses %v, and the hub has %d copies; want the working one", used, len(copies))
		}
	})
}

func TestListenerReportsCertificatesBeyondTheLimit(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		var refs []string
		for i := range v1alpha1.MaxListenerCertificates + 1 {
			name := fmt.Sprintf("tls-%d", i)
			s.create(&v1.Secret{}, name, certificateFields(i))
			refs = append(refs, "{name: "+name+"}")
		}

		s.patch(s.gateway, `spec: {listeners: [{name: https, protocol: HTTPS, port: 443, tls: {certificateRefs: [`+strings.Join(refs, ", ")+`]}}]}`)

		s.expectGateway("Programmed", "True/Programmed")
		s.expectCondition(s.gateway.Status.Listeners[0].Conditions, "ResolvedRefs", "False/InvalidCertificateRef", []string{"the first 16"})
		if got := s.hubRoute("Gateway/shop/edge").Spec.Listeners[0].Certificates; len(got) != v1alpha1.MaxListenerCertificates {
			s.Errorf("got %d certificates in the hub, want %d", len(got), v1alpha1.MaxListenerCertificates)
		}
	})
}

func TestRouteCopiesMultiClusterConsent(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		for value, want := range map[string]string{"global": "global", "null": ""} {
			s.patch(s.route, `metadata: {annotations: {fairlead.dev/multi-cluster: previous}}`)
			s.patch(s.route, `metadata: {annotations: {fairlead.dev/multi-cluster: `+value+`}}`)
			if got := s.servedRoute().Annotations[v1alpha1.AnnotationMultiCluster]; got != want {
				s.Errorf("got consent %q, want %q", got, want)
			}
		}
	})
}

func TestSkippedCAIsReported(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		ca := golden.Expand("$(ca)")
		s.create(&v1.ConfigMap{Data: map[string]string{"ca.crt": ca + ca[:100]}}, "ca", `{}`)
		policy := &gwv1.BackendTLSPolicy{}
		s.create(policy, "web", `spec: {targetRefs: [{group: "", kind: Service, name: web}],
  validation: {hostname: web.example.com, caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}`)

		if got := s.servedRoute().Spec.Backends[0].TLS.CABundle; got != ca {
			s.Errorf("got the bundle %q, want the intact certificate", got)
		}
		s.refresh(policy)
		s.expectCondition(policy.Status.Ancestors[0].Conditions, "ResolvedRefs", "False/InvalidCACertificateRef", []string{"certificate 2"})
	})
}

func TestCABundleIsLimitedToWhatTheHubAccepts(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		ca := golden.Expand("$(ca)")
		half := strings.Repeat(ca, v1alpha1.MaxCABundle/2/len(ca)+1)
		s.create(&v1.ConfigMap{Data: map[string]string{"ca.crt": half}}, "ca", `{}`)
		const ref = `{group: "", kind: ConfigMap, name: ca}`
		s.create(&gwv1.BackendTLSPolicy{}, "web", `spec: {targetRefs: [{group: "", kind: Service, name: web}],
  validation: {hostname: web.example.com, caCertificateRefs: [`+ref+`, `+ref+`]}}`)

		if got := s.servedRoute().Spec.Backends[0].TLS.CABundle; got != half {
			s.Errorf("got a bundle of %d bytes, want the %d of the first reference", len(got), len(half))
		}
	})
}
