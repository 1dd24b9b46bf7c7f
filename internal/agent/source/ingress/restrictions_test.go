package ingress_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/test/framework/seeds"
	"fairlead.dev/fairlead/test/golden"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	guestNamespace = "blog"
	aliasHost      = "store.example.com"
	allowList      = "allowlist-source-range"
)

var proxyClass = &v1alpha1.LoadBalancerClass{
	ObjectMeta: metav1.ObjectMeta{Name: golden.Class},
	Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}},
}

// TestRestrictionsNeverOpen edits random Ingresses that share a host, and evaluates requests as the proxies do.
func TestRestrictionsNeverOpen(t *testing.T) {
	t.Parallel()
	seeds.Run(t, 40, func(t *testing.T, seed uint64) {
		run(t, func(f *fixture) {
			w := newWorld(f, seed)
			for range 4 {
				w.check(w.randomEdit())
			}
		})
	})
}

// world is an agent, its Ingresses, and a model of the manager and the proxies.
type world struct {
	*fixture
	random    *rand.Rand
	ingresses []*networkingv1.Ingress
	created   int
	// owner lets guestNamespace use the hosts. It is nil once it has been deleted.
	owner *networkingv1.Ingress
	// admitted holds status.admittedGeneration of each Route.
	admitted map[string]int64
	// handwritten is a Route that no agent writes.
	handwritten *v1alpha1.Route

	// admission is reused as in a proxy. known holds the Routes that it has.
	admission *budget.Admission
	known     map[string]*v1alpha1.Route

	mu sync.Mutex
	// writes holds the writes of Routes since the start of the current edit.
	writes []write
}

// write is a version of a Route, which is nil after its deletion.
type write struct {
	name  string
	route *v1alpha1.Route
}

func newWorld(f *fixture, seed uint64) *world {
	w := newEmptyWorld(f)
	w.random = rand.New(rand.NewPCG(seed, 0))
	w.admission.SetLimit(oneOf[int64](w, budget.DefaultBytes, budget.DefaultBytes, 8<<20))
	f.start()

	w.owner = newIngress("owner", "/owner")
	w.owner.Spec.Rules = append(w.owner.Spec.Rules, newRule(wildcardHost, "web", "/"))
	w.owner.Annotations[v1alpha1.AnnotationSharingNamespaces] = guestNamespace
	w.add(withSetting(w.owner, allowList, "10.0.0.0/8"))
	w.ingresses = nil
	for range 2 + w.random.IntN(4) {
		w.add(w.randomIngress())
	}

	if w.oneIn(4) {
		w.handwritten = f.route(w.owner).DeepCopy()
		w.handwritten.Name = "handwritten"
		w.handwritten.Spec.VirtualHosts = w.handwritten.Spec.VirtualHosts[:1]
		w.handwritten.Spec.VirtualHosts[0].Rules[0].Path = &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: "/api/v1"}
	}
	return w
}

func oneOf[T any](w *world, values ...T) T { return values[w.random.IntN(len(values))] }

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

func (w *world) recordWrite(before, after client.Object) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if route, ok := after.(*v1alpha1.Route); ok {
		w.writes = append(w.writes, write{route.Name, route})
	} else if route, ok := before.(*v1alpha1.Route); ok {
		w.writes = append(w.writes, write{name: route.Name})
	}
}

func (w *world) forgetWrites() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes = nil
}

// add creates an Ingress, and waits until it is served.
func (w *world) add(ing *networkingv1.Ingress) {
	w.Logf("creating %s", describeIngress(ing))
	w.ingresses = append(w.ingresses, ing)
	w.create(ing)
	w.settle()
}

// settle waits for the agent, and then does what the manager does with the budget's decisions.
func (w *world) settle() {
	w.advance(20 * time.Second)
	routes := w.routes()
	served := w.serve(routes)
	w.admitted = map[string]int64{}
	for name, route := range routes {
		if !served.rejected[name] {
			w.admitted[name] = route.Generation
		}
	}
}

func (w *world) routes() map[string]*v1alpha1.Route {
	routes := map[string]*v1alpha1.Route{}
	for _, route := range syncertest.All[*v1alpha1.Route](w.hub) {
		routes[route.Name] = route
	}
	if w.handwritten != nil {
		routes[w.handwritten.Name] = w.handwritten
	}
	return routes
}

func describeIngress(ing *networkingv1.Ingress) string {
	var parts []string
	for _, path := range ing.Spec.Rules[0].HTTP.Paths {
		parts = append(parts, fmt.Sprint(*path.PathType, " ", path.Path))
	}
	parts = parts[:min(len(parts), 4)]
	for _, key := range slices.Sorted(maps.Keys(ing.Annotations)) {
		parts = append(parts, fmt.Sprintf("%s=%.60s", strings.TrimPrefix(key, nginx), ing.Annotations[key]))
	}
	return fmt.Sprintf("%s/%s: %s", ing.Namespace, ing.Name, strings.Join(parts, ", "))
}

func (w *world) randomRule() networkingv1.IngressRule {
	var paths []string
	for range 1 + w.random.IntN(2) {
		paths = append(paths, oneOf(w, "/", "/app", "/app/", "/api", "/api/v", "/api/admin", "/(.*)", "/api/(.*)", "/app/s.*"))
	}
	if w.oneIn(5) { // These cost little, unless they become expressions.
		for i := range oneOf(w, 40, 120, 250) {
			paths = append(paths, fmt.Sprintf("/bulk/service-%02d/operation-%03d", w.created, i))
		}
	}

	rule := newRule(oneOf(w, shopHost, shopHost, shopHost, wildcardHost), "web", paths...)
	for i := range rule.HTTP.Paths {
		if w.oneIn(4) {
			rule.HTTP.Paths[i].PathType = new(networkingv1.PathTypeExact)
		}
	}
	return rule
}

func (w *world) randomIngress() *networkingv1.Ingress {
	w.created++
	ing := newIngress(fmt.Sprint("ingress-", w.created))
	ing.Namespace = oneOf(w, namespace, guestNamespace)
	if len(w.ingresses) > 0 && w.oneIn(6) {
		main := oneOf(w, w.ingresses...)
		ing.Namespace = main.Namespace
		ing.Spec.Rules = append(main.DeepCopy().Spec.Rules, w.randomRule())
		return withSetting(withSetting(ing, "canary", "true"), "canary-weight", "50")
	}

	ing.Spec.Rules = []networkingv1.IngressRule{w.randomRule()}
	if w.oneIn(2) {
		withSetting(ing, allowList, "10.0.0.0/8")
	}
	for range w.random.IntN(3) {
		w.toggleSetting(ing)
	}
	return ing
}

// toggleSetting adds or removes a valid annotation.
func (w *world) toggleSetting(ing *networkingv1.Ingress) {
	aliases, headers := []string{aliasHost}, ""
	for i := range oneOf(w, 0, 0, 0, 0, 20, 200) {
		aliases = append(aliases, fmt.Sprintf("alias-%d-%d.example.org", w.created, i))
	}
	for i := range 30 {
		headers += fmt.Sprintf("add_header X-Header-%d value;", i)
	}

	setting := oneOf(w,
		[2]string{"use-regex", "true"},
		[2]string{"rewrite-target", "/$1"},
		[2]string{allowList, "10.0.0.0/8"},
		[2]string{"server-alias", strings.Join(aliases, ",")},
		[2]string{"server-snippet", oneOf(w, headers, "location ^~ /api/admin { deny all; }", "location /app/s { return 200; }")},
		[2]string{"configuration-snippet", `if ($uri ~ ^/api/admin) { return 403; }`},
	)
	if ing.Annotations[nginx+setting[0]] == "" {
		withSetting(ing, setting[0], setting[1])
	} else {
		delete(ing.Annotations, nginx+setting[0])
	}
}

// edit is one change by a user.
type edit struct {
	apply func()
	// isInvalid is true if the edit creates an invalid Ingress, or makes one invalid. It must then open nothing.
	isInvalid bool
	// created is the new Ingress, or nil.
	created *networkingv1.Ingress
	// changesConsent is true if guests can gain or lose the host. They then wait for each other's writes.
	changesConsent bool
}

func (w *world) randomEdit() edit {
	invalidate := func(ing *networkingv1.Ingress) { withSetting(ing, allowList, "nonsense") }
	change := func(ing *networkingv1.Ingress, change func(*networkingv1.Ingress)) func() {
		return func() {
			w.edit(ing, func() { change(ing) })
			w.Logf("changed to %s", describeIngress(ing))
		}
	}
	remove := func(ing *networkingv1.Ingress) func() {
		return func() {
			w.Logf("deleting %s", ing.Name)
			w.ingresses = slices.DeleteFunc(w.ingresses, func(other *networkingv1.Ingress) bool { return other == ing })
			w.remove(ing)
		}
	}

	kind := w.random.IntN(9)
	if kind < 3 || len(w.ingresses) == 0 {
		ing := w.randomIngress()
		isInvalid := kind == 0 && !isCanary(ing)
		if isInvalid {
			invalidate(ing)
		}
		return edit{apply: func() { w.add(ing) }, isInvalid: isInvalid, created: ing}
	}

	ing := oneOf(w, w.ingresses...)
	switch {
	case kind == 3 && !isCanary(ing):
		return edit{apply: change(ing, invalidate), isInvalid: true}
	case kind == 4:
		return edit{apply: remove(ing)}
	case kind == 5 && w.owner != nil:
		owner := w.owner
		w.owner = nil
		return edit{apply: remove(owner), changesConsent: true}
	case kind == 8 && w.owner != nil:
		return edit{apply: change(w.owner, toggleConsent), changesConsent: true}
	case kind == 6:
		return edit{apply: change(ing, func(ing *networkingv1.Ingress) { ing.Spec.Rules[0] = w.randomRule() })}
	}
	return edit{apply: change(ing, w.toggleSetting)}
}

func toggleConsent(owner *networkingv1.Ingress) {
	if owner.Annotations[v1alpha1.AnnotationSharingNamespaces] == "" {
		owner.Annotations[v1alpha1.AnnotationSharingNamespaces] = guestNamespace
	} else {
		delete(owner.Annotations, v1alpha1.AnnotationSharingNamespaces)
	}
}

func isCanary(ing *networkingv1.Ingress) bool { return ing.Annotations[nginx+"canary"] != "" }

// check applies an edit, and compares the states before, during and after it.
func (w *world) check(e edit) {
	routesBefore, admittedBefore := w.routes(), w.admitted
	before := w.serve(routesBefore)
	w.forgetWrites()

	e.apply()
	w.settle()
	admittedAfter := w.admitted
	after := w.serve(w.routes())

	// The manager may not have seen any of the writes yet.
	w.admitted = admittedBefore
	changesConsent := e.changesConsent || w.owner == nil // Any Ingress of its namespace then decides about the guests.
	for _, routes := range w.intermediateStates(routesBefore, !changesConsent) {
		for r, rule := range w.serve(routes).open {
			if before.isRestricted(r) && after.isRestricted(r) {
				w.Fatalf("%v is restricted before and after the edit, but %s of %s serves it in between", r, rule.Path, rule.Route)
			}
		}
	}
	w.admitted = admittedAfter

	w.checkOwnPaths(after)
	isOverBudget := e.created != nil && w.findRoute(e.created) != nil && after.rejected[w.route(e.created).Name]
	freesBudget := false // A valid Route that was waiting can then open its paths.
	for name := range admittedAfter {
		freesBudget = freesBudget || before.rejected[name]
	}
	for name := range before.incomplete {
		freesBudget = freesBudget || !after.incomplete[name]
	}
	for r := range after.open {
		if (e.isInvalid || isOverBudget) && !freesBudget && w.owner != nil && before.isRestricted(r) {
			w.Fatalf("an invalid or rejected Ingress has opened %v", r)
		}
	}
	for name := range admittedBefore {
		if e.created != nil && after.rejected[name] {
			w.Fatalf("a new Ingress has taken the budget of Route %s", name)
		}
	}
}

// checkOwnPaths fails if the path of a restricted Ingress goes to an open catch-all, even if that Ingress is rejected.
func (w *world) checkOwnPaths(s *served) {
	isShop := func(host v1alpha1.VirtualHost) bool { return slices.Contains(host.Hostnames, shopHost) }
	for _, ing := range w.ingresses {
		route := w.findRoute(ing)
		mayUseHost := route != nil && slices.ContainsFunc(route.Spec.VirtualHosts, isShop)
		if ing.Annotations[nginx+allowList] == "" || isCanary(ing) || !mayUseHost || ing.Spec.Rules[0].Host != shopHost {
			continue
		}
		for _, path := range ing.Spec.Rules[0].HTTP.Paths {
			r := request{shopHost, path.Path}
			if rule := s.open[r]; rule != nil && len(path.Path) >= len("/app/") && (rule.Path == "/" || rule.TieBreaker == "/(.*)") {
				w.Fatalf("%v of the restricted Ingress %s is served by the open path %s", r, ing.Name, rule.Path)
			}
		}
	}
}

// intermediateStates returns the state of the hub after each write. With anyOrder, it adds those of two random
// orders in which only the writes of one Route keep their sequence.
func (w *world) intermediateStates(before map[string]*v1alpha1.Route, anyOrder bool) (states []map[string]*v1alpha1.Route) {
	w.mu.Lock()
	defer w.mu.Unlock()

	replay := func(writes []write) {
		state := before
		for _, next := range writes {
			state = maps.Clone(state)
			delete(state, next.name)
			if next.route != nil {
				state[next.name] = next.route
			}
			states = append(states, state)
		}
	}
	replay(w.writes)
	if !anyOrder || len(w.writes) < 2 {
		return states
	}

	position := map[string]int{}
	writes := slices.SortedStableFunc(slices.Values(w.writes), func(a, b write) int { return cmp.Compare(a.name, b.name) })
	for _, next := range writes {
		position[next.name] = w.random.Int()
	}
	for _, direction := range []int{1, -1} {
		slices.SortStableFunc(writes, func(a, b write) int { return direction * cmp.Compare(position[a.name], position[b.name]) })
		replay(writes)
	}
	return states
}

type request struct{ host, path string }

// served is what the proxies do with some requests.
type served struct {
	// open holds the rule for each request that some client can get served without passing a restriction.
	open map[request]*lb.Rule
	// restricted holds the requests that a rule refuses or restricts.
	restricted map[request]bool
	// rejected names the Routes that exceed the budget, and incomplete those of which a part does.
	rejected, incomplete map[string]bool
}

func (s *served) isRestricted(r request) bool { return s.restricted[r] && s.open[r] == nil }

// serve admits, merges and evaluates Routes as a proxy does.
func (w *world) serve(routes map[string]*v1alpha1.Route) *served {
	parent := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Ports: []clusterv1.Port{
		{Protocol: clusterv1.ProtocolTCP, Port: 80, Mode: clusterv1.ModeHTTP},
	}}}

	for name := range w.known {
		if routes[name] == nil {
			w.admission.Delete(name)
		}
	}
	for name, route := range routes {
		withStatus := *route
		withStatus.Status.AdmittedGeneration = w.admitted[name]
		if model, _ := translate.Route(&withStatus, proxyClass, nil, nil); model != nil {
			w.admission.Set(translate.RouteCandidate(&withStatus, model, parent))
		}
	}
	w.admission.Decide()
	w.known = routes

	s := &served{open: map[request]*lb.Rule{}, restricted: map[request]bool{}, rejected: map[string]bool{}}
	s.incomplete = map[string]bool{}
	var attached []lb.Attachment
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		result := w.admission.Result(name)
		s.rejected[name] = result.Rejection != ""
		if result.Warning != "" {
			s.incomplete[name] = true
		}
		if result.Route != nil {
			attached = append(attached, lb.Attachment{Tenant: golden.Tenant, Route: result.Route})
		}
	}

	hosts := lb.MergeHosts(attached, lb.HTTPPort{Number: 80, HasCertificate: func(lb.CertificateID) bool { return false }})
	paths := []string{"/", "/other", "/app", "/app/", "/app/secret", "/apple", "/api", "/api/v", "/api/v1", "/api/version", "/api/admin", "/api/admin/users"}
	for _, name := range []string{shopHost, aliasHost} {
		host := lb.FindHost(hosts, name)
		if host == nil || s.isClosedByBudget(host) {
			continue
		}
		for _, path := range paths {
			s.evaluate(host, request{name, path})
		}
	}
	return s
}

// isClosedByBudget reports whether a host refuses all requests because more precise refusals do not fit. That includes
// the requests which no Ingress restricts, so they may open when the budget allows it.
func (s *served) isClosedByBudget(host *lb.Host) bool {
	if !lb.RefusesHost(host.Rules) {
		return false
	}
	route := host.Rules[0].Route
	return s.rejected[route] || s.incomplete[route]
}

// evaluate ignores the host's guards, which only refuse further requests.
func (s *served) evaluate(host *lb.Host, r request) {
	for _, rule := range host.Rules {
		if !matchesPath(rule, r.path) {
			continue
		}

		if onlyRedirects(host, rule, r.path) {
			return
		}
		if rule.Restricted() {
			s.restricted[r] = true
		} else {
			s.open[r] = rule
		}
		if rule.Percent == 0 {
			return
		}
	}
}

// onlyRedirects reports whether the proxies answer a request for path by adding a final slash.
func onlyRedirects(host *lb.Host, rule *lb.Rule, path string) bool {
	servesPath := func(other *lb.Rule) bool {
		return other.Path == path && other.PathType != lb.PathRegex && !other.RedirectToSlash
	}
	return rule.RedirectToSlash && rule.Path == path && !slices.ContainsFunc(host.Rules, servesPath)
}

func matchesPath(rule *lb.Rule, path string) bool {
	switch {
	case strings.Contains(rule.Path, "/bulk/"):
		return false // No request has such a path, and there are many.
	case rule.PathType == lb.PathExact:
		return path == rule.Path
	case rule.PathType == lb.PathRegex:
		return regexp.MustCompile(`^(?:` + rule.Path + `)$`).MatchString(path)
	}
	return rule.Path == "/" || strings.HasPrefix(path+"/", rule.Path+"/")
}
