package clusterendpoint

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func withSourceRanges(list string) func(*unstructured.Unstructured) {
	return func(o *unstructured.Unstructured) {
		o.SetAnnotations(map[string]string{clusterv1.ClassAnnotation: "edge", clusterv1.SourceRangesAnnotation: list})
	}
}

func TestDesiredSourceRanges(t *testing.T) {
	nodes := []string{"10.0.0.0/16"}
	annotated := func(list string) *unstructured.Unstructured { return clusterWith("", 0, withSourceRanges(list)) }
	openStack := func(allowed ...any) *rules.InfraCluster {
		spec := map[string]any{"apiServerLoadBalancer": map[string]any{"enabled": false, "allowedCIDRs": allowed}}
		return &rules.InfraCluster{Group: infrastructure, Kind: "OpenStackCluster", Name: "my-cluster", Spec: spec}
	}

	for name, c := range map[string]struct {
		flag             []string
		cluster, control *unstructured.Unstructured
		infra            *rules.InfraCluster
		want, wantErr    string
	}{
		"no restriction":   {},
		"only the flag":    {flag: nodes, want: "10.0.0.0/16"},
		"empty annotation": {flag: nodes, cluster: annotated(""), want: "10.0.0.0/16"},
		"Cluster": {
			flag: nodes, cluster: annotated("192.0.2.7, 2001:db8::1/64,10.0.0.0/16"),
			want: "10.0.0.0/16 192.0.2.7/32 2001:db8::/64",
		},
		"control plane object": {flag: nodes, control: annotated("192.0.2.0/24"), want: "10.0.0.0/16 192.0.2.0/24"},
		"the Cluster takes precedence": {
			flag: nodes, cluster: annotated("198.51.100.0/24"), control: annotated("192.0.2.0/24"),
			want: "10.0.0.0/16 198.51.100.0/24",
		},
		"the provider's allow list":      {flag: nodes, infra: openStack("192.0.2.7"), want: "10.0.0.0/16 192.0.2.7/32"},
		"an allow list without the flag": {infra: openStack("192.0.2.7"), wantErr: "allowedCIDRs of OpenStackCluster my-cluster would lock out"},
		"an annotation without the flag": {cluster: annotated("192.0.2.0/24"), wantErr: "--control-plane-source-ranges"},
		"empty, and without the flag":    {cluster: annotated(""), wantErr: "--control-plane-source-ranges"},
		"invalid prefix length":          {flag: nodes, cluster: annotated("192.0.2.0/33"), wantErr: `"192.0.2.0/33" is not a CIDR`},
		"empty entry":                    {flag: nodes, cluster: annotated("192.0.2.0/24,"), wantErr: `"" is not a CIDR`},
		"IPv4-mapped address":            {flag: nodes, cluster: annotated("::ffff:192.0.2.7"), wantErr: "is not a CIDR"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.cluster == nil {
				c.cluster = clusterWith("", 0)
			}
			ranges, err := New(Options{SourceRanges: c.flag}).desiredSourceRanges(c.cluster, contract.Reference{Object: c.control}, c.infra)
			if (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Fatalf("got the error %v, want %q", err, c.wantErr)
			}
			if got := strings.Join(ranges, " "); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestSourceRangesApplyOnlyAtCreation(t *testing.T) {
	var events eventLog
	cluster := clusterWith("", 0, withSourceRanges("not-a-range"))
	r, hub := newTestReconciler(t, interceptor.Funcs{}, cluster)
	r.Events, r.SourceRanges = &events, []string{"10.0.0.0/16"}

	for _, step := range []struct{ annotation, event, want string }{
		{"still-not-a-range", EventNotCreated, "no LoadBalancer"},
		{"192.0.2.0/24", EventCreated, "10.0.0.0/16 192.0.2.0/24"},
		{"198.51.100.0/24", EventSourceRangesMismatch, "10.0.0.0/16 192.0.2.0/24"},
	} {
		events = nil
		if err := hub.Get(t.Context(), key, cluster); err != nil {
			t.Fatal(err)
		}
		withSourceRanges(step.annotation)(cluster)
		if err := hub.Update(t.Context(), cluster); err != nil {
			t.Fatal(err)
		}
		settle(t, r)

		list := &clusterv1.LoadBalancerList{}
		if err := hub.List(t.Context(), list); err != nil {
			t.Fatal(err)
		}
		got := "no LoadBalancer"
		for _, l := range list.Items {
			got = strings.Join(l.Spec.SourceRanges, " ")
		}
		if got != step.want || !slices.Equal(events, []string{step.event}) {
			t.Errorf("with %q, got %q and the events %q, want %q and %s", step.annotation, got, events, step.want, step.event)
		}
	}
}

func TestUnreadableControlPlaneGetsNoLoadBalancer(t *testing.T) {
	withClass := func(c *unstructured.Unstructured) {
		c.SetAnnotations(map[string]string{clusterv1.ClassAnnotation: "edge"})
	}
	cluster := clusterWith("", 0, withClass, refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane"))
	forbid := func(ctx context.Context, c client.WithWatch, k client.ObjectKey, o client.Object, options ...client.GetOption) error {
		if o.GetObjectKind().GroupVersionKind().Group == controlPlane {
			return apierrors.NewForbidden(schema.GroupResource{Resource: "kubeadmcontrolplanes"}, k.Name, errors.New("no"))
		}
		return c.Get(ctx, k, o, options...)
	}
	control := providerObject(controlPlane, "v1beta2", "KubeadmControlPlane", "", withSourceRanges("192.0.2.0/24"))
	r, hub := newTestReconciler(t, interceptor.Funcs{Get: forbid}, cluster, control)
	var events eventLog
	r.Events = &events
	if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
		t.Fatal(err)
	}

	list := &clusterv1.LoadBalancerList{}
	if err := hub.List(t.Context(), list); err != nil {
		t.Fatal(err)
	}
	if len(list.Items) > 0 || !slices.Contains(events, EventNotCreated) {
		t.Errorf("got %d LoadBalancers and the events %q, want none and a warning", len(list.Items), events)
	}
}
