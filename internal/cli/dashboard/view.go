package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/cli/status"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/origin"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
)

// snapshot is the immutable result of one read of the hub.
type snapshot struct {
	status.Overview
	Objects *inspect.Objects
	ReadAt  time.Time
	// rows holds the LoadBalancers and Routes, keyed by the path of their list.
	rows   map[string][]*row
	byLink map[string]*row
	// announced holds the addresses for which each proxy answers ARP or NDP requests.
	announced map[string][]string
}

// row is a LoadBalancer or a Route.
type row struct {
	status.RouteLine
	Link string
	// Title is the Service or Ingress that the tenant knows, or else the name in the hub.
	Title string
	// NotCounted says why the row has no traffic figures. It is empty if the proxies count its traffic.
	NotCounted string
	keywords   string
	object     telemetry.Object
}

const (
	countedByRoute = "This load balancer carries only routes. The page of each route shows its traffic."
	notProxied     = "This traffic is not counted, because it does not pass through Fairlead's proxies."
)

// listPaths maps the kinds that have a page to the first segment of its path.
var listPaths = map[string]string{"LoadBalancer": "loadbalancers", "Route": "routes", "Proxy": "proxies"}

// newSnapshot prepares everything that pages need from one read of the hub: the status overview, and a searchable row
// for each LoadBalancer and Route, sorted with the most severe state first.
func newSnapshot(o *inspect.Objects) *snapshot {
	s := &snapshot{Overview: status.Summarize(o), Objects: o, ReadAt: time.Now(), rows: map[string][]*row{}, byLink: map[string]*row{}}
	s.announced = announcedAddresses(o)
	notCounted := uncountedObjects(o)

	add := func(kind string, l status.RouteLine) {
		list := listPaths[kind]
		ref := lb.ObjectRef{Kind: kind, Namespace: l.Namespace, Name: l.Name}
		r := &row{RouteLine: l, Link: "/" + list + "/" + l.Namespace + "/" + l.Name, Title: cmp.Or(strings.Replace(l.Origin, "/", " ", 1), l.Name)}
		r.keywords = strings.ToLower(strings.Join(append([]string{l.Namespace, l.Name, r.Title, l.Address, l.Class, l.Reason, string(l.State)}, l.Hostnames...), " "))
		annotations := map[string]string{v1alpha1.AnnotationOrigin: l.Origin}
		r.object = origin.ObjectOf(kind, &metav1.ObjectMeta{Namespace: l.Namespace, Name: l.Name, Annotations: annotations})
		r.NotCounted = notCounted[ref]
		s.rows[list], s.byLink[r.Link] = append(s.rows[list], r), r
	}
	for _, l := range s.Lines {
		add(lb.KindLoadBalancer, status.RouteLine{LoadBalancerLine: l})
	}
	for _, l := range s.RouteLines {
		add(lb.KindRoute, l)
	}
	for _, rows := range s.rows {
		slices.SortFunc(rows, func(a, b *row) int {
			return cmp.Or(a.State.Compare(b.State), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Title, b.Title), cmp.Compare(a.Name, b.Name))
		})
	}
	return s
}

// uncountedObjects returns the LoadBalancers and Routes that have no traffic figures, each with the explanation that
// its page shows instead.
func uncountedObjects(o *inspect.Objects) map[lb.ObjectRef]string {
	reasons := map[lb.ObjectRef]string{}
	for _, l := range o.LoadBalancers {
		ref := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: l.Namespace, Name: l.Name}
		if o.BackendOf(l).Delegated {
			reasons[ref] = notProxied
		} else if carriesOnlyRoutes(l) {
			reasons[ref] = countedByRoute
		}
	}
	for _, r := range o.Routes {
		if translate.BackendOfClass(o.RouteClass(r)).Delegated {
			reasons[lb.ObjectRef{Kind: lb.KindRoute, Namespace: r.Namespace, Name: r.Name}] = notProxied
		}
	}
	return reasons
}

func carriesOnlyRoutes(l *clusterv1.LoadBalancer) bool {
	for _, p := range l.Spec.Ports {
		if p.Mode != clusterv1.ModeHTTP && p.Mode != clusterv1.ModeHTTPS {
			return false
		}
	}
	return len(l.Spec.Ports) > 0
}

// announcedAddresses returns the sorted load balancer addresses for which each proxy answers ARP or NDP, keyed by
// proxy name.
func announcedAddresses(o *inspect.Objects) map[string][]string {
	byProxy := map[string][]string{}
	for _, l := range o.LoadBalancers {
		if l.Status.AnnouncedBy == "" {
			continue
		}
		// The status names a proxy only once, even if it announces both addresses.
		proxies := strings.Split(l.Status.AnnouncedBy, ",")
		for i, address := range l.Status.Addresses {
			proxy := proxies[min(i, len(proxies)-1)]
			byProxy[proxy] = append(byProxy[proxy], address.Value)
		}
	}

	for proxy, addresses := range byProxy {
		slices.Sort(addresses)
		byProxy[proxy] = slices.Compact(addresses)
	}
	return byProxy
}

// search returns the rows that match every word of query. The word "namespace:NAME" matches exactly.
func (s *snapshot) search(list, query string) []*row {
	words := strings.Fields(strings.ToLower(query))
	return slices.DeleteFunc(slices.Clone(s.rows[list]), func(r *row) bool {
		return slices.ContainsFunc(words, func(word string) bool {
			if namespace, ok := strings.CutPrefix(word, "namespace:"); ok {
				return r.Namespace != namespace
			}
			return !strings.Contains(r.keywords, word)
		})
	})
}

// HealthyProxies counts the proxies that have no problem.
func (s *snapshot) HealthyProxies() int {
	return len(slices.DeleteFunc(slices.Clone(s.Proxies), func(p status.ProxyLine) bool { return p.State != output.OK }))
}

// Load describes how many addresses a proxy announces and how many ports it serves.
func (*snapshot) Load(p status.ProxyLine) string {
	var parts []string
	if p.Announced != nil {
		parts = append(parts, "announces "+output.CountAddresses(*p.Announced))
	}
	if p.Frontends != nil {
		parts = append(parts, output.Count(int(*p.Frontends), "port"))
	}
	return strings.Join(parts, " · ")
}

// HostAddresses lists the first addresses of a proxy's host.
func (s *snapshot) HostAddresses(p status.ProxyLine) string {
	return diagnostic.List(s.Objects.Proxy(p.Name).Spec.Addresses, output.MaxListedNames)
}

// AnnouncedAddresses lists the first addresses for which a proxy answers ARP or NDP requests.
func (s *snapshot) AnnouncedAddresses(p status.ProxyLine) string {
	if p.Announced == nil {
		return ""
	}
	return diagnostic.List(s.announced[p.Name], output.MaxListedNames)
}

// link returns the path of the page for "Kind name" or "Kind namespace/name", or "" if it has none.
func link(object string) string {
	if words := strings.Fields(object); len(words) > 1 && listPaths[words[0]] != "" {
		return "/" + listPaths[words[0]] + "/" + words[1]
	}
	return ""
}

// page is one page of a list. Previous and Next are links, or empty at the ends.
type page[T any] struct {
	Items              []T
	First, Last, Total int
	Previous, Next     string
}

// paginate returns the page that the query parameter param selects, or the nearest one.
func paginate[T any](items []T, query url.Values, param string, size int) page[T] {
	pages := max(1, (len(items)+size-1)/size)
	n, _ := strconv.Atoi(query.Get(param))
	n = min(max(n, 1), pages)
	to := func(n int) string {
		if n < 1 || n > pages {
			return ""
		}
		q := maps.Clone(query)
		q.Set(param, strconv.Itoa(n))
		return "?" + q.Encode()
	}
	start, end := (n-1)*size, min(n*size, len(items))
	return page[T]{items[start:end], start + 1, end, len(items), to(n - 1), to(n + 1)}
}

const (
	// hopPitch is the height of a hop in pixels, including its margins. style.css must match.
	hopPitch = 76
	// maxHops limits the boxes in one column of a drawing.
	maxHops = 10
)

// drawing is an explain.Path laid out as three vertically centered columns.
type drawing struct {
	explain.Path
	Height  int
	In, Out []edge
}

// edge is a line between two columns. Curve is SVG path data for a box that is 100 units wide.
type edge struct {
	Curve string
	State output.State
}

// draw lays out the traffic path of a load balancer or Route for its page: columns of addresses, proxies and
// targets, with a line between each pair of boxes in neighboring columns.
func draw(p *explain.Path) *drawing {
	noTargets := "No targets"
	if len(p.Addresses) == 0 {
		noTargets = "Not checked"
	}
	d := &drawing{Path: explain.Path{Addresses: column(p.Addresses, "No address"), Proxies: column(p.Proxies, "No proxies"), Targets: column(p.Targets, noTargets)}}
	d.Height = hopPitch * max(len(d.Addresses), len(d.Proxies), len(d.Targets))
	y := func(i int, hops []explain.Hop) int { return (d.Height + (2*i+1-len(hops))*hopPitch) / 2 }
	connect := func(left, right []explain.Hop) (edges []edge) {
		for i, from := range left {
			for j, to := range right {
				edges = append(edges, edge{fmt.Sprintf("M0 %[1]d C50 %[1]d 50 %[2]d 100 %[2]d", y(i, left), y(j, right)), edgeState(&from, &to)})
			}
		}
		return edges
	}
	d.In, d.Out = connect(d.Addresses, d.Proxies), connect(d.Proxies, d.Targets)
	return d
}

// edgeState returns the state that colors the line between two hops of a traffic path. The line is Skipped if the
// first hop does not work, and OK if the second is a target that fails only on other proxies.
func edgeState(from, to *explain.Hop) output.State {
	switch {
	case from.State != output.OK && from.State != output.Warning:
		return output.Skipped
	case to.State == output.Broken && len(to.FailsOn) > 0 && !slices.Contains(to.FailsOn, from.Name):
		return output.OK
	}
	return to.State
}

// column fits hops into one column of the traffic path drawing. If there are more than maxHops, the last box
// summarizes the rest. If there are none, a single box shows ifEmpty.
func column(hops []explain.Hop, ifEmpty string) []explain.Hop {
	if len(hops) == 0 {
		return []explain.Hop{{Name: ifEmpty, State: output.Skipped}}
	}
	if len(hops) <= maxHops {
		return hops
	}
	rest := hops[maxHops-1:]
	healthy := len(slices.DeleteFunc(slices.Clone(rest), func(h explain.Hop) bool { return h.State != output.OK }))
	return append(hops[:maxHops-1:maxHops-1], explain.Hop{Name: fmt.Sprintf("%d more", len(rest)), State: rest[0].State, Message: fmt.Sprintf("%d of them healthy", healthy)})
}

func age(d time.Duration) string { return duration.HumanDuration(max(d, 0)) }

// clip shortens tenant-supplied text, so that one object cannot inflate a page.
func clip(s string) string {
	const limit = 500
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "…"
}

// percentUsed returns the share of a pool's addresses that are allocated or being released.
func percentUsed(p status.PoolLine) float64 {
	used := float64(p.Allocated + p.Releasing)
	return 100 * used / max(used+float64(p.Free), 1)
}
