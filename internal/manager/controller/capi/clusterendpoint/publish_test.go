package clusterendpoint

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const lbName = "my-cluster-control-plane-lb"

// withLBName annotates an object to select lbName as its control plane LoadBalancer.
func withLBName(o *unstructured.Unstructured) {
	o.SetAnnotations(map[string]string{targetstate.NameAnnotation: lbName})
}

// newLoadBalancer returns a LoadBalancer of the test Cluster with a UDP and a TCP port.
func newLoadBalancer(name string, change ...func(*clusterv1.LoadBalancer)) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: name, UID: types.UID(name + "-uid"), Generation: 1},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: "edge", ClusterName: key.Name, Ports: []clusterv1.Port{{Protocol: clusterv1.ProtocolUDP, Port: 53}, {Protocol: clusterv1.ProtocolTCP, Port: 6443}},
		},
	}
	for _, f := range change {
		f(l)
	}
	return l
}

func onAddress(addresses ...string) func(*clusterv1.LoadBalancer) {
	return func(l *clusterv1.LoadBalancer) {
		for _, a := range addresses {
			l.Status.Addresses = append(l.Status.Addresses, clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: a})
		}
	}
}

// programmed sets the Programmed condition, and an address if l has none.
func programmed(l *clusterv1.LoadBalancer) {
	if len(l.Status.Addresses) == 0 {
		onAddress("192.0.2.7")(l)
	}
	meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{Type: clusterv1.ConditionProgrammed, Status: metav1.ConditionTrue, Reason: "Programmed", ObservedGeneration: l.Generation})
}

func withEndpoint(host string, port int32) func(*clusterv1.LoadBalancer) {
	return func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint = &clusterv1.Endpoint{Host: host, Port: port} }
}

func role(r clusterv1.Role) func(*clusterv1.LoadBalancer) {
	return func(l *clusterv1.LoadBalancer) { l.Spec.Role = r }
}

// settle reconciles often enough to reach a steady state and returns the last result.
func settle(t *testing.T, r *Reconciler) reconcile.Result {
	t.Helper()
	var out reconcile.Result
	for range 4 {
		var err error
		if out, err = r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// summarize returns one line for the Cluster's endpoint, one per ClusterEndpoint (endpoint, source,
// owner), and one per LoadBalancer (name, role, endpoint, condition reason).
func summarize(t *testing.T, hub client.Client) []string {
	t.Helper()
	c := clusterWith("", 0)
	if err := hub.Get(t.Context(), key, c); client.IgnoreNotFound(err) != nil {
		t.Fatal(err)
	}
	short := func(h rules.HostPort) string {
		if h.IsEmpty() {
			return "-"
		}
		return h.String()
	}
	out := []string{"Cluster " + short(contract.Endpoint(c))}
	all := &clusterv1.ClusterEndpointList{}
	lbList := &clusterv1.LoadBalancerList{}
	for _, list := range []client.ObjectList{all, lbList} {
		if err := hub.List(t.Context(), list); err != nil {
			t.Fatal(err)
		}
	}
	for i := range all.Items {
		e := &all.Items[i]
		of := endpointInput(e)
		text := "ClusterEndpoint " + short(of.HostPort)
		if of.Generated {
			text += fmt.Sprintf(" from %s of %s", of.Source, e.OwnerReferences[0].Kind)
		}
		if e.Spec.Type != clusterv1.ClusterEndpointAPIServer || of.Generated && e.Labels[clusterv1.ClusterNameLabel] != key.Name {
			t.Errorf("ClusterEndpoint has the wrong type or cluster label: %+v", e)
		}
		out = append(out, text)
	}
	for i := range lbList.Items {
		l := &lbList.Items[i]
		text := fmt.Sprintf("%s %s %s", l.Name, l.Spec.Role, short(hostPort(l.Spec.Endpoint)))
		if cond := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished); cond != nil {
			text += " " + cond.Reason
			if (cond.Message == "") != (cond.Reason == clusterv1.ReasonPublished) || cond.ObservedGeneration != l.Generation {
				t.Errorf("LoadBalancer %s has unexpected condition %+v", l.Name, cond)
			}
		}
		out = append(out, text)
	}
	return out
}

func checkSummary(t *testing.T, hub client.Client, want ...string) {
	t.Helper()
	if got := summarize(t, hub); !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

const (
	testHost = "test.example.com"
	lbPrefix = lbName + " ControlPlane "
)

func TestPublishEndpoint(t *testing.T) {
	plane := role(clusterv1.RoleControlPlane)
	deleted := func(l *clusterv1.LoadBalancer) {
		l.DeletionTimestamp, l.Finalizers = &metav1.Time{Time: metav1.Now().Time}, []string{clusterv1.Finalizer}
	}
	pausedNow := func(c *unstructured.Unstructured) {
		c.SetAnnotations(map[string]string{clusterv1.PausedAnnotation: ""})
	}
	former := func(l *clusterv1.LoadBalancer) {
		meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{Type: clusterv1.ConditionEndpointPublished, Status: metav1.ConditionTrue, Reason: "Published", ObservedGeneration: 1})
	}
	for name, c := range map[string]struct {
		objects []client.Object
		want    []string
	}{
		"no address yet":     {[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName)}, []string{"Cluster -", lbPrefix + "- Pending"}},
		"not programmed yet": {[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, onAddress("192.0.2.7"))}, []string{"Cluster -", lbPrefix + "- Pending"}},
		"host differs only in case": {
			[]client.Object{clusterWith(testHost, 443, withLBName), newLoadBalancer(lbName, programmed, withEndpoint("TEST.example.com", 443))},
			[]string{"Cluster test.example.com:443", "ClusterEndpoint test.example.com:443 from Cluster of Cluster", lbPrefix + "TEST.example.com:443 Published"},
		},
		"alternate endpoint": {
			[]client.Object{clusterWith(testHost, 443, withLBName), newLoadBalancer(lbName, programmed, withEndpoint("other.example.com", 443), func(l *clusterv1.LoadBalancer) {
				l.Spec.AlternateEndpoints = []clusterv1.Endpoint{{Host: testHost, Port: 443}}
			})},
			[]string{"Cluster test.example.com:443", "ClusterEndpoint test.example.com:443 from Cluster of Cluster", lbPrefix + "other.example.com:443 Published"},
		},
		"workload role": {[]client.Object{clusterWith("", 0), newLoadBalancer("workers", programmed, role(clusterv1.RoleWorkload))}, []string{"Cluster -", "workers Workload -"}},
		"role not set":  {[]client.Object{clusterWith("", 0), newLoadBalancer("workers", programmed)}, []string{"Cluster -", "workers  -"}},
		"role changed to workload": {
			[]client.Object{clusterWith("", 0), newLoadBalancer("workers", programmed, role(clusterv1.RoleWorkload), former)}, []string{"Cluster -", "workers Workload -"},
		},
		"belongs to another Cluster": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "other" })},
			[]string{"Cluster -", lbName + "  -"},
		},
		"selected by annotation only": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "" })},
			[]string{"Cluster 192.0.2.7:6443", "ClusterEndpoint 192.0.2.7:6443 from LoadBalancer of LoadBalancer", lbPrefix + "192.0.2.7:6443 Published"},
		},
		"default port": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, plane, func(l *clusterv1.LoadBalancer) { l.Spec.Ports = nil })},
			[]string{"Cluster 192.0.2.7:6443", "ClusterEndpoint 192.0.2.7:6443 from LoadBalancer of LoadBalancer", lbPrefix + "192.0.2.7:6443 Published"},
		},
		"stale Programmed condition": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, func(l *clusterv1.LoadBalancer) { l.Generation = 2 })},
			[]string{"Cluster -", lbPrefix + "- Pending"},
		},
		"being deleted":   {[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, deleted)}, []string{"Cluster -", lbName + "  -"}},
		"paused":          {[]client.Object{clusterWith("", 0, pausedNow), newLoadBalancer(lbName, programmed, plane)}, []string{"Cluster -", lbPrefix + "- Pending"}},
		"without Cluster": {[]client.Object{newLoadBalancer(lbName, programmed, plane)}, []string{"Cluster -", lbPrefix + "- ClusterNotFound"}},
		"incomplete endpoint": {[]client.Object{clusterWith("", 443, func(c *unstructured.Unstructured) {
			c.Object["spec"] = map[string]any{"controlPlaneEndpoint": map[string]any{"port": int64(443)}}
		}), newLoadBalancer(lbName, programmed, plane)}, []string{"Cluster :443", lbPrefix + "- EndpointIncomplete"}},
		"two candidates, one selected": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed), newLoadBalancer("internal", programmed, plane, onAddress("10.0.0.1"))},
			[]string{"Cluster 192.0.2.7:6443", "ClusterEndpoint 192.0.2.7:6443 from LoadBalancer of LoadBalancer", "internal ControlPlane - NotPrimary", lbPrefix + "192.0.2.7:6443 Published"},
		},
		"two candidates, none selected": {
			[]client.Object{clusterWith("", 0), newLoadBalancer(lbName, programmed, plane), newLoadBalancer("internal", programmed, plane)},
			[]string{"Cluster -", "internal ControlPlane - NoPrimary", lbPrefix + "- NoPrimary"},
		},
		"two candidates, one matches the Cluster": {
			[]client.Object{clusterWith("192.0.2.7", 6443), newLoadBalancer(lbName, programmed, plane), newLoadBalancer("internal", onAddress("10.0.0.1"), programmed, plane)},
			[]string{"Cluster 192.0.2.7:6443", "ClusterEndpoint 192.0.2.7:6443 from LoadBalancer of LoadBalancer", "internal ControlPlane - NotPrimary", lbPrefix + "192.0.2.7:6443 Published"},
		},
		"selected LoadBalancer is missing": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer("internal", programmed, plane)}, []string{"Cluster -", "internal ControlPlane - NotPrimary"},
		},
		"endpoint address is not assigned": {
			[]client.Object{clusterWith("203.0.113.1", 6443, withLBName), newLoadBalancer(lbName, programmed)},
			[]string{"Cluster 203.0.113.1:6443", "ClusterEndpoint 203.0.113.1:6443 from Cluster of Cluster", lbPrefix + "203.0.113.1:6443 EndpointAddressNotAssigned"},
		},
		"user's ClusterEndpoint takes precedence": {
			[]client.Object{clusterWith("", 0, withLBName), endpointAt("mine", key.Name, "new.example.com"), newLoadBalancer(lbName, programmed)},
			[]string{"Cluster new.example.com:6443", "ClusterEndpoint new.example.com:6443", lbPrefix + "new.example.com:6443 Published"},
		},
		"Tenant namespace": {
			[]client.Object{clusterWith("", 0, withLBName), &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: key.Namespace}}, newLoadBalancer(lbName, programmed)},
			[]string{"Cluster -", lbName + "  - NotSupported"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			requeue := settle(t, r)
			checkSummary(t, hub, c.want...)
			if requeue.RequeueAfter > 0 != (name == "role not set") {
				t.Errorf("unexpected RequeueAfter %s", requeue.RequeueAfter)
			}
		})
	}
}

// An address from a stale cache must not be published, because it may have been reallocated.
func TestStaleAddressIsNotPublished(t *testing.T) {
	r, hub := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed))
	_, r.Reader = newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, withLBName), newLoadBalancer(lbName))
	if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); !apierrors.IsConflict(err) {
		t.Fatalf("got error %v, want a conflict", err)
	}
	checkSummary(t, hub, "Cluster -", lbName+"  -")
}

// After the LoadBalancer is deleted, the Cluster keeps its endpoint and owns the regenerated
// ClusterEndpoint.
func TestEndpointSurvivesLoadBalancerDeletion(t *testing.T) {
	l := newLoadBalancer(lbName, programmed)
	r, hub := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, withLBName), l)
	settle(t, r)
	generatedEndpoint := endpointAt(key.Name, key.Name, "")
	for _, o := range []client.Object{l, generatedEndpoint} { // Simulate garbage collection.
		if err := hub.Delete(t.Context(), o); err != nil {
			t.Fatal(err)
		}
	}
	settle(t, r)
	checkSummary(t, hub, "Cluster 192.0.2.7:6443", "ClusterEndpoint 192.0.2.7:6443 from Cluster of Cluster")
}

// A change to a LoadBalancer enqueues its own Cluster and any Cluster that refers to the
// LoadBalancer by name.
func TestMapLoadBalancer(t *testing.T) {
	writes := 0
	count := interceptor.Funcs{Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
		writes++
		return c.Patch(ctx, o, p, opts...)
	}}
	bare := func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "" }
	l := newLoadBalancer(lbName, programmed, bare)
	r, _ := newTestReconciler(t, count, clusterWith("", 0, withLBName), l)
	checkEnqueues := func(l *clusterv1.LoadBalancer, want bool) {
		t.Helper()
		if got := r.MapLoadBalancer(t.Context(), l); (len(got) == 1 && got[0].NamespacedName == key) != want {
			t.Errorf("LoadBalancer %s maps to unexpected requests %v", l.Name, got)
		}
	}
	checkEnqueues(l, false)
	settle(t, r)
	before := writes
	settle(t, r)
	if writes != before {
		t.Errorf("got %d writes in steady state, want 0", writes-before)
	}
	checkEnqueues(l, true)
	checkEnqueues(newLoadBalancer("other", bare), false)
	checkEnqueues(newLoadBalancer("other"), true)
	checkEnqueues(newLoadBalancer("workers", role(clusterv1.RoleWorkload)), false)
	r.indexLoadBalancer(key, "other")
	checkEnqueues(l, false)
	checkEnqueues(newLoadBalancer("other", bare), true)
	r.forgetCluster(key)
	checkEnqueues(newLoadBalancer("other", bare), false)
}
