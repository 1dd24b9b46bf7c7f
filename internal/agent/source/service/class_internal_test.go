package service

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// tenantDefaults has the default class "public". All classes exist and use proxies.
type tenantDefaults struct {
	syncer.Defaults
	spec v1alpha1.TenantSpec
}

func (tenantDefaults) Synced() bool                          { return true }
func (tenantDefaults) Class() string                         { return "public" }
func (d tenantDefaults) Tenant() *v1alpha1.Tenant            { return &v1alpha1.Tenant{Spec: d.spec} }
func (tenantDefaults) CheckClass(string) *diagnostic.Problem { return nil }
func (tenantDefaults) AddressPools(string) []string          { return nil }
func (tenantDefaults) Masquerades(string) bool               { return false }
func (tenantDefaults) Proxied(string) (yes, known bool)      { return true, true }
func (tenantDefaults) TargetType() v1alpha1.TargetType       { return v1alpha1.TargetTypeNodePort }

func (tenantDefaults) LoadBalancerClass(string) *v1alpha1.LoadBalancerClass { return nil }

func adapterFor(tenant v1alpha1.TenantSpec) *adapter {
	env := &syncer.Env{Tenant: fake.NewFakeClient(), Defaults: tenantDefaults{spec: tenant}}
	return &adapter{Env: env, writer: syncer.NewWriter(env), filter: serviceclaim.Filter{Unclassed: true}}
}

func annotatedService(annotations map[string]string) *v1.Service {
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web", Annotations: annotations},
		Spec:       v1.ServiceSpec{Type: v1.ServiceTypeLoadBalancer, Ports: []v1.ServicePort{{Port: 80, NodePort: 30080}}},
	}
}

func desiredLoadBalancer(t *testing.T, r *adapter, s *v1.Service, current *clusterv1.LoadBalancer) (*clusterv1.LoadBalancer, []servicespec.Problem) {
	t.Helper()
	want, err := r.desiredState(t.Context(), s, current)
	if err != nil {
		t.Fatal(err)
	}
	return want.LoadBalancer(hubname.For(Key(s)), current, r.Defaults.Class()), want.Problems
}

func TestServiceHonorsExposeAnnotation(t *testing.T) {
	r := adapterFor(v1alpha1.TenantSpec{Exposure: &v1alpha1.Exposure{Extern: "edge", Intern: "office"}})
	for value, want := range map[string]string{"extern": "edge", "intern": "office", "misspelled": "office"} {
		l, problems := desiredLoadBalancer(t, r, annotatedService(map[string]string{"kubelb.expose": value}), nil)
		if l.Spec.ClassName != want || len(problems) > 0 {
			t.Errorf("%s: got class %q and problems %+v, want class %q", value, l.Spec.ClassName, problems, want)
		}
	}
}

func TestServiceWithExposeInternIsNeverPublic(t *testing.T) {
	r := adapterFor(v1alpha1.TenantSpec{})
	public, _ := desiredLoadBalancer(t, r, annotatedService(nil), nil)
	public.Status.Addresses = make([]clusterv1.LoadBalancerAddress, 1)
	s := annotatedService(map[string]string{"kubelb.expose": "intern"})

	closed, problems := desiredLoadBalancer(t, r, s, public)
	if len(closed.Spec.Ports) > 0 || !lacksInternalClass(problems) {
		t.Errorf("without an internal class, got ports %v and problems %+v", closed.Spec.Ports, problems)
	}

	closed.Status = public.Status
	if got := adapterFor(v1alpha1.TenantSpec{InternalClass: "private"}).Decide(s, closed); got != syncer.Release {
		t.Errorf("with an internal class, got action %d, want the public LoadBalancer to be released", got)
	}
}

func TestServiceWarnsIfNamedClassOverridesExposeAnnotation(t *testing.T) {
	s := annotatedService(map[string]string{"kubelb.expose": "intern", v1alpha1.AnnotationClass: "edge"})
	l, problems := desiredLoadBalancer(t, adapterFor(v1alpha1.TenantSpec{InternalClass: "private"}), s, nil)
	if l.Spec.ClassName != "edge" || len(problems) != 1 || problems[0].Reason != feedback.ReasonSettingIgnored {
		t.Errorf("got class %q and problems %+v, want edge and a warning", l.Spec.ClassName, problems)
	}
}

func TestInternalServiceFollowsTenantUntilItHasAnAddress(t *testing.T) {
	s := annotatedService(map[string]string{v1alpha1.AnnotationInternal: "true"})
	current, _ := desiredLoadBalancer(t, adapterFor(v1alpha1.TenantSpec{InternalClass: "old"}), s, nil)
	r := adapterFor(v1alpha1.TenantSpec{InternalClass: "new"})
	for addresses, want := range []string{"new", "old"} {
		current.Status.Addresses = make([]clusterv1.LoadBalancerAddress, addresses)
		next, _ := desiredLoadBalancer(t, r, s, current)
		if action := r.Decide(s, current); next.Spec.ClassName != want || action != syncer.Sync {
			t.Errorf("with %d addresses: got class %q and action %d, want %q in place", addresses, next.Spec.ClassName, action, want)
		}
	}
}

func TestNewServiceThatRequestsAddressSkipsClassReplacement(t *testing.T) {
	r := adapterFor(v1alpha1.TenantSpec{ClassReplacements: []v1alpha1.ClassReplacement{{From: "public", To: "new"}}})
	for _, c := range []struct{ key, value, want string }{
		{v1alpha1.AnnotationAddresses, "192.0.2.1", "public"},
		{v1alpha1.AnnotationAddressPool, "office", "public"},
		{v1alpha1.AnnotationSharingKey, "web", "new"},
	} {
		s := annotatedService(map[string]string{c.key: c.value})
		if got := r.selectClass(s, nil).choice.Class; got != c.want {
			t.Errorf("with %s: got class %q, want %q", c.key, got, c.want)
		}
	}
}

// providerDefaults has only classes without proxies.
type providerDefaults struct{ tenantDefaults }

func (providerDefaults) Proxied(string) (yes, known bool) { return false, true }

func TestServiceClearsStatusBeforeReplacementUnlessItBecomesInternal(t *testing.T) {
	tenant := v1alpha1.TenantSpec{InternalClass: "private"}
	r := adapterFor(tenant)
	current, _ := desiredLoadBalancer(t, r, annotatedService(nil), nil)
	current.Status.Addresses = make([]clusterv1.LoadBalancerAddress, 1)
	r.Defaults = providerDefaults{tenantDefaults{spec: tenant}}

	for _, c := range []struct {
		key, value string
		want       bool
	}{
		{v1alpha1.AnnotationClass, "public", false},
		{v1alpha1.AnnotationClass, "cloud", true},
		{v1alpha1.AnnotationInternal, "true", false},
	} {
		s := annotatedService(map[string]string{c.key: c.value})
		if got := r.clearsStatusFirst(s, current); got != c.want {
			t.Errorf("with %s=%s: got %t, want %t", c.key, c.value, got, c.want)
		}
	}
}
