package contour

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

const (
	// servicePort is the port of every backend's Service. The EndpointSlice has the targets' port.
	servicePort int64 = 80
	// nodesPerBackend is the number of Nodes in the EndpointSlice of a node port backend. With a subset, a
	// change of one Node does not rewrite the EndpointSlices of all backends.
	nodesPerBackend = 6
	// maxEndpoints is the API server's limit for one EndpointSlice.
	maxEndpoints = 1000
	// maxHostInName leaves room for a hash in the name of an HTTPProxy.
	maxHostInName = 200
)

var (
	httpProxyKind = schema.GroupVersionKind{Group: "projectcontour.io", Version: "v1", Kind: "HTTPProxy"}
	serviceKind   = schema.GroupVersionKind{Version: "v1", Kind: "Service"}
	secretKind    = schema.GroupVersionKind{Version: "v1", Kind: "Secret"}
	sliceKind     = discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice")

	dataplane = lb.HTTPSupport{
		Dataplane: "Contour",
		Features: lb.FeatureSourceRanges | lb.FeatureIdleTimeout | lb.FeatureHTTP2Backends |
			lb.FeatureTLSBackends | lb.FeaturePassthrough,
	}
)

// fields is a JSON object. Its values have the types that the unstructured package uses.
type fields = map[string]any

// inputs holds what the objects of one namespace depend on. It must not be modified.
type inputs struct {
	namespace string
	// tenant is nil if the namespace has no Tenant.
	tenant *v1alpha1.Tenant
	// delegations says which Tenant may use which hostname. It covers only the hostnames in routes.
	delegations tenancy.Delegations
	// classes holds the classes that use Contour.
	classes map[string]*v1alpha1.LoadBalancerClass
	// routes holds the Routes of Contour classes, sorted by name.
	routes    []*v1alpha1.Route
	groups    []v1alpha1.TargetGroup
	admission translate.Admission
	// certificates holds the names of the RouteCertificates that have a Secret.
	certificates map[string]bool
}

// object is a desired object and the Routes that need it.
type object struct {
	*unstructured.Unstructured
	routes []*v1alpha1.Route
}

// plan is the desired state of one namespace.
type plan struct {
	*inputs
	// objects lists each backend before the HTTPProxies that use it.
	objects []object
	// results holds a result for each Route, by name.
	results   map[string]*result
	endpoints map[string]translate.Endpoints
}

// newPlan computes the desired objects of a namespace. The results hold only the problems that are known
// before the objects are written.
func newPlan(in *inputs) *plan {
	p := &plan{
		inputs:    in,
		results:   map[string]*result{},
		endpoints: map[string]translate.Endpoints{},
	}
	for i := range in.groups {
		p.endpoints[in.groups[i].Name] = translate.EndpointsOf(&in.groups[i], in.tenant, in.admission)
	}
	for _, name := range slices.Sorted(maps.Keys(in.classes)) {
		p.addClass(in.classes[name])
	}
	return p
}

// admitRoutes applies the tenant's budget to the Routes of a class. The route controller reports the problems.
func (p *plan) admitRoutes(class *v1alpha1.LoadBalancerClass) *budget.Admission {
	delegations := func() tenancy.Delegations { return p.delegations }
	admission := budget.NewAdmission()
	admission.SetLimit(translate.RouteMemory(p.tenant))
	for _, route := range p.routes {
		if route.Spec.ClassName != class.Name {
			continue
		}
		if model, _ := translate.Route(route, class, p.tenant, delegations); model != nil {
			admission.Set(translate.RouteCandidate(route, model, nil))
		}
	}

	admission.Decide()
	return admission
}

// addClass plans the Contour objects for the namespace's Routes of one class: a Service and an EndpointSlice
// per backend, and an HTTPProxy per hostname, which can merge several Routes. It also starts each Route's
// result, from which its status is written.
func (p *plan) addClass(class *v1alpha1.LoadBalancerClass) {
	var models []*lb.Route
	routesByHost := map[string][]*v1alpha1.Route{}
	backends := map[lb.PoolID]lb.Backend{}

	admission := p.admitRoutes(class)
	for _, route := range p.routes {
		if route.Spec.ClassName != class.Name {
			continue
		}
		p.results[route.Name] = &result{uid: route.UID, generation: route.Generation}

		model := admission.Result(route.Name).Route
		if model == nil {
			continue
		}
		model = p.restrict(model)
		p.reportOmittedTargets(route)
		models = append(models, model)
		maps.Copy(backends, model.Backends)

		for _, b := range route.Spec.Backends {
			if _, ok := model.Backends[translate.RoutePool(route, b.Name)]; ok {
				p.addBackend(route, b)
			}
		}
		for _, h := range model.Hosts {
			if !slices.Contains(routesByHost[h.Name], route) {
				routesByHost[h.Name] = append(routesByHost[h.Name], route)
			}
		}
	}

	hosts := p.mergeHosts(models)
	if class.Spec.Contour.DefaultCertificateSecret == "" {
		p.reportMissingCertificates(models, hosts)
	}
	for _, h := range hosts {
		content := fields{"spec": httpProxySpec(class.Spec.Contour, h, backends)}
		p.add(httpProxyKind, httpProxyName(class.Name, h.Name), content, routesByHost[h.Name]...)
	}
}

// reportOmittedTargets adds a warning to the result of a Route for each of its TargetGroups whose targets are
// not all in the EndpointSlices.
func (p *plan) reportOmittedTargets(route *v1alpha1.Route) {
	status := p.results[route.Name]
	for g := range tenancy.Items(p.groups) {
		problems := p.endpoints[g.Name].Problems
		if len(problems) > 0 && translate.RouteSelects(route, g) {
			status.Degraded = append(status.Degraded, *diagnostic.Problemf(problems[0].Reason, "TargetGroup %s: %s", g.Name, problems[0].Message))
		}
	}
}

// reportMissingCertificates adds a warning to the result of each Route that needs a certificate for a host
// that has none.
func (p *plan) reportMissingCertificates(routes []*lb.Route, hosts []*lb.Host) {
	unknown := func(lb.CertificateID) *x509.Certificate { return nil } // The manager cannot read Secrets.
	for _, r := range routes {
		if problem := lb.MissingCertificate(lb.Attachment{Tenant: lb.TenantID(p.namespace), Route: r}, hosts, unknown); problem != nil {
			status := p.results[r.Name]
			status.Degraded = append(status.Degraded, diagnostic.Problem{Reason: problem.Reason, Message: problem.Message})
		}
	}
}

// mergeHosts merges the Routes by hostname. lb.MergeHosts handles one port at a time, but an HTTPProxy
// describes both HTTP and HTTPS. Each host therefore gets the rules of the HTTP port and the TLS settings
// of the HTTPS port.
func (p *plan) mergeHosts(routes []*lb.Route) []*lb.Host {
	tenant := lb.TenantID(p.namespace)
	var attached []lb.Attachment
	for _, r := range routes {
		attached = append(attached, lb.Attachment{Tenant: tenant, Route: r})
	}
	hasCertificate := func(id lb.CertificateID) bool { return id.Tenant == tenant && p.certificates[id.Name] }

	hosts := lb.MergeHosts(attached, lb.HTTPPort{HasCertificate: hasCertificate})
	for i, secure := range lb.MergeHosts(attached, lb.HTTPPort{TLS: true, HasCertificate: hasCertificate}) {
		hosts[i].Certificate = secure.Certificate
		hosts[i].Passthrough = secure.Passthrough
	}
	return hosts
}

// restrict removes what an HTTPProxy cannot express, and records the reason.
func (p *plan) restrict(model *lb.Route) *lb.Route {
	status := p.results[model.Name]

	// Drop a wildcard that covers another tenant's hostname. Only a second HTTPProxy could exclude that
	// name from the wildcard, and it would conflict with the other tenant's HTTPProxy.
	var hosts []lb.VirtualHost
	for _, h := range model.Hosts {
		if coversAny(h.Name, model.Reserved) {
			status.Degraded = append(status.Degraded, *diagnostic.Problemf(v1alpha1.ReasonHostnameNotAllowed,
				"hostname %s is not served because it covers a hostname of another cluster; list the hostnames individually", h.Name))
			continue
		}
		hosts = append(hosts, h)
	}
	model.Hosts = hosts
	model.Reserved = nil
	if len(hosts) == 0 && len(status.Degraded) > 0 {
		status.Failure = &status.Degraded[0]
	}

	for _, h := range hosts {
		if h.Certificate != "" && !p.certificates[h.Certificate] {
			status.Degraded = append(status.Degraded, *diagnostic.Problemf(clusterv1.ReasonInvalid,
				"the certificate for %s is not used because it is missing or invalid; "+
					"use an RSA key with at least 2048 bits, or an ECDSA key with at least 256", h.Name))
		}
	}

	model, problem := dataplane.Restrict(lb.TenantID(p.namespace), model)
	switch {
	case problem == nil:
	case problem.Effect == lb.Degraded:
		status.Degraded = append(status.Degraded, diagnostic.Problem{Reason: problem.Reason, Message: problem.Message})
	default:
		status.Failure = &diagnostic.Problem{Reason: problem.Reason, Message: problem.Message}
	}
	return model
}

// coversAny reports whether host is a wildcard that Contour would match with one of names.
func coversAny(host string, names []string) bool {
	if !lb.IsWildcard(host) {
		return false
	}
	return slices.ContainsFunc(names, func(name string) bool { return lb.HostCovers(host, lb.OneLabel, name) })
}

// addBackend plans a headless Service and an EndpointSlice with the targets of a Route's backend. An HTTPProxy
// forwards to Services, so this is how Contour in the hub reaches the tenant's targets.
func (p *plan) addBackend(route *v1alpha1.Route, b v1alpha1.RouteBackend) {
	name := serviceName(translate.RoutePool(route, b.Name))
	spec := fields{
		"clusterIP": "None",
		"ports":     []any{fields{"name": "http", "port": servicePort}},
	}
	service := p.add(serviceKind, name, fields{"spec": spec}, route)
	if t := p.tenant; t != nil && t.Spec.Quota != nil && t.Spec.Quota.Connections != nil {
		limit := fmt.Sprint(*t.Spec.Quota.Connections)
		service.SetAnnotations(map[string]string{
			"projectcontour.io/max-connections": limit,
			"projectcontour.io/max-requests":    limit,
		})
	}

	endpoints := []any{}
	for _, a := range p.addresses(b, name) {
		endpoints = append(endpoints, fields{
			"addresses":  []any{a.String()},
			"conditions": fields{"ready": true},
		})
	}
	family := string(cmp.Or(b.IPFamily, clusterv1.IPv4))
	content := fields{
		"addressType": family,
		"endpoints":   endpoints,
		"ports":       []any{fields{"name": "http", "port": int64(b.Port)}},
	}

	// The address type is immutable, so it is part of the name.
	slice := p.add(sliceKind, name+"-"+strings.ToLower(family), content, route)
	slice.SetLabels(labels.Merge(slice.GetLabels(), labels.Set{
		discoveryv1.LabelServiceName: name,
		discoveryv1.LabelManagedBy:   "fairlead",
	}))
}

// addresses returns the sorted target addresses for the EndpointSlice of a Route's backend. If there are too
// many, key chooses a subset. A node port backend gets only a few Nodes, so that a change of one Node does
// not rewrite the EndpointSlices of all backends.
func (p *plan) addresses(b v1alpha1.RouteBackend, key string) []netip.Addr {
	limit := maxEndpoints
	if b.NodePort {
		limit = nodesPerBackend
	}

	var addresses []netip.Addr
	for _, t := range lb.Subset(p.targets(b), key, limit) {
		addresses = append(addresses, t.Address)
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}

// targets returns the ready targets of a backend, or the unready ones if none is ready.
func (p *plan) targets(b v1alpha1.RouteBackend) []lb.Target {
	var ready, unready []lb.Target
	selector := labels.SelectorFromSet(b.Selector)
	for g := range tenancy.Items(p.groups) {
		if !selector.Matches(labels.Set(g.Labels)) {
			continue
		}
		targets := p.endpoints[g.Name].IPv4
		if b.IPFamily == clusterv1.IPv6 {
			targets = p.endpoints[g.Name].IPv6
		}
		for _, t := range targets {
			if t.Draining || t.Weight == 0 {
				continue
			}
			if t.Ready {
				ready = append(ready, t)
			} else {
				unready = append(unready, t)
			}
		}
	}

	if len(ready) == 0 {
		return unready
	}
	return ready
}

// add appends an object that routes need and own, and returns it.
func (p *plan) add(kind schema.GroupVersionKind, name string, content fields, routes ...*v1alpha1.Route) *unstructured.Unstructured {
	var owners []metav1.OwnerReference
	for _, r := range routes {
		owners = append(owners, ownerReference("Route", r))
	}
	o := newObject(kind, p.namespace, name, content, owners...)
	p.objects = append(p.objects, object{o, routes})
	return o
}

func newObject(kind schema.GroupVersionKind, namespace, name string, content fields, owners ...metav1.OwnerReference) *unstructured.Unstructured {
	o := &unstructured.Unstructured{Object: content}
	o.SetGroupVersionKind(kind)
	o.SetNamespace(namespace)
	o.SetName(name)
	o.SetOwnerReferences(owners)
	// The manager can see and write only the Services and EndpointSlices that have the second label.
	o.SetLabels(map[string]string{label: "", v1alpha1.LabelLoadBalancerName: ""})
	return o
}

func ownerReference(kind string, o metav1.Object) metav1.OwnerReference {
	return metav1.OwnerReference{APIVersion: v1alpha1.GroupVersion.String(), Kind: kind, Name: o.GetName(), UID: o.GetUID()}
}

func hash(s string) string { return fmt.Sprintf("%.6x", sha256.Sum256([]byte(s))) }

func httpProxyName(class, host string) string {
	readable := strings.Replace(host, "*", "wildcard", 1)
	readable = readable[:min(len(readable), maxHostInName)]
	return strings.TrimRight(readable, ".-") + "-" + hash(class+"/"+host)
}

func serviceName(pool lb.PoolID) string { return "route-" + hash(string(pool)) }

func secretName(certificate string) string { return "route-" + hash(certificate) }
