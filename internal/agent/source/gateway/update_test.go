package gateway_test

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

// collectionTime exceeds the time for which the source keeps an unused object.
const collectionTime = 2 * time.Minute

// template describes random objects. In key and fields, <a|b> stands for either a or b.
type template struct {
	kind        client.Object
	key, fields string
}

var alternatives = regexp.MustCompile(`<[^>]*>`)

func chooseAlternatives(random *rand.Rand, text string) string {
	return alternatives.ReplaceAllStringFunc(text, func(match string) string {
		options := strings.Split(strings.Trim(match, "<>"), "|")
		return options[random.IntN(len(options))]
	})
}

func secretValue(text string) string {
	return base64.StdEncoding.EncodeToString([]byte(golden.Expand(text)))
}

// certificateFields returns a valid Secret, whose contents differ for each revision.
func certificateFields(revision int) string {
	certificate := "$(certificate)" + strings.Repeat("\n", revision)
	return `data: {tls.crt: "` + secretValue(certificate) + `", tls.key: "` + secretValue("$(privateKey)") + `"}`
}

const httpsListener = `{name: https, protocol: HTTPS, port: 443, tls: {certificateRefs: [{name: tls}]}}`

// rebuildingTemplates returns the objects whose changes build a new model.
func rebuildingTemplates() []template {
	return []template{
		{&gwv1.Gateway{}, "shop/<edge|edge|inner>", `spec: {gatewayClassName: fairlead, listeners: [` + httpsListener + `,
  {name: http, protocol: HTTP, port: <80|8080>, allowedRoutes: {namespaces: {from: <All|All|Same>}}},
  {name: tcp, protocol: TCP, port: 5432}]}`},
		{&gwv1.ReferenceGrant{}, "shop/bank", `spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: bank}],
  to: [{group: "", kind: Service, name: <web|api>}]}`},
		{&gwv1.BackendTLSPolicy{}, "shop/<a|b>", `spec: {targetRefs: [{group: "", kind: Service, name: <web|api>}],
  validation: {hostname: example.com, caCertificateRefs: [{group: "", kind: ConfigMap, name: <ca|ca|missing>}]}}`},
		{&policyv1.RoutePolicy{}, "shop/<a|b>", `spec: {basicAuth: {secretName: users, realm: shop},
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: <a|b><||, sectionName: main>}]}`},
		{&policyv1.RoutePolicy{}, "shop/edge", `spec: {targetRefs: [{group: gateway.networking.k8s.io, ` + onGateway + `}],
  maxBodyBytes: <1000|2000>}`},
	}
}

// updatingTemplates returns the objects whose changes usually update the model.
func updatingTemplates() []template {
	const parents = `parentRefs: [{namespace: shop, name: <edge|edge|edge|missing><||, sectionName: http>}<|, {name: inner}>]`
	const backends = `backendRefs: [{namespace: shop, name: <web|api>, port: <80|80|80|81>}]`
	const httpSpec = `spec: {` + parents + `, hostnames: [<a|b>.example.com],
  rules: [{name: <main|other>, ` + backends + `<|||, sessionPersistence: {}>}]}`
	return []template{
		{&gwv1.HTTPRoute{}, "shop/<a|b>", httpSpec},
		{&gwv1.HTTPRoute{}, "<shop|bank>/<a|c>", httpSpec},
		{&gwv1.GRPCRoute{}, "shop/a", httpSpec},
		{&gwv1.TCPRoute{}, "shop/<a|b>", `spec: {` + parents + `, rules: [{` + backends + `}]}`},
		{&v1.Service{}, "shop/<web|api>", `{metadata: {annotations: {fairlead.dev/target-type: <Pod|NodePort>}},
  spec: {ipFamilies: [IPv4], selector: {app: <a|b>}, ports: [{protocol: TCP, port: <80|80|80|81>, nodePort: <0|0|31000>}]}}`},
		{&discoveryv1.EndpointSlice{}, "shop/web", sliceFields("web", "<5|6>", "<true|true|false>")},
		{&discoveryv1.EndpointSlice{}, "shop/api", sliceFields("api", "<7|8>", "<true|true|false>")},
		{&v1.Secret{}, "shop/tls", "<" + certificateFields(0) + "|" + certificateFields(1) + ">"},
		{&v1.Secret{}, "shop/users", `data: {auth: "<` + secretValue("a:{PLAIN}a") + "|" + secretValue("b:{PLAIN}b") + `>"}`},
	}
}

func sliceFields(service, lastOctet, ready string) string {
	return fmt.Sprintf(`{metadata: {labels: {kubernetes.io/service-name: %s}}, addressType: IPv4,
  ports: [{port: 8080, protocol: TCP}], endpoints: [{addresses: [10.244.0.%s], conditions: {ready: %s}}]}`, service, lastOctet, ready)
}

// changeRandomly creates, changes or deletes an object. It does not always let the source settle.
func (f *fixture) changeRandomly(random *rand.Rand, from template) {
	namespace, name, _ := strings.Cut(chooseAlternatives(random, from.key), "/")
	key := client.ObjectKey{Namespace: namespace, Name: name}
	fields := chooseAlternatives(random, from.fields)
	o := from.kind.DeepCopyObject().(client.Object)
	err := f.tenant.Get(f.Context(), key, o)
	f.must(client.IgnoreNotFound(err))

	switch {
	case apierrors.IsNotFound(err):
		f.Logf("creating %T %s: %.300s", o, key, fields)
		f.createNow(o, key, fields)
	case random.IntN(5) == 0:
		f.Logf("deleting %T %s", o, key)
		f.must(f.tenant.Delete(f.Context(), o))
	default:
		f.Logf("patching %T %s: %.300s", o, key, fields)
		f.patchNow(o, fields)
	}
	f.advance(time.Duration(random.IntN(4)) * time.Second)
}

// createNow is like create, but lets no time pass.
func (f *fixture) createNow(o client.Object, key client.ObjectKey, fields string) {
	f.Helper()
	f.must(yaml.UnmarshalStrict([]byte(fields), o))
	o.SetNamespace(key.Namespace)
	o.SetName(key.Name)
	f.must(f.tenant.Create(f.Context(), o))
}

// expectRestartChangesNothing compares the state of both clusters with what a new source computes.
func (f *fixture) expectRestartChangesNothing() {
	f.Helper()
	state := func() []any {
		f.advance(collectionTime)
		documents := f.hubDocuments()
		for _, service := range f.list(f.tenant, &v1.ServiceList{}) {
			documents = append(documents, service)
		}
		return documents
	}
	updated := state()
	writes := f.hub.writeCount() + f.tenant.writeCount()

	f.stop()
	f.start()
	if rebuilt := state(); !reflect.DeepEqual(updated, rebuilt) {
		f.Fatalf("got\n%s\nwant the state after a restart:\n%s", golden.YAML(f.T, updated...), golden.YAML(f.T, rebuilt...))
	}
	if extra := f.hub.writeCount() + f.tenant.writeCount() - writes; extra > 0 {
		f.Fatalf("a restart caused %d writes, want none", extra)
	}
}

func TestUpdatedModelEqualsNewModel(t *testing.T) {
	run(t, func(f *fixture) {
		random := rand.New(rand.NewPCG(1, 2))
		rebuilding := rebuildingTemplates()
		updating := updatingTemplates()
		f.start()
		f.create(&v1.ConfigMap{Data: map[string]string{"ca.crt": golden.Expand("$(ca)")}}, "ca", `{}`)
		f.create(&gwv1.Gateway{}, "edge", gatewaySpec)

		for round := range 60 {
			// This comes first, because a new model would hide the mistakes of earlier updates.
			f.changeRandomly(random, rebuilding[round%len(rebuilding)])
			for range random.IntN(10) {
				f.changeRandomly(random, updating[random.IntN(len(updating))])
			}
			f.expectRestartChangesNothing()
		}
	})
}

func TestRouteReportsChangedStatusOfItsListener(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		for _, step := range []struct {
			status metav1.ConditionStatus
			want   string
		}{{metav1.ConditionFalse, "False/Invalid"}, {metav1.ConditionTrue, "True/Programmed"}} {
			l := s.loadBalancer()
			l.Status.Conditions[0].Status = step.status
			s.must(s.hub.Status().Update(s.Context(), l))
			s.advance(settleTime)
			s.expectRoute(feedback.ConditionProgrammed, step.want)
		}
	})
}

// Allocations stand for work, because reading, translating or comparing a route needs some.
func TestWorkPerChangeDoesNotGrowWithRoutes(t *testing.T) {
	const few, many = 5, 300
	amongFew := allocationsPerChange(t, few)
	amongMany := allocationsPerChange(t, many)
	for change, base := range amongFew {
		if got := amongMany[change]; got > base*3/2 {
			t.Errorf("%s: got %d allocations among %d routes, want about the %d among %d", change, got, many, base, few)
		}
	}
}

// allocationsPerChange measures changes among routes that share their Gateway, Service and policy.
func allocationsPerChange(t *testing.T, routes int) map[string]uint64 {
	const routeSpec = `spec: {parentRefs: [{name: edge}], rules: [{` + webBackend + `}]}`
	counts := map[string]uint64{}
	// The lowest count excludes periodic work, and caches that fill on first use.
	measure := func(name string, change func()) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		change()
		runtime.ReadMemStats(&after)
		if count := after.Mallocs - before.Mallocs; counts[name] == 0 || count < counts[name] {
			counts[name] = count
		}
	}

	run(t, func(f *fixture) {
		s := newShop(f)
		secret := &v1.Secret{}
		slice := &discoveryv1.EndpointSlice{}
		s.create(secret, "tls", certificateFields(0))
		s.create(slice, "web", sliceFields("web", "9", "true"))
		s.patch(s.service, `{metadata: {annotations: {fairlead.dev/target-type: Pod}}, spec: {ipFamilies: [IPv4]}}`)
		s.patch(s.gateway, `spec: {listeners: [`+httpsListener+`]}`)
		s.createPolicy("office", onGateway, officeOnly)
		for i := range routes {
			s.createNow(&gwv1.HTTPRoute{}, client.ObjectKey{Namespace: "shop", Name: fmt.Sprint("route-", i)}, routeSpec)
		}
		s.advance(collectionTime)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")

		for round := 1; round <= 3; round++ {
			route := &gwv1.HTTPRoute{}
			measure("create a route", func() { s.create(route, "extra", routeSpec) })
			measure("change a route", func() { s.patch(route, newHostname) })
			measure("delete a route", func() { s.remove(route) })
			measure("change the Service", func() { s.patch(s.service, fmt.Sprintf(`spec: {selector: {version: v%d}}`, round)) })
			measure("replace a Pod", func() { s.patch(slice, sliceFields("web", fmt.Sprint(round), "true")) })
			measure("renew the certificate", func() { s.patch(secret, certificateFields(round)) })
		}
	})
	return counts
}
