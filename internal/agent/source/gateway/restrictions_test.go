package gateway_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/test/framework/seeds"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

const (
	shopHost       = "shop.example.com"
	guestNamespace = "blog"
)

// TestRestrictionsNeverOpen edits a Gateway and its random routes and policies, while some writes fail at first. After
// each write to the hub, it evaluates requests as the proxies do.
func TestRestrictionsNeverOpen(t *testing.T) {
	t.Parallel()
	seeds.Run(t, 20, func(t *testing.T, seed uint64) {
		run(t, func(f *fixture) {
			w := newWorld(f, seed)
			for range 6 {
				w.failSomeWrites()
				w.history.check(w.randomEdit)
			}
		})
	})
}

// newAdminShop adds the HTTPRoute "admin" to the open one of a shop. It restricts /admin, and is returned too.
func newAdminShop(f *fixture) (*shop, *gwv1.HTTPRoute) {
	s := newShop(f)
	admin := &gwv1.HTTPRoute{}
	s.create(&policyv1.RoutePolicy{}, "admin", policySpec("HTTPRoute", "admin", "10.0.0.0/8"))
	s.create(admin, "admin", "spec: {parentRefs: [{name: edge}], rules: ["+ruleSpec("PathPrefix", "/admin", "shop")+"]}")
	return s, admin
}

func TestRestrictionStaysClosedWhileListenersChange(t *testing.T) {
	t.Parallel()
	for name, listeners := range map[string]string{
		"other hostname": `[{name: http, protocol: HTTP, port: 80, hostname: "*.example.com"}]`,
		"more specific":  `[{name: http, protocol: HTTP, port: 80}, {name: shop, protocol: HTTP, port: 80, hostname: shop.example.com}]`,
	} {
		for _, slow := range []string{"Gateway/shop/edge", "HTTPRoute/shop/shop", "HTTPRoute/shop/admin"} {
			t.Run(name+"/"+slow, func(t *testing.T) {
				run(t, func(f *fixture) {
					s, _ := newAdminShop(f)
					h := newHistory(f)
					for _, patch := range []string{"spec: {listeners: " + listeners + "}", gatewaySpec} {
						s.hub.setFaults(failAtFirst(errUnreachable, map[string]int{slow: 2}))
						h.check(func() { s.patch(s.gateway, patch) })
						h.expect(request{shopHost, "/"}, accessOpen)
						h.expect(request{shopHost, "/admin/users"}, accessRestricted)
					}
				})
			})
		}
	}
}

func TestUnwritableRestrictionDelaysOnlyOverlappingRoutes(t *testing.T) {
	t.Parallel()
	run(t, func(f *fixture) {
		s, _ := newAdminShop(f)
		s.create(&gwv1.HTTPRoute{}, "app", "spec: {parentRefs: [{name: edge}], rules: ["+ruleSpec("PathPrefix", "/app", "shop")+"]}")
		h := newHistory(f)

		s.hub.setFaults(faults{write: func(o client.Object) error {
			if o.GetAnnotations()[v1alpha1.AnnotationOrigin] == "HTTPRoute/shop/admin" {
				return errForbidden
			}
			return nil
		}})
		s.patch(s.gateway, `spec: {listeners: [{name: http, protocol: HTTP, port: 80, hostname: "*.example.com"}]}`)
		s.advance(10 * time.Minute)
		h.expect(request{shopHost, "/app"}, accessOpen)
		h.expect(request{shopHost, "/admin/users"}, accessNotFound)
		s.expectRoute("fairlead.dev/Programmed", "False/Invalid", "another route")

		s.hub.setFaults(faults{})
		s.advance(10 * time.Minute)
		h.expect(request{shopHost, "/"}, accessOpen)
		h.expect(request{shopHost, "/admin/users"}, accessRestricted)
	})
}

// failAtFirst returns faults that fail the given number of writes for the Routes of each origin.
func failAtFirst(err error, failures map[string]int) faults {
	return faults{write: func(o client.Object) error {
		origin := o.GetAnnotations()[v1alpha1.AnnotationOrigin]
		if _, isRoute := o.(*v1alpha1.Route); !isRoute || failures[origin] == 0 {
			return nil
		}
		failures[origin]--
		return err
	}}
}

func policySpec(kind, name, allowed string) string {
	return fmt.Sprintf("spec: {targetRefs: [{group: gateway.networking.k8s.io, kind: %s, name: %s}], allowedSourceRanges: [%s]}", kind, name, allowed)
}

func ruleSpec(pathType, path, backendNamespace string) string {
	return fmt.Sprintf("{matches: [{path: {type: %s, value: %q}}], backendRefs: [{name: web, namespace: %s, port: 80}]}", pathType, path, backendNamespace)
}

// world holds the objects that TestRestrictionsNeverOpen edits.
type world struct {
	*shop
	history *history
	random  *rand.Rand
	routes  []*gwv1.HTTPRoute
	// policies has a RoutePolicy with the name of each route. They need not exist.
	policies    []*policyv1.RoutePolicy
	grant       *gwv1.ReferenceGrant
	listenerSet *gwv1.ListenerSet
}

func newWorld(f *fixture, seed uint64) *world {
	w := &world{shop: newShop(f), random: rand.New(rand.NewPCG(seed, 0))}
	w.history = newHistory(f)
	w.grant = &gwv1.ReferenceGrant{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "guests"}}
	w.listenerSet = &gwv1.ListenerSet{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "extra"}}
	for _, name := range []string{"shop", guestNamespace} {
		f.must(f.tenant.Create(f.Context(), &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}))
	}

	w.editGateway()
	w.editGrant()
	w.editListenerSet()
	for i := range 3 + w.random.IntN(3) {
		name := metav1.ObjectMeta{Namespace: oneOf(w, "shop", "shop", guestNamespace), Name: fmt.Sprint("route-", i)}
		w.routes = append(w.routes, &gwv1.HTTPRoute{ObjectMeta: name})
		w.policies = append(w.policies, &policyv1.RoutePolicy{ObjectMeta: name})
		w.editRoute(w.routes[i])
		if w.oneIn(2) {
			w.put(w.policies[i], policySpec("HTTPRoute", name.Name, "10.0.0.0/8"))
		}
	}
	w.advance(settleTime)
	return w
}

func oneOf[T any](w *world, values ...T) T { return values[w.random.IntN(len(values))] }

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

// put creates or replaces the object with the name of o. It deletes the object if fields is empty.
func (w *world) put(o client.Object, fields string) {
	w.Logf("%T %s: %s", o, client.ObjectKeyFromObject(o), fields)
	current := o.DeepCopyObject().(client.Object)
	exists := w.tenant.Get(w.Context(), client.ObjectKeyFromObject(o), current) == nil

	switch {
	case exists && fields == "":
		w.must(w.tenant.Delete(w.Context(), current))
	case exists:
		w.patchNow(current, fields)
	case fields != "":
		w.must(yaml.UnmarshalStrict([]byte(fields), current))
		w.must(w.tenant.Create(w.Context(), current))
	}
	w.advance(0)
}

// failSomeWrites also varies the order of the writes that succeed.
func (w *world) failSomeWrites() {
	failures := map[string]int{}
	for _, origin := range []string{"Gateway/shop/edge", "ListenerSet/shop/extra", "HTTPRoute/shop/shop"} {
		failures[origin] = oneOf(w, 0, 0, 1, 3)
	}
	for _, route := range w.routes {
		failures["HTTPRoute/"+client.ObjectKeyFromObject(route).String()] = oneOf(w, 0, 0, 1, 3)
	}
	w.hub.setFaults(failAtFirst(oneOf[error](w, errUnreachable, errInvalid, errForbidden), failures))
}

func (w *world) randomEdit() {
	switch w.random.IntN(8) {
	case 0:
		w.editRoute(oneOf(w, w.routes...))
	case 1:
		w.put(oneOf(w, w.routes...), "")
	case 2:
		w.editPolicy(oneOf(w, w.policies...))
	case 3:
		w.editGrant()
	case 4:
		w.editListenerSet()
	default:
		w.editGateway()
	}
}

func (w *world) randomListeners() string {
	hostnames := []string{"null", `"*.com"`, `"*.example.com"`, shopHost}
	var listeners []string
	for i, choice := range w.random.Perm(len(hostnames))[:1+w.random.IntN(3)] {
		listeners = append(listeners, fmt.Sprintf("{name: l%d, protocol: HTTP, port: 80, hostname: %s, allowedRoutes: {namespaces: {from: %s}}}",
			i, hostnames[choice], oneOf(w, "All", "All", "Same")))
	}
	return "[" + strings.Join(listeners, ", ") + "]"
}

func (w *world) editGateway() {
	w.put(w.gateway, fmt.Sprintf("spec: {allowedListeners: {namespaces: {from: %s}}, listeners: %s}", oneOf(w, "Same", "None"), w.randomListeners()))
}

func (w *world) editListenerSet() {
	w.put(w.listenerSet, oneOf(w, "", "spec: {parentRef: {name: edge}, listeners: "+w.randomListeners()+"}"))
}

func (w *world) editGrant() {
	const spec = `spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: blog}], to: [{group: "", kind: Service}]}`
	w.put(w.grant, oneOf(w, "", spec, spec))
}

func (w *world) editPolicy(policy *policyv1.RoutePolicy) {
	allowed := oneOf(w, "10.0.0.0/8", "10.0.0.0/8", "nonsense")
	w.put(policy, oneOf(w, "", policySpec("Gateway", "edge", allowed), policySpec("HTTPRoute", oneOf(w, w.routes...).Name, allowed)))
}

func (w *world) editRoute(route *gwv1.HTTPRoute) {
	var rules []string
	for range 1 + w.random.IntN(2) {
		pathType, path := oneOf(w, "PathPrefix", "PathPrefix", "Exact"), oneOf(w, "/", "/app", "/admin", "/admin/users")
		if w.oneIn(10) {
			pathType, path = "RegularExpression", oneOf(w, "/admin/.*", "/(invalid")
		}
		rules = append(rules, ruleSpec(pathType, path, oneOf(w, "shop", "shop", "shop", "shop", "missing")))
	}

	parents := "{name: edge, namespace: shop" + oneOf(w, "", "", ", sectionName: l0", ", sectionName: l1") + "}"
	if w.oneIn(2) {
		parents += ", {kind: ListenerSet, name: extra, namespace: shop}"
	}
	hostnames := oneOf(w, "", "", shopHost, `"*.example.com"`, shopHost+", www.example.com")
	w.put(route, fmt.Sprintf("spec: {parentRefs: [%s], hostnames: [%s], rules: [%s]}", parents, hostnames, strings.Join(rules, ", ")))
}

// hubRoutes holds the Routes in the hub by name.
type hubRoutes map[string]*v1alpha1.Route

// history records the state of the hub after each write of a Route.
type history struct {
	*fixture
	mu     sync.Mutex
	states []hubRoutes
}

// newHistory starts to record. The source must be idle.
func newHistory(f *fixture) *history {
	initial := hubRoutes{}
	for _, o := range f.list(f.hub, &v1alpha1.RouteList{}) {
		initial[o.GetName()] = o.(*v1alpha1.Route)
	}
	h := &history{fixture: f, states: []hubRoutes{initial}}

	store := func(o any) {
		h.record(func(routes hubRoutes) { routes[o.(client.Object).GetName()] = o.(*v1alpha1.Route) })
	}
	informer, err := f.hub.informers.FakeInformerFor(f.Context(), &v1alpha1.Route{})
	f.must(err)
	_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
		AddFunc:    store,
		UpdateFunc: func(_, o any) { store(o) },
		DeleteFunc: func(o any) { h.record(func(routes hubRoutes) { delete(routes, o.(client.Object).GetName()) }) },
	})
	f.must(err)
	return h
}

func (h *history) record(write func(hubRoutes)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := maps.Clone(h.states[len(h.states)-1])
	write(next)
	h.states = append(h.states, next)
}

func (h *history) snapshot() []hubRoutes {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.states)
}

// check applies an edit, and compares the states before, during and after it.
func (h *history) check(edit func()) {
	start := len(h.snapshot()) - 1
	edit()
	h.advance(10 * time.Minute)
	states := h.snapshot()[start:]

	before, after := states[0].serve(), states[len(states)-1].serve()
	for i, state := range states {
		for r, got := range state.serve() {
			if got == accessOpen && before[r] == accessRestricted && after[r] == accessRestricted {
				h.Fatalf("%v is restricted before and after the edit, but open after write %d of %d", r, i, len(states)-1)
			}
		}
	}

	// A Route that still waits, or has kept an interim version, has not reached the state that the edit asks for.
	complete, err := h.source.Resync(h.Context(), nil)
	h.advance(0)
	if !complete || err != nil || len(h.snapshot()) != start+len(states) {
		h.Fatalf("the hub lacks some writes of the edit (error: %v)", err)
	}
	h.expectNoWaitingRoute()
}

func (h *history) expectNoWaitingRoute() {
	for _, o := range h.list(h.tenant, &gwv1.HTTPRouteList{}) {
		for _, parent := range o.(*gwv1.HTTPRoute).Status.Parents {
			if slices.ContainsFunc(parent.Conditions, func(c metav1.Condition) bool { return c.Reason == "Pending" }) {
				h.Fatalf("HTTPRoute %s is still pending: %+v", o.GetName(), parent.Conditions)
			}
		}
	}
}

func (h *history) expect(r request, want access) {
	h.Helper()
	states := h.snapshot()
	if got := states[len(states)-1].serve()[r]; got != want {
		h.Fatalf("%v is %s, want %s", r, got, want)
	}
}

type request struct{ host, path string }

// access is what the proxies do with a request.
type access string

const (
	accessNotFound   access = "not found"
	accessOpen       access = "open"
	accessRestricted access = "restricted"
)

// serve merges and evaluates the Routes as a proxy does.
func (routes hubRoutes) serve() map[request]access {
	class := &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: golden.Class},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}},
	}
	var attached []lb.Attachment
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		if model, _ := translate.Route(routes[name], class, nil, nil); model != nil {
			attached = append(attached, lb.Attachment{Tenant: golden.Tenant, Route: model})
		}
	}
	hosts := lb.MergeHosts(attached, lb.HTTPPort{Number: 80, HasCertificate: func(lb.CertificateID) bool { return false }})

	served := map[request]access{}
	for _, name := range []string{shopHost, "www.example.com", "other.com", "example.org"} {
		for _, path := range []string{"/", "/other", "/app", "/admin", "/admin/users", "/admin/keys"} {
			served[request{name, path}] = accessTo(lb.FindHost(hosts, name), path)
		}
	}
	return served
}

func accessTo(host *lb.Host, path string) access {
	if host == nil {
		return accessNotFound
	}

	i := slices.IndexFunc(host.Rules, func(rule *lb.Rule) bool { return matchesPath(rule, path) })
	switch {
	case i < 0:
		return accessNotFound
	case host.Rules[i].Restricted():
		return accessRestricted
	}
	return accessOpen
}

func matchesPath(rule *lb.Rule, path string) bool {
	switch rule.PathType {
	case lb.PathExact:
		return path == rule.Path
	case lb.PathRegex:
		return regexp.MustCompile(`^(?:` + rule.Path + `)$`).MatchString(path)
	}
	return rule.Path == "/" || strings.HasPrefix(path+"/", rule.Path+"/")
}
