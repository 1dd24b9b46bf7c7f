package manager_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// infraClusterCRD returns a CRD for a Cluster API infrastructure kind, such as AWSCluster. If
// hack/infraclusters generated none for the kind, the CRD accepts any fields.
func (h *hub) infraClusterCRD(group, kind string) *unstructured.Unstructured {
	h.t.Helper()
	name := fmt.Sprintf("%s_%ss.yaml", group, strings.ToLower(kind))
	b, err := os.ReadFile(filepath.Join("..", "..", "..", "internal", "model", "capi", "endpoint", "testdata", "infraclusters", name))
	if os.IsNotExist(err) {
		return schemalessCRD(group, "v1beta1", kind)
	}
	u := &unstructured.Unstructured{}
	if err == nil {
		err = yaml.Unmarshal(b, &u.Object)
	}
	kubetest.Must(h.t, err)
	return u
}

func schemalessCRD(group, version, kind string) *unstructured.Unstructured {
	plural := strings.ToLower(kind) + "s"
	return newUnstructured("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", plural+"."+group, map[string]any{
		"spec": map[string]any{
			"group": group, "scope": "Namespaced", "names": map[string]any{"kind": kind, "plural": plural},
			"versions": []any{map[string]any{
				"name": version, "served": true, "storage": true,
				"schema": map[string]any{"openAPIV3Schema": map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
			}},
		},
	})
}

// waitForInfraSynced waits until the InfraClusterSynced condition matches want ("Status/Reason")
// and returns its message.
func (h *hub) waitForInfraSynced(e *clusterv1.ClusterEndpoint, want string) (message string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, e, "InfraClusterSynced="+want, func(e *clusterv1.ClusterEndpoint) error {
		for _, c := range e.Status.Conditions {
			if c.Type == clusterv1.ConditionInfraClusterSynced {
				message = c.Message
			}
		}
		return checkCondition(e.Status.Conditions, clusterv1.ConditionInfraClusterSynced+"="+want)
	})
	return message
}

// testEndpointMisconfiguration checks that ClusterEndpoints report configuration errors and recover
// without a manager restart. It returns how often the manager should have patched each Cluster.
func (h *hub) testEndpointMisconfiguration() map[string]int {
	h.t.Helper()
	const group, kind = "infrastructure.cluster.x-k8s.io", "AWSCluster"
	set := func(o *unstructured.Unstructured, value any, fields ...string) {
		h.update(o, func(o client.Object) {
			u := o.(*unstructured.Unstructured).Object
			if value == nil {
				unstructured.RemoveNestedField(u, fields...)
			} else if err := unstructured.SetNestedField(u, value, fields...); err != nil {
				h.t.Error(err)
			}
		})
	}

	// The InfraCluster CRD is not installed.
	endpoints, infras := map[string]*clusterv1.ClusterEndpoint{}, map[string]*unstructured.Unstructured{}
	for name, spec := range map[string]map[string]any{
		"unknown":  {"controlPlaneLoadBalancer": map[string]any{"loadBalancerType": "disabled"}},
		"competes": {"controlPlaneLoadBalancer": map[string]any{}}, // The CRD defaults loadBalancerType to "classic".
		"differs":  {"controlPlaneLoadBalancer": map[string]any{"loadBalancerType": "disabled"}, "controlPlaneEndpoint": map[string]any{"host": "else.example.com", "port": int64(443)}},
	} {
		cluster := h.newCluster(name, nil)
		kubetest.Must(h.t, unstructured.SetNestedMap(cluster.Object, map[string]any{"apiGroup": group, "kind": kind, "name": name}, "spec", "infrastructureRef"))
		endpoints[name] = h.newEndpoint(name, name, name+".example.com", 6443)
		infras[name] = newUnstructured(group+"/v1beta2", kind, h.name, name, map[string]any{"spec": spec})
		h.Create(h.t, cluster, endpoints[name])
		h.waitForEndpoint(cluster, name+".example.com:6443")
	}
	for name, e := range endpoints {
		if message := h.waitForInfraSynced(e, "False/"+clusterv1.ReasonInfraNotFound); !strings.Contains(message, kind+" "+name) {
			h.t.Errorf("message %q does not name the InfraCluster", message)
		}
	}
	h.Create(h.t, h.infraClusterCRD(group, kind))
	for name, o := range infras {
		poll.Eventually(h.t, waitTimeout, kind+" "+name+" to be created", func(ctx ctx) error { return h.API.Create(ctx, o) })
	}

	// The Cluster has a conflicting host and no port. Clearing the host resolves the conflict.
	half := h.newCluster("half", map[string]any{"host": "old.example.com"})
	whole := h.newEndpoint("half", "half", "half.example.com", 6443)
	h.Create(h.t, half, whole)
	if message := h.waitForSurfaced(whole, "False/"+clusterv1.ReasonEndpointIncomplete); !strings.Contains(message, "old.example.com") {
		h.t.Errorf("message %q does not name the Cluster's host", message)
	}
	set(half, nil, "spec", "controlPlaneEndpoint")
	h.waitForSurfaced(whole, "True/"+clusterv1.ReasonSurfaced)
	h.waitForEndpoint(half, "half.example.com:6443")

	h.waitForInfraSynced(endpoints["unknown"], "True/"+clusterv1.ReasonAsExpected)
	if message := h.waitForInfraSynced(endpoints["competes"], "False/"+clusterv1.ReasonInfraManagesEndpoint); !strings.Contains(message, "spec.controlPlaneLoadBalancer.loadBalancerType=disabled") {
		h.t.Errorf("message %q does not name the field to set", message)
	}
	message := h.waitForInfraSynced(endpoints["differs"], "False/"+clusterv1.ReasonInfraEndpointMismatch)
	for _, both := range []string{"differs.example.com:6443", "else.example.com:443"} {
		if !strings.Contains(message, both) {
			h.t.Errorf("message %q does not contain %s", message, both)
		}
	}
	set(infras["competes"], "disabled", "spec", "controlPlaneLoadBalancer", "loadBalancerType")
	set(infras["differs"], nil, "spec", "controlPlaneEndpoint")
	for name, o := range infras {
		h.waitForInfraSynced(endpoints[name], "True/"+clusterv1.ReasonAsExpected)
		h.waitForEndpoint(o, name+".example.com:6443")
	}

	// Each ClusterEndpoint goes through at most five states, with at most one status write for each.
	all, _, err := h.Writes(0)
	kubetest.Must(h.t, err)
	statusWrites := map[string]int{}
	for _, w := range all {
		if w.Resource == "clusterendpoints/status" && strings.HasSuffix(w.User, ":fairlead-manager") {
			statusWrites[w.Name]++
		}
	}
	for _, name := range []string{"half", "unknown", "competes", "differs"} {
		if statusWrites[name] < 2 || statusWrites[name] > 5 {
			h.t.Errorf("the status of ClusterEndpoint %s was written %d times", name, statusWrites[name])
		}
	}
	return map[string]int{"half": 1, "unknown": 1, "competes": 1, "differs": 1}
}
