package gateway_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/test/golden"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// TestGolden creates the objects of each case, one second apart and in the order of the file. The
// GatewayClass "fairlead" already exists. A NodePort Service gets the node port 30000 + port % 1000.
func TestGolden(t *testing.T) {
	golden.Run(t, "gateway-", func(t *testing.T, c golden.Case) {
		run(t, func(f *fixture) {
			var input []client.Object
			for _, decoded := range c.Objects(f.T, golden.Input, f.scheme) {
				o := decoded.(client.Object)
				f.must(f.tenant.Create(f.Context(), o))
				f.advance(time.Second)
				input = append(input, o)
			}

			f.start()
			c.Check(f.T, golden.Hub, golden.YAML(f.T, f.hubDocuments()...))
			c.Check(f.T, golden.Status, golden.YAML(f.T, f.statusDocuments(input)...))

			writes := f.hub.writeCount() + f.tenant.writeCount()
			f.stop()
			f.start()
			if extra := f.hub.writeCount() + f.tenant.writeCount() - writes; extra > 0 {
				f.Errorf("a restart caused %d writes, want none", extra)
			}
		})
	})
}

// hubDocuments returns the hub's objects with only the fields that the agent writes.
func (f *fixture) hubDocuments() (documents []any) {
	lists := []client.ObjectList{
		&clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}, &v1alpha1.RouteCertificateList{}, &v1alpha1.TargetGroupList{},
	}
	for _, list := range lists {
		for _, o := range f.list(f.hub, list) {
			kind, err := f.hub.GroupVersionKindFor(o)
			f.must(err)
			documents = append(documents, map[string]any{
				"apiVersion": kind.GroupVersion().String(),
				"kind":       kind.Kind,
				"metadata":   metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), Labels: o.GetLabels(), Annotations: o.GetAnnotations()},
				"spec":       f.fieldsOf(o)["spec"],
			})
		}
	}
	return documents
}

// statusDocuments returns the status of the Gateway API objects among input, and the events.
func (f *fixture) statusDocuments(input []client.Object) (documents []any) {
	for _, o := range input {
		f.refresh(o)
		kind, err := f.tenant.GroupVersionKindFor(o)
		f.must(err)
		status, hasStatus := f.fieldsOf(o)["status"]
		isGatewayAPI := kind.Group == gwv1.GroupName || kind.Group == policyv1.GroupVersion.Group
		if !isGatewayAPI || !hasStatus {
			continue
		}
		documents = append(documents, map[string]any{
			"object": kind.Kind + " " + strings.TrimPrefix(client.ObjectKeyFromObject(o).String(), "/"),
			"status": abbreviate(status),
		})
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	// A pass visits the routes in no particular order, and an API server stores one event for each name.
	slices.SortFunc(f.events, func(a, b syncer.Event) int { return strings.Compare(a.Name, b.Name) })
	f.events = slices.CompactFunc(f.events, func(a, b syncer.Event) bool { return a.Name == b.Name })
	for _, e := range f.events {
		documents = append(documents, map[string]any{"event": e})
	}
	return documents
}

func (f *fixture) fieldsOf(o client.Object) map[string]any {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	f.must(err)
	return fields
}

// abbreviate replaces each condition in a decoded JSON tree with one line, in place.
func abbreviate(tree any) any {
	switch node := tree.(type) {
	case []any:
		for i := range node {
			node[i] = abbreviate(node[i])
		}
	case map[string]any:
		if node["lastTransitionTime"] != nil {
			line := fmt.Sprintf("%s=%s (%s) %s", node["type"], node["status"], node["reason"], node["message"])
			if node["observedGeneration"] != int64(1) {
				line += fmt.Sprintf(" [observedGeneration %v]", node["observedGeneration"])
			}
			return strings.TrimSpace(line)
		}
		for key := range node {
			node[key] = abbreviate(node[key])
		}
	}
	return tree
}
