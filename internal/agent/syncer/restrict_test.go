package syncer

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestRejectedRestrictionFailsClosed(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	type spec = clusterv1.LoadBalancerSpec
	const old = "10.0.0.0/16"
	otherRange := func(s spec) bool { return s.SourceRanges[0] != old }
	for name, c := range map[string]struct {
		rejects         func(spec) bool
		next, wantRange string
		wantPorts       int
		wasDirect       bool
	}{
		"another field is rejected":    {func(s spec) bool { return len(s.Ports) > 1 }, "10.0.0.0/24", "10.0.0.0/24", 1, false},
		"direct forwarding ends":       {func(s spec) bool { return len(s.Ports) > 1 }, old, old, 1, true},
		"a narrower range is rejected": {otherRange, "10.0.0.0/24", old, 0, false},
		"a wider range is rejected":    {otherRange, "10.0.0.0/8", old, 1, false},
	} {
		stored := LoadBalancer("web", nil, spec{Ports: []clusterv1.Port{{Port: 80}}, SourceRanges: []string{old}})
		if c.wasDirect {
			stored.Spec.Forwarding = clusterv1.ForwardingDirect
		}
		hub := fake.NewClientBuilder().WithScheme(scheme).WithInterceptorFuncs(interceptor.Funcs{
			Apply: func(_ context.Context, _ client.WithWatch, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
				l := &clusterv1.LoadBalancer{}
				data, err := json.Marshal(o)
				if err := errors.Join(err, json.Unmarshal(data, l)); err != nil {
					t.Fatal(err)
				}
				if c.rejects(l.Spec) {
					return apierrors.NewForbidden(schema.GroupResource{}, l.Name, errors.New("denied by a policy"))
				}
				stored = l
				return nil
			},
		}).Build()
		w := NewWriter(envWithHub(hub))
		desired := LoadBalancer("web", nil, spec{Ports: []clusterv1.Port{{Port: 80}, {Port: 81}}, SourceRanges: []string{c.next}})
		_, err := w.Apply(t.Context(), Objects{Primary: &Change{Desired: desired, Current: stored}})
		if !apierrors.IsForbidden(err) || len(stored.Spec.Ports) != c.wantPorts || stored.Spec.SourceRanges[0] != c.wantRange {
			t.Errorf("%s: got error %v and spec %+v", name, err, stored.Spec)
		}
		if stored.Spec.Forwarding != "" {
			t.Errorf("%s: got forwarding %q, want NAT", name, stored.Spec.Forwarding)
		}
	}
}
