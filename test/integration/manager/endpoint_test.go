package manager_test

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// setControlPlaneRef makes a Cluster refer to the control plane object with the same name.
func (h *hub) setControlPlaneRef(cluster *unstructured.Unstructured, kind string) {
	ref := map[string]any{"apiGroup": "controlplane.cluster.x-k8s.io", "kind": kind, "name": cluster.GetName()}
	kubetest.Must(h.t, unstructured.SetNestedMap(cluster.Object, ref, "spec", "controlPlaneRef"))
}

// newCluster returns a Cluster that refers to no other object, because Fairlead would wait for that.
func (h *hub) newCluster(name string, endpoint map[string]any) *unstructured.Unstructured {
	spec := map[string]any{"clusterNetwork": map[string]any{"serviceDomain": "cluster.local"}}
	if endpoint != nil {
		spec["controlPlaneEndpoint"] = endpoint
	}
	return newUnstructured("cluster.x-k8s.io/v1beta2", "Cluster", h.name, name, map[string]any{"spec": spec})
}

func (h *hub) newEndpoint(name, cluster, host string, port int32) *clusterv1.ClusterEndpoint {
	return &clusterv1.ClusterEndpoint{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: name},
		Spec:       clusterv1.ClusterEndpointSpec{Cluster: cluster, Host: host, Port: port, Type: clusterv1.ClusterEndpointExternalControlPlane},
	}
}

// waitForEndpoint waits until spec.controlPlaneEndpoint of c equals want ("host:port").
func (h *hub) waitForEndpoint(c *unstructured.Unstructured, want string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, c, "endpoint "+want, func(c *unstructured.Unstructured) error {
		host, _, _ := unstructured.NestedString(c.Object, "spec", "controlPlaneEndpoint", "host")
		port, _, _ := unstructured.NestedInt64(c.Object, "spec", "controlPlaneEndpoint", "port")
		if got := fmt.Sprintf("%s:%d", host, port); got != want {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

// waitForSurfaced waits until the Surfaced condition, which reports whether e was copied to its
// Cluster, matches want ("Status/Reason"). It returns the message.
func (h *hub) waitForSurfaced(e *clusterv1.ClusterEndpoint, want string) string {
	h.t.Helper()
	message := ""
	kubetest.Wait(h.t, h.API, e, "Surfaced="+want, func(e *clusterv1.ClusterEndpoint) error {
		c := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionSurfaced)
		if c != nil && c.ObservedGeneration != e.Generation {
			return fmt.Errorf("observedGeneration = %d, want %d", c.ObservedGeneration, e.Generation)
		}
		if c != nil {
			message = c.Message
		}
		return checkCondition(e.Status.Conditions, "Surfaced="+want)
	})
	return message
}

// TestClusterEndpoints checks that the manager copies a ClusterEndpoint's host and port to its
// Cluster's spec.controlPlaneEndpoint.
func TestClusterEndpoints(t *testing.T) {
	t.Parallel()
	h := newHub(t)
	h.name = "endpoints"
	h.Create(h.t, kubetest.Namespace(h.name))
	stop := h.startManager(app.LeaderElection{})

	// The manager starts without the Cluster CRD and must pick it up once it is installed.
	early := h.newEndpoint("from-foo", "scenario-1", "my-cluster-1234567890.region.elb.amazonaws.com", 1234)
	h.Create(h.t, early)
	h.waitForSurfaced(early, "False/ClusterNotFound")
	h.Create(h.t, kubetest.ClusterAPICRD(t, "clusters"))
	first := h.newCluster("scenario-1", nil)
	poll.Eventually(h.t, waitTimeout, "a Cluster to be created", func(ctx ctx) error { return h.API.Create(ctx, first) })
	poll.Eventually(t, time.Minute+waitTimeout, "the endpoint to surface", func(ctx ctx) error {
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(early), early); err != nil {
			return err
		}
		return checkCondition(early.Status.Conditions, "Surfaced=True")
	})
	h.waitForEndpoint(first, "my-cluster-1234567890.region.elb.amazonaws.com:1234")

	// A Cluster that has an endpoint but no ClusterEndpoint gets a generated one.
	legacy := h.newCluster("legacy", map[string]any{"host": "10.40.85.102", "port": int64(1234)})
	h.Create(h.t, legacy)
	mirror := h.newEndpoint("legacy", "legacy", "", 0)
	h.waitForSurfaced(mirror, "True/Surfaced")
	if o := mirror.OwnerReferences; mirror.Spec.Host != "10.40.85.102" || len(o) != 1 || o[0].UID != legacy.GetUID() || mirror.Labels[clusterv1.ClusterNameLabel] != "legacy" {
		t.Errorf("unexpected generated ClusterEndpoint: %+v", mirror)
	}
	h.update(legacy, func(o client.Object) {
		if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, "10.40.85.103", "spec", "controlPlaneEndpoint", "host"); err != nil {
			t.Error(err)
		}
	})
	kubetest.Wait(h.t, h.API, mirror, "to follow the Cluster", func(e *clusterv1.ClusterEndpoint) error {
		if e.Spec.Host != "10.40.85.103" {
			return fmt.Errorf("host %s", e.Spec.Host)
		}
		return nil
	})

	// A user's ClusterEndpoint replaces the generated one, but the manager changes the Cluster's
	// endpoint only if no kubeconfig Secret uses the old endpoint. The manager cannot read Secrets
	// until its RBAC roles for Cluster API are installed.
	own := h.newEndpoint("own", "legacy", "api.example.com", 6443)
	h.Create(h.t, own)
	h.waitForSurfaced(own, "False/EndpointConflict")
	h.waitForEndpoint(legacy, "10.40.85.103:1234")
	forbidden := h.createForbiddenHostedCluster()
	h.Install(t, rbac.InstallClusterAPI)
	h.GrantKubeconfigAccess(t)
	h.waitForEndpoint(legacy, "api.example.com:6443")
	h.waitForSurfaced(own, "True/Surfaced")
	h.WaitDeleted(h.t, mirror)

	// Once a kubeconfig exists, changing the endpoint requires the accept-endpoint annotation.
	h.Create(h.t, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "legacy-kubeconfig"}})
	h.update(own, func(o client.Object) { o.(*clusterv1.ClusterEndpoint).Spec.Host = "other.example.com" })
	message := h.waitForSurfaced(own, "False/EndpointConflict")
	for _, both := range []string{"api.example.com:6443", "other.example.com:6443"} {
		if !strings.Contains(message, both) {
			t.Errorf("message %q does not contain %s", message, both)
		}
	}
	h.waitForEndpoint(legacy, "api.example.com:6443")
	h.update(legacy, func(o client.Object) {
		o.SetAnnotations(map[string]string{clusterv1.AcceptEndpointAnnotation: "other.example.com:6443"})
	})
	h.waitForEndpoint(legacy, "other.example.com:6443")
	h.waitForSurfaced(own, "True/Surfaced")

	// A recreated Cluster must not inherit the endpoint from a generated ClusterEndpoint that has not
	// been garbage collected yet.
	again := h.newCluster("again", map[string]any{"host": "dead.example.com", "port": int64(6443)})
	h.Create(h.t, again)
	dead := h.newEndpoint("again", "again", "", 0)
	h.waitForSurfaced(dead, "True/Surfaced")
	// Remove the owner reference so that the ClusterEndpoint outlives its Cluster.
	h.update(dead, func(o client.Object) { o.SetOwnerReferences(nil) })
	h.Delete(t, again)
	h.waitForSurfaced(dead, "False/ClusterNotFound")
	again = h.newCluster("again", nil)
	h.Create(h.t, again)
	h.WaitDeleted(h.t, dead)
	h.waitForEndpoint(again, ":0")

	// A paused Cluster is not updated. A Cluster with several ClusterEndpoints gets no endpoint until
	// one of them is marked as primary.
	paused := h.newCluster("paused", nil)
	paused.SetAnnotations(map[string]string{"cluster.x-k8s.io/paused": ""})
	a, b := h.newEndpoint("a", "paused", "a.example.com", 6443), h.newEndpoint("b", "paused", "b.example.com", 6443)
	h.Create(h.t, paused, a)
	h.waitForSurfaced(a, "False/Pending")
	h.Create(h.t, b)
	h.waitForSurfaced(b, "False/Pending")
	h.update(paused, func(o client.Object) { o.SetAnnotations(nil) })
	h.waitForSurfaced(a, "False/NoPrimary")
	h.waitForSurfaced(b, "False/NoPrimary")
	h.update(b, func(o client.Object) { o.(*clusterv1.ClusterEndpoint).Spec.Primary = true })
	h.waitForEndpoint(paused, "b.example.com:6443")
	h.waitForSurfaced(b, "True/Surfaced")
	h.waitForSurfaced(a, "False/NotPrimary")

	patches := h.testEndpointMisconfiguration()
	maps.Copy(patches, forbidden.testServiceEndpoint())
	maps.Copy(patches, map[string]int{"scenario-1": 1, "legacy": 2, "paused": 1, "again": 0})
	for name := range h.testInfraClusterSync() {
		patches[name] = 1
	}
	maps.Copy(patches, h.testPublishing(stop))
	h.checkEndpointRBAC(patches)
}

// testInfraClusterSync checks that the endpoint is copied to every InfraCluster kind that needs it.
// It returns the names of the Clusters that it created.
func (h *hub) testInfraClusterSync() map[string]bool {
	h.t.Helper()
	names := map[string]bool{}
	for _, push := range rules.InfraRules() {
		if push.Policy != rules.PolicyPropagate || push.Kind == "AWSCluster" { // testEndpointMisconfiguration covers AWSCluster
			continue
		}
		name := strings.ToLower(push.Kind)
		names[name] = true
		h.Create(h.t, h.infraClusterCRD(push.Group, push.Kind))
		spec := map[string]any{}
		for _, s := range push.Settings {
			value := any(s.Required)
			if b, err := strconv.ParseBool(s.Required); err == nil {
				value = b
			}
			kubetest.Must(h.t, unstructured.SetNestedField(spec, value, strings.Split(strings.TrimPrefix(s.Field, "spec."), ".")...))
		}
		infra := newUnstructured(push.Group+"/v1beta1", push.Kind, h.name, name, map[string]any{"spec": spec})
		poll.Eventually(h.t, waitTimeout, push.Kind+" to be created", func(ctx ctx) error { return h.API.Create(ctx, infra) })
		cluster := h.newCluster(name, nil)
		kubetest.Must(h.t, unstructured.SetNestedMap(cluster.Object, map[string]any{"apiGroup": push.Group, "kind": push.Kind, "name": name}, "spec", "infrastructureRef"))
		e := h.newEndpoint(name, name, name+".example.com", 6443)
		h.Create(h.t, cluster, e)
		h.waitForEndpoint(cluster, name+".example.com:6443")
		h.waitForEndpoint(infra, name+".example.com:6443")
		kubetest.Wait(h.t, h.API, e, "InfraCluster synced", func(e *clusterv1.ClusterEndpoint) error {
			return checkCondition(e.Status.Conditions, clusterv1.ConditionInfraClusterSynced+"=True")
		})
	}
	return names
}

// checkEndpointRBAC checks that no write of the manager was denied, that it used every write
// permission in its Cluster API roles, and that it patched each Cluster the expected number of
// times.
func (h *hub) checkEndpointRBAC(patches map[string]int) {
	h.t.Helper()
	all, _, err := h.Writes(0)
	kubetest.Must(h.t, err)
	used, got := map[string]bool{}, map[string]int{}
	for _, w := range all {
		if !strings.HasSuffix(w.User, ":fairlead-manager") {
			continue
		}
		if w.StatusCode == http.StatusForbidden {
			h.t.Errorf("the manager was denied permission to %s %s %s", w.Verb, w.Resource, w.Name)
		}
		used[w.Verb+" "+w.Resource] = true
		if w.Resource == "clusters" && w.StatusCode == http.StatusOK {
			got[w.Name]++
		}
	}
	for name, n := range patches {
		if got[name] != n {
			h.t.Errorf("Cluster %s was written %d times, want %d", name, got[name], n)
		}
	}
	var policyRules []rbacv1.PolicyRule
	for _, name := range []string{"fairlead-manager-cluster-api", "fairlead-cluster-api"} {
		role := &rbacv1.ClusterRole{}
		kubetest.Must(h.t, h.API.Get(h.t.Context(), client.ObjectKey{Name: name}, role))
		policyRules = append(policyRules, role.Rules...)
	}
	for _, rule := range policyRules {
		for _, resource := range rule.Resources {
			for _, verb := range rule.Verbs {
				if what := verb + " " + resource; verb != "get" && verb != "list" && verb != "watch" && !used[what] {
					h.t.Errorf("the manager never used its permission to %s", what)
				}
			}
		}
	}
}
