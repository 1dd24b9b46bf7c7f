//go:build e2e || long

package soak

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// quietTime exceeds the longest time for which a controller withholds a status, and the renewal interval
	// of a proxy's Lease, which a new manager waits for.
	quietTime = 15 * time.Second
	editGap   = 500 * time.Millisecond
)

// setting is a part of an administrator's object, and the values that it can have as JSON merge patches.
type setting struct {
	kind, name string
	patches    []string
}

// settings returns inputs that belong to other objects than the ones whose status they affect.
func settings() []setting {
	const ipv4, ipv6, single = `"10.7.0.1-10.7.0.9"`, `"fd07::1-fd07::9"`, `"10.7.0.1-10.7.0.1"`
	spec := func(field string, values ...string) (patches []string) {
		for _, value := range values {
			patches = append(patches, fmt.Sprintf(`{"spec": {%q: %s}}`, field, value))
		}
		return patches
	}

	return []setting{
		{"AddressPool", "spare", spec("ranges", "["+single+"]", "["+ipv4+"]", "["+ipv4+", "+ipv6+"]")},
		{"AddressPool", "spare", spec("requestable", "true", "false")},
		{"AddressPool", "spare", spec("allowedConsumers", `{"namespaceSelector": {"matchLabels": {"a": "b"}}}`, `{"namespaceSelector": {"matchLabels": null}}`)},
		{"LoadBalancerClass", "spare", spec("addressPools", `["missing"]`, `["spare"]`, `["spare", "manual"]`)},
		{"LoadBalancerClass", "spare", spec("ingress", `{"domain": "spare.test"}`, "null")},
		{"Tenant", neighbor, spec("hostnames", `["spare.example.com"]`, "null")},
		{"Tenant", neighbor, spec("domain", `"blog.example.com"`, "null")},
		{"Tenant", neighbor, spec("quota", `{"loadBalancers": 3}`, "null")},
	}
}

// edit is a JSON merge patch for an administrator's object.
type edit struct{ kind, name, patch string }

// randomEdits changes each setting twice, in a random order.
func randomEdits(seed uint64) (edits []edit) {
	random := rand.New(rand.NewPCG(seed, 1))
	all := settings()
	for _, i := range random.Perm(2 * len(all)) {
		s := all[i%len(all)]
		edits = append(edits, edit{kind: s.kind, name: s.name, patch: s.patches[random.IntN(len(s.patches))]})
	}
	return edits
}

// checkRestart applies the edits, and checks that a new manager and new agents write the same results as the
// ones that saw them. It stops the traffic, which the edits may break.
func (w *world) checkRestart(edits ...edit) {
	ctx := w.t.Context()
	w.stopRequesters()
	w.must(w.Apply(ctx, `
{kind: AddressPool, metadata: {name: spare}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: [10.7.0.1-10.7.0.9]}}
{kind: LoadBalancerClass, metadata: {name: spare}, spec: {addressPools: [spare], proxy: {pool: edge, announce: None}}}
`+lan.LoadBalancer("spare", "className: spare, ipFamilyPolicy: PreferDualStack")))
	// The Pods may lack one IP family. Probes would report that later than quietTime, with or without a restart.
	const class = `fairlead.dev/class: spare, fairlead.dev/probes: "false"`
	w.must(w.sites[1].Apply(ctx, lan.Ingress("spare", "/", class)+
		lan.Service("prefers", lan.HTTPPort, class, "ipFamilyPolicy: PreferDualStack")+
		lan.Service("requires", lan.HTTPPort, class, "ipFamilyPolicy: RequireDualStack")+
		lan.Service("requests", lan.HTTPPort, class, "loadBalancerIP: 10.7.0.8")))

	for _, e := range edits {
		time.Sleep(editGap)
		w.note("EDIT: %s %s: %s", e.kind, e.name, e.patch)

		object := &unstructured.Unstructured{}
		object.SetAPIVersion("fairlead.dev/v1alpha1")
		object.SetKind(e.kind)
		object.SetName(e.name)
		w.must(w.API.Patch(ctx, object, client.RawPatch(types.MergePatchType, []byte(e.patch))))
	}

	before := w.settledResults(ctx)
	w.note("restart the manager and the agents")
	w.must(w.Manager.Restart(ctx))
	for _, site := range w.sites {
		w.must(site.Agent.Restart(ctx))
	}
	after := w.settledResults(ctx)

	for _, object := range sets.List(sets.KeySet(before).Union(sets.KeySet(after))) {
		if before[object] != after[object] {
			w.violate(Idempotent, object, fmt.Sprintf("\nbefore: %s\nafter:  %s", before[object], after[object]))
		}
	}
}

// settledResults returns the results once they have not changed for quietTime.
func (w *world) settledResults(ctx context.Context) map[string]string {
	last, changed := w.results(ctx), time.Now()
	for deadline := changed.Add(recoveryTime); time.Since(changed) < quietTime; {
		if time.Now().After(deadline) {
			w.t.Fatal("the objects keep changing")
		}
		time.Sleep(time.Second)
		if now := w.results(ctx); !maps.Equal(now, last) {
			last, changed = now, time.Now()
		}
	}
	return last
}

// results returns what the manager and the agents have written, as JSON for each object.
func (w *world) results(ctx context.Context) map[string]string {
	results := map[string]string{}
	read := func(cluster string, api client.Client, apiVersion string, kinds ...string) {
		for _, kind := range kinds {
			list := &unstructured.UnstructuredList{}
			list.SetGroupVersionKind(schema.FromAPIVersionAndKind(apiVersion, kind+"List"))
			w.must(api.List(ctx, list))
			for _, o := range list.Items {
				content, err := json.Marshal([]any{o.GetLabels(), o.GetAnnotations(), o.GetFinalizers(), o.Object["spec"], o.Object["status"]})
				w.must(err)
				results[fmt.Sprintf("%s %s/%s in %s", kind, o.GetNamespace(), o.GetName(), cluster)] = string(content)
			}
		}
	}

	read("the hub", w.API, "cluster.x-k8s.io/v1beta1", "LoadBalancer")
	read("the hub", w.API, "fairlead.dev/v1alpha1", "Address", "AddressPool", "LoadBalancerClass", "Route", "RouteCertificate", "TargetGroup", "Tenant")
	for _, site := range w.sites {
		read(site.Name, site.API, "v1", "Service")
		read(site.Name, site.API, "networking.k8s.io/v1", "Ingress")
	}
	read(tenant, w.site.API, "gateway.networking.k8s.io/v1", "Gateway", "HTTPRoute")
	return results
}
