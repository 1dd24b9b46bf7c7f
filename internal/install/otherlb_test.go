package install

import (
	"os"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// legacyService returns a Service that has its address from another load balancer.
func legacyService() *corev1.Service {
	s := &corev1.Service{ObjectMeta: named("shop", "legacy")}
	s.Spec.Type = corev1.ServiceTypeLoadBalancer
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1", IPMode: new(corev1.LoadBalancerIPModeVIP)}}
	return s
}

func TestJoinLeavesServicesToOtherLoadBalancer(t *testing.T) {
	withFixture(t, func(f *fixture) {
		expect := func(option *bool, want bool) {
			f.Helper()
			o := prodOptions()
			o.DefaultController = option
			joined := f.join(o)
			args := f.agentDeployment().Spec.Template.Spec.Containers[0].Args
			if joined.DefaultController != want || slices.Contains(args, ownClassOnlyFlag) == want {
				f.Errorf("got %+v and arguments %q, want default controller %t", joined, args, want)
			}
		}

		f.clusterAPI.add(legacyService())
		expect(nil, false)

		// An upgrade keeps the setting, whichever Services exist.
		expect(new(true), true)
		expect(nil, true)
		f.must(f.clusterAPI.store.Delete(f.ctx, legacyService()))
		expect(new(false), false)
		expect(nil, false)
	})
}

func TestJoinDetectsServiceLBWithoutServices(t *testing.T) {
	for _, c := range []struct {
		distribution, args string
		enabled            bool
	}{
		{"k3s", `["server"]`, true},
		{"k3s", `["server","--disable","traefik","--servicelb-namespace","lb"]`, true},
		{"k3s", `["server","--disable","traefik,servicelb"]`, false},
		{"k3s", `["server","--disable","traefik","--disable","servicelb"]`, false},
		{"k3s", `["agent","--server","https://k3s.example.com"]`, false},
		{"rke2", `["server"]`, false},
		{"rke2", `["server","--enable-servicelb"]`, true},
		{"rke2", `["server","--enable-servicelb","true"]`, true},
		{"rke2", `["server","--enable-servicelb","false"]`, false},
	} {
		withFixture(t, func(f *fixture) {
			f.clusterAPI.add(&corev1.Node{ObjectMeta: annotated("", "node-1", c.distribution+".io/node-args", c.args)})
			if got := f.join(prodOptions()).DefaultController; got == c.enabled {
				f.Errorf("%s %s: got default controller %t", c.distribution, c.args, got)
			}
		})
	}
}

func TestChartsDetectServiceLBLikeJoin(t *testing.T) {
	helpers, err := os.ReadFile("../../charts/helpers.tpl")
	if err != nil {
		t.Fatal(err)
	}
	for _, pattern := range []string{k3sDisablesServiceLB.String(), rke2EnablesServiceLB.String()} {
		if !strings.Contains(string(helpers), pattern) {
			t.Errorf("the charts lack the pattern %s", pattern)
		}
	}
}

func TestNewAgentKeepsServicesOfPreviousAgent(t *testing.T) {
	for finalizer, want := range map[string]bool{serviceclaim.Finalizer: true, serviceclaim.OwnFinalizer: false} {
		withFixture(t, func(f *fixture) {
			served := legacyService()
			served.ObjectMeta = annotated("shop", "web", v1alpha1.AnnotationLoadBalancer, "web")
			served.Finalizers = []string{finalizer}
			f.clusterAPI.add(legacyService(), served)

			if got := f.join(prodOptions()).DefaultController; got != want {
				f.Errorf("with the finalizer %s, got default controller %t, want %t", finalizer, got, want)
			}
		})
	}
}

func TestLeaveReleasesServiceThatWasNeverServed(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		refusal := func(conditionType string) []metav1.Condition {
			return []metav1.Condition{{Type: conditionType, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonAddressNotInPool}}
		}
		l := loadBalancerFor("prod", "Service/shop/legacy")
		l.Status.Conditions = refusal(clusterv1.ConditionAddressAllocated)
		f.hubAPI.add(l)
		s := legacyService()
		s.Annotations = map[string]string{v1alpha1.AnnotationLoadBalancer: l.Name}
		s.Finalizers = []string{serviceclaim.Finalizer}
		s.Status.Conditions = refusal(feedback.ConditionProgrammed)
		f.clusterAPI.add(s)

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce))

		f.clusterAPI.load(s)
		if len(s.Finalizers) > 0 || serviceclaim.HasCondition(s) || len(s.Status.LoadBalancer.Ingress) != 1 {
			f.Errorf("got finalizers %q and status %+v, want only the address", s.Finalizers, s.Status)
		}
	})
}

func TestRefusalKeepsServicesOfOtherLoadBalancer(t *testing.T) {
	const (
		removeLabel   = "first remove the label fairlead.dev/take-over from Service shop/legacy"
		setAnnotation = "first set the annotation fairlead.dev/expose-loadbalancer=false on Service shop/legacy"
	)
	addService := func(f *fixture, finalizer string, labels map[string]string) {
		s := legacyService()
		s.Labels = labels
		s.Annotations = map[string]string{v1alpha1.AnnotationLoadBalancer: "web"}
		s.Finalizers = []string{finalizer}
		f.clusterAPI.add(s)
	}
	takeOver := map[string]string{v1alpha1.LabelTakeOver: "true"}

	for want, prepare := range map[string]func(*fixture){
		removeLabel:                        func(f *fixture) { addService(f, serviceclaim.OwnFinalizer, takeOver) },
		setAnnotation:                      func(f *fixture) { addService(f, serviceclaim.OwnFinalizer, nil) },
		"first delete Service shop/legacy": func(f *fixture) { addService(f, serviceclaim.Finalizer, takeOver) },
		removeLabel + " in tenant prod; then delete Route prod/manual": func(f *fixture) {
			l := loadBalancerFor("prod", "Service/shop/legacy")
			l.Annotations[v1alpha1.AnnotationTakenOver] = "true"
			f.hubAPI.add(l, &v1alpha1.Route{ObjectMeta: named("prod", "manual")})
		},
		setAnnotation + " in tenant prod": func(f *fixture) {
			l := loadBalancerFor("prod", "Service/shop/legacy")
			l.Name = hubname.For(service.Key(legacyService()))
			l.Spec = servicespec.BuildFronting(legacyService(), "", nil).Spec
			f.hubAPI.add(l)
		},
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
