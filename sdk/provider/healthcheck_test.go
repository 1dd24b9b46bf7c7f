package provider

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestHealthCheck(t *testing.T) {
	own, ofClass := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}, &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: "/ok"}
	scheme := runtime.NewScheme()
	if err := AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	api := fake.NewClientBuilder().WithScheme(scheme).WithObjects(
		&v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "checks"}, Spec: v1alpha1.LoadBalancerClassSpec{Defaults: &v1alpha1.ClassDefaults{HealthCheck: ofClass}}},
		&v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "plain"}},
	).Build()
	for name, tc := range map[string]struct {
		own          *clusterv1.HealthCheck
		class        string
		controlPlane bool
		can          Supports
		want         *clusterv1.HealthCheck
	}{
		"control plane default":          {controlPlane: true, can: Supports{HealthCheck: true}, want: translate.Readyz()},
		"class without defaults":         {controlPlane: true, class: "plain", can: Supports{HealthCheck: true}, want: translate.Readyz()},
		"class not found":                {controlPlane: true, class: "none", can: Supports{HealthCheck: true}, want: translate.Readyz()},
		"class default":                  {controlPlane: true, class: "checks", can: Supports{HealthCheck: true}, want: ofClass},
		"explicit check overrides class": {controlPlane: true, class: "checks", own: own, can: Supports{HealthCheck: true}, want: own},
		"unsupported, class default":     {controlPlane: true, class: "checks"},
		"unsupported, explicit check":    {controlPlane: true, own: own, want: own}, // Supports.validate rejects the health check later.
		"workload":                       {can: Supports{HealthCheck: true}},
		"workload with class default":    {class: "checks", can: Supports{HealthCheck: true}, want: ofClass},
	} {
		t.Run(name, func(t *testing.T) {
			p := &scope{reconciler: &reconciler{client: api, Options: Options{Supports: tc.can}}}
			l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClusterName: "prod", ClassName: tc.class, HealthCheck: tc.own}}
			err := p.loadClass(t.Context(), l)
			got := p.healthCheck(l, tc.controlPlane)
			if err != nil || !equality.Semantic.DeepEqual(got, tc.want) {
				t.Errorf("healthCheck() = %+v, %v, want %+v", got, err, tc.want)
			}
			if l.Spec.Role != "" {
				t.Error("healthCheck() modified the shared LoadBalancer")
			}
		})
	}
}
