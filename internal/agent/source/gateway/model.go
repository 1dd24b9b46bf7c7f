package gateway

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// model is the Gateway API configuration of a cluster. Invalid objects stay in it with their problems.
// A nil problem means that the corresponding condition is met.
type model struct {
	in       *input
	hub      *hubState
	defaults syncer.Defaults

	grants   map[string][]*gwv1.ReferenceGrant
	policies map[syncer.Key][]*policy
	// parents holds the Gateways that the agent serves, and their ListenerSets.
	parents  map[reference]*parent
	gateways []*gateway
	routes   []*route
	// certificates holds the Secrets to copy, by the name of the copy.
	certificates map[string]*v1alpha1.RouteCertificate
	// ports holds the Service ports that the routes use.
	ports map[string]*servicePort
}

// parent is a Gateway or ListenerSet.
type parent struct {
	client.Object
	kind      string
	gateway   *gateway
	listeners []*listener
	// rejected is set if none of the listeners is served.
	rejected *diag.Problem
}

type gateway struct {
	*parent
	spec *gwv1.GatewaySpec
	// sets holds the ListenerSets that refer to the Gateway, oldest first.
	sets []*parent
	// loadBalancer has no ports yet.
	loadBalancer clusterv1.LoadBalancerSpec
	// warning describes a setting that is ignored. unusableAddress concerns spec.addresses.
	warning, unusableAddress *diag.Problem
	// clientCertificate names the RouteCertificate for backends. unresolved says why there is none.
	clientCertificate string
	unresolved        *diag.Problem
}

func problemf[Reason ~string](reason Reason, format string, args ...any) *diag.Problem {
	return diag.Problemf(string(reason), format, args...)
}

func keyOf(o client.Object) syncer.Key { return client.ObjectKeyFromObject(o) }

// hubName returns the name of the LoadBalancer or Route for a parent.
func (p *parent) hubName() string { return routing.Hashed(p.GetName(), p.kind, p.GetNamespace()) }

// build validates the input and attaches routes to listeners. It reads only the caches.
func build(in *input, hub *hubState, defaults syncer.Defaults) *model {
	m := &model{
		in: in, hub: hub, defaults: defaults, grants: map[string][]*gwv1.ReferenceGrant{}, policies: map[syncer.Key][]*policy{},
		parents: map[reference]*parent{}, certificates: map[string]*v1alpha1.RouteCertificate{}, ports: map[string]*servicePort{},
	}
	for _, g := range objectsOf[*gwv1.ReferenceGrant](in) {
		m.grants[g.Namespace] = append(m.grants[g.Namespace], g)
	}
	m.addPolicies()
	classes := map[string]*gwv1.GatewayClass{}
	for _, c := range objectsOf[*gwv1.GatewayClass](in) {
		classes[c.Name] = c
	}
	for _, g := range objectsOf[*gwv1.Gateway](in) {
		m.addGateway(g, classes[string(g.Spec.GatewayClassName)])
	}
	for _, s := range objectsOf[*gwv1.ListenerSet](in) {
		m.addListenerSet(s)
	}
	for _, g := range m.gateways {
		g.findConflicts()
	}
	for _, o := range in.objects {
		m.addRoute(o)
	}
	return m
}

func checkGatewayClass(c *gwv1.GatewayClass) *diag.Problem {
	if c.Spec.ParametersRef != nil {
		return problemf(gwv1.GatewayClassReasonInvalidParameters, "GatewayClass %s has spec.parametersRef, but Fairlead has no parameters; remove it", c.Name)
	}
	return nil
}

// addGateway adds o if it belongs to Fairlead. Deleting a GatewayClass does not stop its Gateways.
func (m *model) addGateway(o *gwv1.Gateway, class *gwv1.GatewayClass) {
	g := &gateway{parent: &parent{Object: o, kind: kindGateway}, spec: &o.Spec}
	g.gateway = g
	current := m.hub.loadBalancers[g.hubName()]
	if class == nil && current != nil && current.Annotations[v1alpha1.AnnotationOriginUID] == string(o.UID) {
		class = &gwv1.GatewayClass{Spec: gwv1.GatewayClassSpec{ControllerName: v1alpha1.GatewayController}}
		// The restrictions may have come from the class.
		class.Annotations = map[string]string{v1.AnnotationLoadBalancerSourceRangesKey: strings.Join(current.Spec.SourceRanges, ",")}
	}
	if class == nil || class.Spec.ControllerName != v1alpha1.GatewayController || o.DeletionTimestamp != nil {
		return
	}
	m.gateways, m.parents[reference{kindGateway, keyOf(o)}] = append(m.gateways, g), g.parent

	annotations := labels.Merge(class.Annotations, o.Annotations)
	infrastructure := ptr.Deref(o.Spec.Infrastructure, gwv1.GatewayInfrastructure{})
	for k, v := range infrastructure.Annotations {
		annotations[string(k)] = string(v)
	}
	g.rejected = cmp.Or(checkGatewayClass(class), g.setAddresses(), g.setSourceRanges(annotations), m.place(g, annotations, current))
	if class.Name == "" && len(current.Spec.Ports) == 0 {
		g.rejected = problemf(gwv1.GatewayReasonInvalidParameters, "GatewayClass %s does not exist; create it", o.Spec.GatewayClassName)
	}
	if infrastructure.ParametersRef != nil {
		g.rejected = problemf(gwv1.GatewayReasonInvalidParameters, "spec.infrastructure.parametersRef is set, but Fairlead has no parameters; remove it")
	}
	if tls := o.Spec.TLS; tls != nil && tls.Backend != nil && tls.Backend.ClientCertificateRef != nil {
		g.clientCertificate, g.unresolved = m.certificate(g.parent, *tls.Backend.ClientCertificateRef, string(gwv1.GatewayReasonInvalidClientCertificateRef))
	}
	for _, l := range o.Spec.Listeners {
		m.addListener(g.parent, l)
	}
}

func (g *gateway) setAddresses() *diag.Problem {
	for _, a := range g.spec.Addresses {
		switch ip, err := netip.ParseAddr(a.Value); {
		case ptr.Deref(a.Type, gwv1.IPAddressType) != gwv1.IPAddressType:
			return problemf(gwv1.GatewayReasonUnsupportedAddress, "spec.addresses has the type %s; use IPAddress", *a.Type)
		case a.Value == "":
		case err != nil:
			return problemf(gwv1.GatewayReasonUnsupportedAddress, "%q in spec.addresses is not an IP address; correct it", a.Value)
		default:
			family := clusterv1.IPv4
			if ip.Is6() {
				family = clusterv1.IPv6
			}
			if slices.Contains(g.loadBalancer.IPFamilies, family) {
				g.unusableAddress = problemf(gwv1.GatewayReasonAddressNotUsable, "address %s is not used because a Gateway has one address per IP family; remove one from spec.addresses", ip)
				continue
			}
			g.loadBalancer.Addresses, g.loadBalancer.IPFamilies = append(g.loadBalancer.Addresses, ip.String()), append(g.loadBalancer.IPFamilies, family)
		}
	}
	if len(g.spec.Addresses) > 1 && g.unusableAddress == nil {
		g.loadBalancer.IPFamilyPolicy = clusterv1.RequireDualStack
	}
	return nil
}

func (g *gateway) setSourceRanges(annotations map[string]string) *diag.Problem {
	for _, text := range strings.Fields(strings.ReplaceAll(annotations[v1.AnnotationLoadBalancerSourceRangesKey], ",", " ")) {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return problemf(gwv1.GatewayReasonInvalidParameters, "%q in the annotation %s is not a CIDR; correct it", text, v1.AnnotationLoadBalancerSourceRangesKey)
		}
		g.loadBalancer.SourceRanges = append(g.loadBalancer.SourceRanges, p.Masked().String())
	}
	return nil
}

// place chooses the LoadBalancerClass. As with Services, neither a new default nor a typo moves a
// Gateway that is already served. current may be nil.
func (m *model) place(g *gateway, annotations map[string]string, current *clusterv1.LoadBalancer) *diag.Problem {
	var have string
	if current != nil && current.DeletionTimestamp == nil {
		have = current.Spec.ClassName
	}
	requested, internal := routing.RequestedClass(annotations, m.defaults.Tenant())
	g.loadBalancer.ClassName = cmp.Or(requested, have, m.defaults.Class())
	switch problem := m.defaults.CheckClass(g.loadBalancer.ClassName); {
	case internal != "" && (requested == "" || problem != nil && requested != have):
		return problemf(gwv1.GatewayReasonInvalidParameters, "the annotation %s requests an internal address, and this cluster has no usable internal class; ask the hub administrator to configure one", internal)
	case problem != nil && have == "":
		return problemf(gwv1.GatewayReasonInvalidParameters, "%s", problem.Message)
	case problem != nil && requested != have:
		g.loadBalancer.ClassName, g.warning = have, diag.Problemf(problem.Reason, "%s. Meanwhile, the Gateway keeps the class %q", problem.Message, have)
	}
	return nil
}

func (m *model) addListenerSet(o *gwv1.ListenerSet) {
	ref := o.Spec.ParentRef
	owner := m.parent(o, gwv1.ParentReference{Group: ref.Group, Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name})
	if owner == nil || owner.kind != kindGateway {
		return
	}
	g := owner.gateway
	p := &parent{Object: o, kind: kindListenerSet, gateway: g}
	g.sets, m.parents[reference{kindListenerSet, keyOf(o)}] = append(g.sets, p), p
	allowed := ptr.Deref(ptr.Deref(g.spec.AllowedListeners, gwv1.AllowedListeners{}).Namespaces, gwv1.ListenerNamespaces{})
	if !m.allowsNamespace(ptr.Deref(allowed.From, gwv1.NamespacesFromNone), allowed.Selector, g.GetNamespace(), o.Namespace) {
		p.rejected = problemf(gwv1.ListenerSetReasonNotAllowed, "Gateway %s does not allow ListenerSets from this namespace; ask its owner to change spec.allowedListeners", keyOf(g))
		return
	}
	for _, l := range o.Spec.Listeners {
		m.addListener(p, gwv1.Listener(l))
	}
}

// parent returns the Gateway or ListenerSet that an object refers to, or nil if it is not Fairlead's.
func (m *model) parent(from client.Object, ref gwv1.ParentReference) *parent {
	if ptr.Deref(ref.Group, gwv1.GroupName) != gwv1.GroupName {
		return nil
	}
	return m.parents[reference{string(ptr.Deref(ref.Kind, kindGateway)), target(from, ref.Namespace, ref.Name)}]
}

// target returns the key of an object that from refers to.
func target(from client.Object, namespace *gwv1.Namespace, name gwv1.ObjectName) syncer.Key {
	return syncer.Key{Namespace: cmp.Or(string(ptr.Deref(namespace, "")), from.GetNamespace()), Name: string(name)}
}

// allowsNamespace reports whether an object in the namespace own accepts one from other.
func (m *model) allowsNamespace(from gwv1.FromNamespaces, selector *metav1.LabelSelector, own, other string) bool {
	if from != gwv1.NamespacesFromSelector {
		return from == gwv1.NamespacesFromAll || from == gwv1.NamespacesFromSame && own == other
	}
	s, err := metav1.LabelSelectorAsSelector(selector)
	namespace := &v1.Namespace{}
	return err == nil && m.in.get(reference{kindNamespace, syncer.Key{Name: other}}, namespace) && s.Matches(labels.Set(namespace.Labels))
}

// checkGrant returns a problem unless an object of the given kind may refer to another.
func (m *model) checkGrant(kind string, from client.Object, to reference) *diag.Problem {
	grants := func(g *gwv1.ReferenceGrant) bool {
		return slices.Contains(g.Spec.From, gwv1.ReferenceGrantFrom{Group: gwv1.GroupName, Kind: gwv1.Kind(kind), Namespace: gwv1.Namespace(from.GetNamespace())}) &&
			slices.ContainsFunc(g.Spec.To, func(t gwv1.ReferenceGrantTo) bool {
				return t.Group == "" && string(t.Kind) == to.kind && (t.Name == nil || string(*t.Name) == to.key.Name)
			})
	}
	if to.key.Namespace == from.GetNamespace() || slices.ContainsFunc(m.grants[to.key.Namespace], grants) {
		return nil
	}
	return problemf(gwv1.RouteReasonRefNotPermitted, "no ReferenceGrant in namespace %s allows this %s to use %s %s; ask the owner of that namespace to create one", to.key.Namespace, kind, to.kind, to.key.Name)
}
