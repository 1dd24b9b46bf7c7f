package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// newerAPI lists manifests with all their fields, which the fake client would drop. It puts them on a second page.
type newerAPI struct {
	client.Client
	manifests []string
}

func (a newerAPI) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	page, ok := list.(*unstructured.UnstructuredList)
	if !ok {
		return a.Client.List(ctx, list, options...)
	}
	if new(client.ListOptions).ApplyOptions(options).Continue == "" {
		page.SetContinue("second")
		return nil
	}

	for _, manifest := range a.manifests {
		var o unstructured.Unstructured
		if err := yaml.Unmarshal([]byte(manifest), &o); err != nil {
			return err
		}
		if o.GetKind()+"List" == page.GetKind() {
			page.Items = append(page.Items, o)
		}
	}
	return nil
}

func ingressOptions() JoinOptions {
	o := prodOptions()
	o.Ingress = true
	return o
}

func TestJoinRefusesToDropNewerFields(t *testing.T) {
	for _, c := range []struct{ manifest, want string }{
		{
			manifest: `{kind: RoutePolicy, metadata: {namespace: shop, name: admin}, spec: {newer: true}}`,
			want:     `RoutePolicy shop/admin has the unknown field "spec.newer"`,
		},
		{
			manifest: `{kind: RoutePolicy, metadata: {name: wider}, spec: {maxBodyBytes: 1Mi, targetRefs: [{newer: true}]}}`,
			want:     `RoutePolicy wider has the unknown field "spec.targetRefs[0].newer"`,
		},
		{
			manifest: `{kind: IngressClassParameters, metadata: {name: public}, spec: {block: {newer: true}}}`,
			want:     `IngressClassParameters public has the unknown field "spec.block.newer"`,
		},
	} {
		withFixture(t, func(f *fixture) {
			f.cluster.Client = newerAPI{Client: f.cluster.Client, manifests: []string{c.manifest}}
			_, err := f.hub.Join(f.ctx, f.cluster, ingressOptions())
			f.expectRefusal(err, c.want)
		})
	}
}

func TestJoinNeedsToReadExistingPolicies(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.clusterAPI.listErrors = map[string]error{"RoutePolicyList": errors.New("timeout")}
		_, err := f.hub.Join(f.ctx, f.cluster, ingressOptions())
		f.expectRefusal(err, "timeout")

		f.clusterAPI.listErrors["RoutePolicyList"] = &meta.NoKindMatchError{}
		f.join(ingressOptions())
	})
}

func TestFieldChecksAcceptCurrentSpecs(t *testing.T) {
	withFixture(t, func(f *fixture) {
		manifests := []string{
			`{kind: Tenant, metadata: {name: prod, newer: true}, status: {newer: true}}`,
			`{kind: Route, metadata: {namespace: prod, name: shop}, spec: {newer: true}}`,
		}
		const complete = "../../test/integration/schema/testdata/full"
		files, err := os.ReadDir(complete)
		f.must(err)
		for _, file := range files {
			content, err := os.ReadFile(filepath.Join(complete, file.Name()))
			f.must(err)
			manifests = append(manifests, strings.Split(string(content), "\n---\n")...)
		}

		f.hub.Client = newerAPI{Client: f.hub.Client, manifests: manifests}
		f.must(f.hub.CheckHubFields(f.ctx))
		f.must(f.hub.CheckAgentFields(f.ctx))
	})
}

func TestFieldCheckQuotesLittleOfHugeObject(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var fields []string
		for i := range 100 {
			fields = append(fields, fmt.Sprintf("f%d: true", i))
		}
		name := strings.Repeat("a", 100_000)
		manifest := fmt.Sprintf("{kind: RoutePolicy, metadata: {name: %s}, spec: {%s}}", name, strings.Join(fields, ", "))
		f.cluster.Client = newerAPI{Client: f.cluster.Client, manifests: []string{manifest}}

		err := f.cluster.CheckAgentFields(f.ctx)
		if !errors.Is(err, ErrUnknownFields) || len(err.Error()) > 10_000 {
			t.Errorf("got %.200v, want a short ErrUnknownFields", err)
		}
	})
}

func TestCRDUpdateDoesNotPruneLoadBalancers(t *testing.T) {
	withFixture(t, func(f *fixture) {
		const manifest = `{kind: LoadBalancer, metadata: {namespace: prod, name: shop}, spec: {newer: true}}`
		f.hub.Client = newerAPI{Client: f.hub.Client, manifests: []string{manifest}}
		definitions, err := hubCRDs("LoadBalancer")
		f.must(err)
		installed := definitions[0]
		f.must(f.hub.Create(f.ctx, installed))
		f.must(f.hub.CheckCRDUpdate(f.ctx)) // Nothing is listed while the schema stays the same.

		versions, _, _ := unstructured.NestedFieldNoCopy(installed.Object, "spec", "versions")
		for _, version := range versions.([]any) {
			path := strings.Fields("schema openAPIV3Schema properties spec properties newer type")
			f.must(unstructured.SetNestedField(version.(map[string]any), "boolean", path...))
		}
		f.must(f.hub.Update(f.ctx, installed))

		if err := f.hub.CheckCRDUpdate(f.ctx); !errors.Is(err, ErrUnknownFields) {
			t.Errorf("got %v, want ErrUnknownFields", err)
		}

		const withDefault = `{kind: LoadBalancer, spec: {newer: true},
			metadata: {namespace: prod, name: shop, annotations: {fairlead.dev/ignorable-fields: '{"spec.newer": {"value": "true"}}'}}}`
		f.hub.Client = newerAPI{Client: f.hub.Client.(newerAPI).Client, manifests: []string{withDefault}}
		f.must(f.hub.CheckCRDUpdate(f.ctx))
	})
}
