package install

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"github.com/google/go-cmp/cmp"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Values of Leave's force parameter.
const (
	withForce    = true
	withoutForce = false
)

func loadBalancerFor(namespace, origin string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: annotated(namespace, "web", v1alpha1.AnnotationOrigin, origin)}
}

// addGateway adds a Gateway with an address, and its GatewayClass.
func (f *fixture) addGateway(controller gatewayv1.GatewayController) {
	class := &gatewayv1.GatewayClass{ObjectMeta: named("", "class")}
	class.Spec.ControllerName = controller
	gateway := &gatewayv1.Gateway{ObjectMeta: named("shop", "edge")}
	gateway.Spec.GatewayClassName = "class"
	gateway.Status.Addresses = []gatewayv1.GatewayStatusAddress{{Value: "192.0.2.1"}}
	f.clusterAPI.add(class, gateway)
}

// remaining returns the kinds and names of the objects that were applied and not deleted.
func (a *fakeAPI) remaining() []string {
	var objects []string
	for _, write := range a.writes {
		object, applied := strings.CutPrefix(write, "apply ")
		if applied && !slices.Contains(a.writes, "delete "+object) {
			objects = append(objects, object)
		}
	}
	return objects
}

func TestLeaveRemovesWhatJoinInstalled(t *testing.T) {
	withFixture(t, func(f *fixture) {
		o := prodOptions()
		o.Ingress = true
		f.join(o)
		f.addGateway("example.com/another")
		f.hubAPI.add(loadBalancerFor("staging", "Service/shop/web"))

		companion := &corev1.Service{ObjectMeta: named("shop", "companion")}
		companion.Labels = map[string]string{v1alpha1.LabelCompanionOf: "web"}
		companion.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: "web", UID: "web-uid"}}
		copied := &corev1.Service{ObjectMeta: named("shop", "copy-without-owner")}
		copied.Labels = companion.Labels
		f.clusterAPI.add(companion, copied)

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce))

		if f.hubAPI.load(&v1alpha1.Tenant{ObjectMeta: named("", "prod")}) {
			f.Error("the Tenant still exists")
		}
		if remaining := f.clusterAPI.remaining(); len(remaining) > 0 {
			f.Errorf("the cluster still has %q", remaining)
		}
		if f.clusterAPI.load(companion) || !f.clusterAPI.load(copied) {
			f.Errorf("got writes %q, want the deletion of only the companion Service", f.clusterAPI.writes)
		}

		// A repetition must succeed, so that it can finish after a failure.
		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce))
	})
}

func TestLeaveKeepsRoutePolicies(t *testing.T) {
	withFixture(t, func(f *fixture) {
		o := prodOptions()
		o.Ingress = true
		f.join(o)
		f.clusterAPI.add(&policyv1.RoutePolicy{ObjectMeta: named("shop", "login")})

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withForce))

		want := []string{"CustomResourceDefinition " + routePolicyCRD}
		if remaining := f.clusterAPI.remaining(); !slices.Equal(remaining, want) {
			f.Errorf("the cluster still has %q, want %q", remaining, want)
		}
	})
}

func TestLeaveKeepsIngressClassParameters(t *testing.T) {
	withFixture(t, func(f *fixture) {
		o := prodOptions()
		o.Ingress = true
		f.join(o)
		f.clusterAPI.add(&ingressv1.IngressClassParameters{ObjectMeta: named("", "internal")})

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withForce))

		want := []string{"CustomResourceDefinition " + parametersCRD}
		if remaining := f.clusterAPI.remaining(); !slices.Equal(remaining, want) {
			f.Errorf("the cluster still has %q, want %q", remaining, want)
		}
	})
}

func TestLeaveKeepsWhatHubInSameClusterNeeds(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		f.clusterAPI.add(&corev1.ServiceAccount{ObjectMeta: inSystemNamespace(managerName)})

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce))

		remaining := f.clusterAPI.remaining()
		if !slices.Contains(remaining, "Namespace fairlead-system") || slices.Contains(remaining, "Deployment fairlead-agent") {
			f.Errorf("the cluster still has %q, want the namespace without the agent", remaining)
		}
	})
}

func TestLeaveRefusesWithoutChangingAnything(t *testing.T) {
	for want, prepare := range map[string]func(*fixture){
		"first delete Service shop/web in tenant prod": func(f *fixture) {
			f.hubAPI.add(loadBalancerFor("prod", "Service/shop/web"))
		},
		"first delete Route prod/manual": func(f *fixture) {
			f.hubAPI.add(&v1alpha1.Route{ObjectMeta: named("prod", "manual")})
		},
		"(kept for the missing Service shop/web) with `kubectl -n prod delete loadbalancers.cluster.x-k8s.io web`": func(f *fixture) {
			retained := loadBalancerFor("prod", "Service/shop/web")
			retained.Annotations[v1alpha1.AnnotationRetainUntil] = "2030-01-01T00:00:00Z"
			f.hubAPI.add(retained)
		},
		"timed out waiting for deleted load balancers": func(f *fixture) {
			deleting := loadBalancerFor("prod", "Service/shop/web")
			deleting.Finalizers = []string{clusterv1.Finalizer}
			f.hubAPI.add(deleting)
			f.must(f.hubAPI.store.Delete(f.ctx, deleting))
		},
		"first delete Service shop/api": func(f *fixture) {
			service := &corev1.Service{ObjectMeta: named("shop", "api")}
			service.Finalizers = []string{"fairlead.dev/cleanup"}
			f.clusterAPI.add(service)
		},
		"first delete Ingress shop/web": func(f *fixture) {
			ingress := &networkingv1.Ingress{ObjectMeta: annotated("shop", "web", v1alpha1.AnnotationLoadBalancer, "web")}
			ingress.Status.LoadBalancer.Ingress = []networkingv1.IngressLoadBalancerIngress{{IP: "192.0.2.1"}}
			f.clusterAPI.add(ingress)
		},
		"first delete Gateway shop/edge": func(f *fixture) { f.addGateway(v1alpha1.GatewayController) },
		"belongs to the Helm release":    func(f *fixture) { f.addHelmAgent() },
		"in use by another cluster":      func(f *fixture) { f.cluster.UID = "other-uid" },
	} {
		t.Run(want, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addTenant("prod", testUID)
				prepare(f)

				f.expectRefusal(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce), want)
			})
		})
	}
}

func TestForcedLeaveSuspendsAndDeletesTenantInUse(t *testing.T) {
	withFixture(t, func(f *fixture) {
		tenant := f.addTenant("prod", testUID, "example.com/keep")
		tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionDeletionBlocked, Message: "a proxy is unreachable"}}
		f.must(f.hubAPI.store.Update(f.ctx, tenant))
		f.hubAPI.add(loadBalancerFor("prod", "Service/shop/web"))

		err := f.hub.Leave(f.ctx, "prod", nil, withForce)

		f.expectError(err, "waiting for Tenant prod to be deleted: a proxy is unreachable")
		f.hubAPI.load(tenant)
		if !tenant.Spec.Suspend || tenant.DeletionTimestamp == nil {
			f.Errorf("got suspend %t and deletion timestamp %v, want both set", tenant.Spec.Suspend, tenant.DeletionTimestamp)
		}
	})
}

func TestForcedLeaveDeletesRoutesAndKeysOnlyOfItsAgent(t *testing.T) {
	for owner, wantKept := range map[string]bool{"prod": false, "other": true} {
		t.Run("namespace of "+owner, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addTenant("prod", testUID)
				namespace := &corev1.Namespace{ObjectMeta: named("", "prod")}
				namespace.Labels = map[string]string{v1alpha1.LabelTenant: owner}
				route := &v1alpha1.Route{ObjectMeta: annotated("prod", "web", v1alpha1.AnnotationOrigin, "Ingress/shop/web")}
				key := &v1alpha1.RouteCertificate{ObjectMeta: annotated("prod", "tls", v1alpha1.AnnotationOrigin, "Secret/shop/tls")}
				manual := &v1alpha1.RouteCertificate{ObjectMeta: named("prod", "manual")}
				f.hubAPI.add(namespace, route, key, manual)

				f.must(f.hub.Leave(f.ctx, "prod", nil, withForce))

				if f.hubAPI.load(route) != wantKept || f.hubAPI.load(key) != wantKept {
					f.Errorf("got writes %q, want the agent's objects kept: %t", f.hubAPI.writes, wantKept)
				}
				if !f.hubAPI.load(manual) {
					f.Error("a RouteCertificate that the agent did not create was deleted")
				}
			})
		})
	}
}

func TestCheckAgentUnusedSkipsOnlyOptionalKinds(t *testing.T) {
	forbidden := apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("no permission"))
	unreachable := errors.New("unreachable")

	for name, c := range map[string]struct {
		list         string
		err, wantErr error
	}{
		"no permission for Ingresses": {list: "IngressList", err: forbidden},
		"no permission for Gateways":  {list: "GatewayList", err: forbidden},
		"no Gateway API":              {list: "GatewayClassList", err: &meta.NoKindMatchError{}},
		"no permission for Services":  {list: "ServiceList", err: forbidden, wantErr: forbidden},
		"a failure for Ingresses":     {list: "IngressList", err: unreachable, wantErr: unreachable},
		"a failure for Gateways":      {list: "GatewayList", err: unreachable, wantErr: unreachable},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.clusterAPI.listErrors = map[string]error{c.list: c.err}

				if err := f.cluster.CheckAgentUnused(f.ctx); !errors.Is(err, c.wantErr) {
					f.Errorf("got error %v, want %v", err, c.wantErr)
				}
			})
		})
	}
}

func TestPrepareUninstallDeletesProxiesAfterTenantsAndPools(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("prod", testUID)
		decommissioned := &v1alpha1.Proxy{ObjectMeta: named("", "edge-1")}
		decommissioned.Status.Phase = v1alpha1.ProxyDecommissioned
		admission := &admissionv1.ValidatingAdmissionPolicy{ObjectMeta: named("", "fairlead-deletion")}
		admission.Finalizers = []string{"fairlead.dev/uninstall"}
		f.hubAPI.add(
			&clusterv1.LoadBalancer{ObjectMeta: annotated(v1alpha1.SystemNamespace, "ingress", "fairlead.dev/created-by", "helm")},
			&v1alpha1.LoadBalancerClass{ObjectMeta: named("", "default")},
			&v1alpha1.AddressPool{ObjectMeta: named("", "public")},
			&appsv1.DaemonSet{ObjectMeta: named(v1alpha1.ProxyPodNamespace, "fairlead-proxy")},
			decommissioned,
			&v1alpha1.Proxy{ObjectMeta: named("", "edge-2")},
			admission,
		)

		f.must(f.hub.PrepareUninstall(f.ctx))

		want := []string{
			"patch ValidatingAdmissionPolicy fairlead-deletion",
			"delete ValidatingAdmissionPolicy fairlead-deletion",
			"delete LoadBalancer ingress",
			"delete Tenant prod",
			"delete LoadBalancerClass default",
			"delete AddressPool public",
			"delete DaemonSet fairlead-proxy",
			"delete Proxy edge-1",
			"delete Proxy edge-2",
		}
		if diff := cmp.Diff(want, f.hubAPI.writes); diff != "" {
			f.Errorf("writes (-want +got):\n%s", diff)
		}
		if len(f.progress) != 2 || !strings.HasPrefix(f.progress[1], "Proxy edge-2 was not decommissioned") {
			f.Errorf("got progress %q, want only warnings about the agent and edge-2", f.progress)
		}
	})
}

func TestPrepareUninstallRefusesWithoutChangingAnything(t *testing.T) {
	for want, prepare := range map[string]func(*fixture){
		"first delete LoadBalancer default/api": func(f *fixture) {
			f.hubAPI.add(&clusterv1.LoadBalancer{ObjectMeta: named("default", "api")})
		},
		"first delete MultiClusterService shop": func(f *fixture) {
			generated := &clusterv1.LoadBalancer{ObjectMeta: inSystemNamespace("generated")}
			generated.Labels = map[string]string{v1alpha1.LabelMultiClusterService: "shop"}
			f.hubAPI.add(generated)
		},
		"DNSRecord shop still exists": func(f *fixture) {
			f.hubAPI.add(&v1alpha1.DNSRecord{ObjectMeta: named("", "shop")})
		},
	} {
		t.Run(want, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.addTenant("prod", testUID)
				prepare(f)

				f.expectRefusal(f.hub.PrepareUninstall(f.ctx), want)
			})
		})
	}
}

func TestInUseErrorLimitsItsList(t *testing.T) {
	var used InUseError
	for i := range maxListed + 2 {
		used = append(used, use{object: fmt.Sprintf("Service shop/web-%02d", i), remedy: deleteObject})
	}
	used = append(used, used[0])

	if got, want := used.Error(), "web-49, and 2 more"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want the suffix %q", got, want)
	}
}

func TestPrepareUninstallWaitsForExternalLoadBalancers(t *testing.T) {
	withFixture(t, func(f *fixture) {
		paid := &corev1.Service{ObjectMeta: named(v1alpha1.SystemNamespace, "paid")}
		paid.Labels = map[string]string{v1alpha1.LabelExternalLoadBalancer: "true"}
		paid.Finalizers = []string{"service.kubernetes.io/load-balancer-cleanup"}
		f.hubAPI.add(paid)

		f.expectError(f.hub.PrepareUninstall(f.ctx), "may be billed: paid")
	})
}

func TestLeaveWaitsOnlyForExternalLoadBalancersOfItsTenant(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("prod", testUID)
		for _, tenant := range []string{"other", "prod"} {
			service := &corev1.Service{ObjectMeta: named(v1alpha1.SystemNamespace, "for-"+tenant)}
			service.Labels = map[string]string{v1alpha1.LabelExternalLoadBalancer: "true"}
			service.Finalizers = []string{"service.kubernetes.io/load-balancer-cleanup"}
			address := &v1alpha1.Address{ObjectMeta: named("", tenant)}
			address.Spec.Holders = []v1alpha1.Holder{{Namespace: tenant, Name: "web"}}
			address.Spec.External = &v1alpha1.AddressExternal{ServiceName: service.Name}
			f.hubAPI.add(service, address)
			f.must(f.hubAPI.store.Delete(f.ctx, service))
		}

		f.expectError(f.hub.Leave(f.ctx, "prod", nil, withForce), "may be billed: for-prod;")
	})
}

func TestPrepareUninstallDeletesWhatAgentsLeft(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("prod", testUID)
		group := &v1alpha1.TargetGroup{ObjectMeta: annotated("prod", "web", v1alpha1.AnnotationOrigin, "Service/shop/web")}
		key := &v1alpha1.RouteCertificate{ObjectMeta: annotated("former", "tls", v1alpha1.AnnotationOrigin, "Secret/shop/tls")}
		manual := &v1alpha1.RouteCertificate{ObjectMeta: named("prod", "manual")}
		f.hubAPI.add(group, key, manual)

		f.must(f.hub.PrepareUninstall(f.ctx))

		if f.hubAPI.load(group) || f.hubAPI.load(key) || !f.hubAPI.load(manual) {
			f.Errorf("got writes %q, want the deletion of only the agents' objects", f.hubAPI.writes)
		}
	})
}

func TestWaitForProxyPodsNamesUnreachableProxy(t *testing.T) {
	withFixture(t, func(f *fixture) {
		set := &appsv1.DaemonSet{ObjectMeta: named(v1alpha1.ProxyPodNamespace, "fairlead-proxy")}
		set.Finalizers = []string{metav1.FinalizerDeleteDependents}
		dead := &v1alpha1.Proxy{ObjectMeta: named("", "hub-2")}
		dead.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Reason: v1alpha1.ReasonLeaseExpired}}
		f.hubAPI.add(set, dead, &v1alpha1.Proxy{ObjectMeta: named("", "hub-1")})

		f.expectError(f.hub.RemoveProxyPods(f.ctx), "proxy hub-2 is unreachable; if its Node is off, "+
			"run `kubectl -n fairlead-hosts delete pods --force --field-selector spec.nodeName=hub-2`")
	})
}

func TestRemoveProxyPodsLeavesNoUnprotectedNamespace(t *testing.T) {
	for name, finalizers := range map[string][]string{"success": nil, "timeout": {metav1.FinalizerDeleteDependents}} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				namespace, set := &corev1.Namespace{ObjectMeta: named("", v1alpha1.ProxyPodNamespace)}, proxyDaemonSet()
				set.Finalizers = finalizers
				f.hubAPI.add(namespace, set)

				err := f.hub.RemoveProxyPods(f.ctx)

				if exists := f.hubAPI.load(namespace); exists != (err != nil) || exists != (name == "timeout") {
					f.Errorf("got the error %v, and the namespace exists: %t", err, exists)
				}
				if len(namespace.Annotations) > 0 {
					f.Errorf("the namespace has the annotations %v", namespace.Annotations)
				}
			})
		})
	}
}
