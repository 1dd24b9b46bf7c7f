package clusterendpoint

import (
	"context"
	"errors"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	infrastructure = "infrastructure.cluster.x-k8s.io"
	controlPlane   = "controlplane.cluster.x-k8s.io"
)

// providerKinds returns the InfraCluster and control plane kinds that the tests use.
func providerKinds() []schema.GroupVersionKind {
	var out []schema.GroupVersionKind
	for _, kind := range []string{"Metal3Cluster", "AWSCluster", "DevCluster", "GCPCluster", "VSphereCluster", "FooCluster"} {
		out = append(out, schema.GroupVersionKind{Group: infrastructure, Version: "v1beta1", Kind: kind})
	}
	for _, kind := range []string{"KubeadmControlPlane", "RKE2ControlPlane", "K0sControlPlane"} {
		out = append(out, schema.GroupVersionKind{Group: controlPlane, Version: "v1beta2", Kind: kind})
	}
	return out
}

// providerObject returns an InfraCluster or control plane object. It has no endpoint if host is
// empty.
func providerObject(group, version, kind, host string, change ...func(*unstructured.Unstructured)) *unstructured.Unstructured {
	o := clusterWith(host, 6443, change...)
	o.SetAPIVersion(group + "/" + version)
	o.SetKind(kind)
	o.SetName("mine")
	o.SetUID("its-uid")
	return o
}

func refersTo(field, group, kind string) func(*unstructured.Unstructured) {
	return func(c *unstructured.Unstructured) {
		c.Object["spec"].(map[string]any)[field] = map[string]any{"apiGroup": group, "kind": kind, "name": "mine"}
	}
}

func metal(host string, change ...func(*unstructured.Unstructured)) *unstructured.Unstructured {
	return providerObject(infrastructure, "v1beta1", "Metal3Cluster", host, change...)
}

func TestGeneratedEndpointIsOwnedBySource(t *testing.T) {
	kcp := providerObject(controlPlane, "v1beta2", "KubeadmControlPlane", "api.example.com")
	for name, c := range map[string]struct {
		cluster *unstructured.Unstructured
		other   client.Object
		owner   string
		reason  string
	}{
		"the InfraCluster":                       {clusterWith("api.example.com", 6443, refersTo("infrastructureRef", infrastructure, "Metal3Cluster")), metal("api.example.com"), "Metal3Cluster/mine/its-uid", clusterv1.ReasonLegacyEndpoint},
		"an InfraCluster of an unknown kind":     {clusterWith("api.example.com", 6443, refersTo("infrastructureRef", infrastructure, "FooCluster")), providerObject(infrastructure, "v1beta1", "FooCluster", "api.example.com"), "FooCluster/mine/its-uid", clusterv1.ReasonLegacyEndpoint},
		"InfraCluster with a different endpoint": {clusterWith("api.example.com", 6443, refersTo("infrastructureRef", infrastructure, "Metal3Cluster")), metal("other.example.com"), "Cluster/my-cluster/cluster-uid", clusterv1.ReasonSurfaced},
		"the control plane":                      {clusterWith("api.example.com", 6443, refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane")), kcp, "KubeadmControlPlane/mine/its-uid", clusterv1.ReasonSurfaced},
		"the Cluster":                            {clusterWith("api.example.com", 6443), metal("api.example.com"), "Cluster/my-cluster/cluster-uid", clusterv1.ReasonSurfaced},
		"InfraCluster CRD not installed":         {clusterWith("api.example.com", 6443, refersTo("infrastructureRef", "example.com", "BarCluster")), kcp, "Cluster/my-cluster/cluster-uid", clusterv1.ReasonSurfaced},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.cluster, c.other)
			result, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key})
			if err != nil || result.RequeueAfter > 0 {
				t.Fatal(result, err)
			}
			e := endpointAt(key.Name, "", "")
			if err := hub.Get(t.Context(), client.ObjectKeyFromObject(e), e); err != nil {
				t.Fatal(err)
			}
			if o := e.OwnerReferences; len(o) != 1 || strings.Join([]string{o[0].Kind, o[0].Name, string(o[0].UID)}, "/") != c.owner {
				t.Errorf("unexpected owners %+v", o)
			}
			cond := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionSurfaced)
			if cond == nil || cond.Status != metav1.ConditionTrue || cond.Reason != c.reason || strings.Contains(cond.Message, "mine") != (c.reason == clusterv1.ReasonLegacyEndpoint) {
				t.Errorf("unexpected condition %+v", cond)
			}
			if meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionInfraClusterSynced) != nil {
				t.Error("got an InfraClusterSynced condition, want none")
			}
		})
	}
}

// The host and port of a user-created ClusterEndpoint are copied to the InfraCluster if its
// infrastructure provider requires them.
func TestEndpointPropagatesToInfraCluster(t *testing.T) {
	byVersion := func(c *unstructured.Unstructured) { // Cluster API v1beta1 uses apiVersion instead of apiGroup.
		c.Object["spec"].(map[string]any)["infrastructureRef"] = map[string]any{"apiVersion": infrastructure + "/v1beta1", "kind": "Metal3Cluster", "name": "mine"}
	}
	to := func(kind string) *unstructured.Unstructured {
		return clusterWith("", 0, refersTo("infrastructureRef", infrastructure, kind))
	}
	annotated := func(o *unstructured.Unstructured) {
		o.SetAnnotations(map[string]string{clusterv1.PausedAnnotation: ""})
	}
	disabled := func(o *unstructured.Unstructured) {
		o.Object["spec"] = map[string]any{"controlPlaneLoadBalancer": map[string]any{"loadBalancerType": "disabled"}}
	}
	denied := interceptor.Funcs{Get: func(ctx context.Context, c client.WithWatch, k client.ObjectKey, o client.Object, opts ...client.GetOption) error {
		if o.GetObjectKind().GroupVersionKind().Group == infrastructure {
			return apierrors.NewForbidden(schema.GroupResource{Resource: "metal3clusters"}, k.Name, errors.New("no"))
		}
		return c.Get(ctx, k, o, opts...)
	}}
	const newHost = "new.example.com"
	for name, c := range map[string]struct {
		cluster, infra *unstructured.Unstructured
		hub            interceptor.Funcs
		host           string // The InfraCluster's expected host.
		wantCondition  string // The expected condition as status/reason, or empty for none.
		again          bool
	}{
		"needs an endpoint":                       {to("Metal3Cluster"), metal(""), interceptor.Funcs{}, newHost, "True/" + clusterv1.ReasonAsExpected, false},
		"referenced by apiVersion":                {clusterWith("", 0, byVersion), metal(""), interceptor.Funcs{}, newHost, "True/" + clusterv1.ReasonAsExpected, false},
		"provider load balancer disabled":         {to("AWSCluster"), providerObject(infrastructure, "v1beta1", "AWSCluster", "", disabled), interceptor.Funcs{}, newHost, "True/" + clusterv1.ReasonAsExpected, false},
		"provider load balancer enabled":          {to("AWSCluster"), providerObject(infrastructure, "v1beta1", "AWSCluster", ""), interceptor.Funcs{}, "", "False/" + clusterv1.ReasonInfraManagesEndpoint, true},
		"provider always creates a load balancer": {to("GCPCluster"), providerObject(infrastructure, "v1beta1", "GCPCluster", ""), interceptor.Funcs{}, "", "False/" + clusterv1.ReasonInfraManagesEndpoint, false},
		"different endpoint":                      {to("Metal3Cluster"), metal("other.example.com"), interceptor.Funcs{}, "other.example.com", "False/" + clusterv1.ReasonInfraEndpointMismatch, true},
		"paused":                                  {to("Metal3Cluster"), metal("", annotated), interceptor.Funcs{}, "", "False/" + clusterv1.ReasonPending, true},
		"not found":                               {to("Metal3Cluster"), providerObject(infrastructure, "v1beta1", "FooCluster", ""), interceptor.Funcs{}, "", "False/" + clusterv1.ReasonInfraNotFound, true},
		"forbidden":                               {to("Metal3Cluster"), metal(""), denied, "", "False/" + clusterv1.ReasonInfraNotFound, true},
		"kind must not be updated":                {to("DevCluster"), providerObject(infrastructure, "v1beta1", "DevCluster", ""), interceptor.Funcs{}, "", "", false},
		"unknown kind":                            {to("FooCluster"), providerObject(infrastructure, "v1beta1", "FooCluster", ""), interceptor.Funcs{}, "", "", false},
		"the Cluster has no InfraCluster":         {clusterWith("", 0), metal(""), interceptor.Funcs{}, "", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			e := endpointAt("mine", key.Name, newHost)
			r, hub := newTestReconciler(t, c.hub, c.cluster, c.infra, e)
			var last reconcile.Result
			for range 3 { // The Cluster is updated first, and the InfraCluster in a later reconcile.
				var err error
				if last, err = r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
					t.Fatal(err)
				}
			}
			if (last.RequeueAfter > 0) != c.again {
				t.Errorf("unexpected RequeueAfter %s", last.RequeueAfter)
			}
			infra := providerObject(infrastructure, "v1beta1", c.infra.GetKind(), "")
			if err := hub.Get(t.Context(), client.ObjectKeyFromObject(infra), infra); err != nil && !apierrors.IsForbidden(err) {
				t.Fatal(err)
			}
			if got := contract.Endpoint(infra); got.Host != c.host || got.IsComplete() != (c.host != "") {
				t.Errorf("unexpected InfraCluster endpoint %+v", got)
			}
			if err := hub.Get(t.Context(), client.ObjectKeyFromObject(e), e); err != nil {
				t.Fatal(err)
			}
			cond := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionInfraClusterSynced)
			switch {
			case cond == nil && c.wantCondition != "":
				t.Error("InfraClusterSynced condition is missing")
			case cond != nil && (string(cond.Status)+"/"+cond.Reason != c.wantCondition || (cond.Message == "") != (cond.Status == metav1.ConditionTrue)):
				t.Errorf("unexpected condition %+v", cond)
			}
			if !meta.IsStatusConditionTrue(e.Status.Conditions, clusterv1.ConditionSurfaced) {
				t.Errorf("got conditions %+v, want Surfaced=True", e.Status.Conditions)
			}
		})
	}
}
