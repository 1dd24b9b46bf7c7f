package syncer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

type quotaDefaults struct {
	Defaults
	quota *v1alpha1.TenantQuota
}

func (d quotaDefaults) Tenant() *v1alpha1.Tenant {
	return &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Quota: d.quota}}
}

// quotaWriter writes to a hub that stores nothing, so the cache never shows a write.
type quotaWriter struct {
	*Writer
	hubErr error
}

func newQuotaWriter(t *testing.T, quota *v1alpha1.TenantQuota) *quotaWriter {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}

	w := &quotaWriter{}
	hub := fake.NewClientBuilder().WithScheme(scheme).WithInterceptorFuncs(interceptor.Funcs{
		Create: func(context.Context, client.WithWatch, client.Object, ...client.CreateOption) error { return w.hubErr },
	})
	env := envWithHub(hub.Build())
	env.Defaults = quotaDefaults{quota: quota}
	w.Writer = NewWriter(env)
	return w
}

func (w *quotaWriter) write(ctx context.Context, obj client.Object, namespace string, number int) error {
	obj = clone(obj)
	obj.SetName(fmt.Sprint(namespace, "-", number))
	obj.SetAnnotations(map[string]string{v1alpha1.AnnotationOrigin: "Service/" + namespace + "/web"})
	_, err := w.Apply(ctx, Objects{Primary: &Change{Desired: obj, Locked: true}})
	return err
}

// fill writes copies of obj until one is refused.
func (w *quotaWriter) fill(ctx context.Context, obj client.Object, namespace string) (written int, err error) {
	for ; written < 1000; written++ {
		if err := w.write(ctx, obj, namespace, written); err != nil {
			return written, err
		}
	}
	return written, nil
}

func withPorts(count int) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Ports: make([]clusterv1.Port, count)}}
}

func TestWriterLeavesQuotaForOtherNamespaces(t *testing.T) {
	limit := new(int32(500))
	for _, c := range []struct {
		noun   string
		quota  v1alpha1.TenantQuota
		object client.Object
		want   int
	}{
		{"load balancers", v1alpha1.TenantQuota{LoadBalancers: limit}, withPorts(1), 400},
		{"ports", v1alpha1.TenantQuota{Ports: limit}, withPorts(10), 40},
		{"routes", v1alpha1.TenantQuota{Routes: limit}, &v1alpha1.Route{}, 400},
		{"copies of Secrets", v1alpha1.TenantQuota{Routes: limit}, &v1alpha1.RouteCertificate{}, 400},
		{"groups of targets", v1alpha1.TenantQuota{Targets: limit}, &v1alpha1.TargetGroup{}, 400},
	} {
		t.Run(c.noun, func(t *testing.T) {
			w := newQuotaWriter(t, &c.quota)
			written, err := w.fill(t.Context(), c.object, "noisy")
			if written != c.want {
				t.Fatalf("wrote %d objects, want %d", written, c.want)
			}

			problem, _, visible := HubProblem(err, 0)
			if !visible || problem.Reason != clusterv1.ReasonQuotaExceeded || !strings.Contains(problem.Message, "500 "+c.noun) {
				t.Errorf("got %+v, visible: %t", problem, visible)
			}
			if !isRejection(err) || IgnorePermanent(err) != nil {
				t.Errorf("the error does not count as a permanent rejection: %v", err)
			}

			if err := w.write(t.Context(), c.object, "quiet", 0); err != nil {
				t.Errorf("another namespace is refused: %v", err)
			}
			if err := w.write(WhileRestoring(t.Context()), c.object, "noisy", written); err != nil {
				t.Errorf("an object that the hub has lost is refused: %v", err)
			}
		})
	}
}

func TestWriterRefusesOnlyGrowth(t *testing.T) {
	w := newQuotaWriter(t, &v1alpha1.TenantQuota{Ports: new(int32(500))})
	if err := errors.Join(w.write(t.Context(), withPorts(400), "noisy", 0), w.write(t.Context(), withPorts(90), "quiet", 0)); err != nil {
		t.Fatal(err)
	}

	edited := withPorts(400)
	edited.Spec.SourceRanges = []string{"192.0.2.0/24"}
	if err := w.write(t.Context(), edited, "noisy", 0); err != nil {
		t.Errorf("an edit is refused after the share has shrunk: %v", err)
	}
	if err := w.write(t.Context(), withPorts(401), "noisy", 0); !isOverShare(err) {
		t.Errorf("got %v for another port", err)
	}
}

func TestFailedAndDeletedObjectsUseNoQuota(t *testing.T) {
	w := newQuotaWriter(t, &v1alpha1.TenantQuota{Ports: new(int32(500))})
	w.hubErr = errors.New("unreachable")
	if err := w.write(t.Context(), withPorts(400), "shop", 0); !errors.Is(err, w.hubErr) {
		t.Fatalf("got %v, want the hub's error", err)
	}

	w.hubErr = nil
	if err := w.write(t.Context(), withPorts(400), "shop", 1); err != nil {
		t.Errorf("after a failed write: %v", err)
	}

	w.env.HubAccess.usage.forget(idOf(&clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Name: "shop-1"}}))
	if err := w.write(t.Context(), withPorts(400), "shop", 2); err != nil {
		t.Errorf("after a deletion: %v", err)
	}
}

func TestObjectDeletedDuringFailedWriteUsesNoQuota(t *testing.T) {
	usage, current := newQuotaUsage(), withPorts(10)
	usage.observe(current)
	undo, err := usage.reserve(Change{Desired: withPorts(20), Current: current}, nil)
	if err != nil {
		t.Fatal(err)
	}

	usage.forget(idOf(current))
	undo()
	if len(usage.objects) > 0 || len(usage.byNamespace) > 0 {
		t.Errorf("got the usage %v, want none", usage.byNamespace)
	}
}

func TestOneNamespaceCanUseAllOfSmallQuota(t *testing.T) {
	w := newQuotaWriter(t, &v1alpha1.TenantQuota{Routes: new(int32(100))})
	if written, err := w.fill(t.Context(), &v1alpha1.Route{}, "only"); written != 100 {
		t.Errorf("wrote %d Routes, and then got %v", written, err)
	}
}
