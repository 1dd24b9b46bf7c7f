package gateway

import (
	"net/netip"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// parent is a Gateway or ListenerSet.
type parent struct {
	client.Object
	kind      string
	gateway   *gateway
	listeners []*listener
	// rejected is set if none of the listeners is served.
	rejected *diagnostic.Problem
}

// hubName returns the name of the LoadBalancer or Route for a parent.
func (p *parent) hubName() string { return hubname.Hashed(p.GetName(), p.kind, p.GetNamespace()) }

func (p *parent) hubID() hubID { return hubID{p.hubName(), hubname.OriginFor(p.kind, keyOf(p))} }

type gateway struct {
	*parent
	spec   *gwv1.GatewaySpec
	status *gwv1.GatewayStatus
	// current is the Gateway's LoadBalancer in the hub, or nil.
	current *clusterv1.LoadBalancer
	// listenerSets holds the ListenerSets that refer to the Gateway, oldest first.
	listenerSets []*parent

	// allAnnotations includes those of the GatewayClass and of spec.infrastructure.
	allAnnotations     map[string]string
	invalidAnnotations []lbaddress.Invalid

	class lbclass.Choice
	// classRequest is what class was chosen for. It is nil if the Gateway just keeps its class.
	classRequest *lbclass.Request
	// loadBalancer has no class and no ports yet.
	loadBalancer clusterv1.LoadBalancerSpec
	// clientCertificate names the RouteCertificate for backends. unresolved says why its Secret is unusable.
	clientCertificate string
	unresolved        *diagnostic.Problem
	// warning describes a setting that is ignored. unusableAddress concerns the requested addresses.
	warning, unusableAddress *diagnostic.Problem
}

// allParents returns the Gateway and its ListenerSets, in order of precedence.
func (g *gateway) allParents() []*parent { return append([]*parent{g.parent}, g.listenerSets...) }

// addGateway adds a Gateway and its listeners to the model if it belongs to Fairlead. An invalid Gateway is
// added too, with the reason in g.rejected, so that its status can report it. class is nil if its GatewayClass
// does not exist.
func (m *model) addGateway(o *gwv1.Gateway, class *gwv1.GatewayClass) {
	g := &gateway{spec: &o.Spec, status: &o.Status}
	g.parent = &parent{Object: o, kind: kindGateway, gateway: g}
	g.current = findOwn(m.hub.loadBalancers, g.hubID())
	if o.DeletionTimestamp != nil || !g.belongsToFairlead(class) {
		return
	}
	m.gateways = append(m.gateways, g)
	m.parents[reference{kindGateway, keyOf(o)}] = g.parent

	if class != nil {
		g.rejected = m.configure(g, class)
	} else {
		g.rejected = m.configureWithoutClass(g)
	}
	g.rejected = firstProblem(
		unsupportedVersion(m.crds.Problems),
		checkReadable(gwv1.GatewayReasonInvalid, kindGateway, o),
		checkDefaultRoutability(o),
		g.rejected,
	)
	if g.rejected == nil && g.current == nil {
		g.rejected = m.reserveLoadBalancer(g.hubName())
	}
	if o.Spec.TLS != nil && o.Spec.TLS.Backend != nil && o.Spec.TLS.Backend.ClientCertificateRef != nil {
		ref := *o.Spec.TLS.Backend.ClientCertificateRef
		g.clientCertificate, g.unresolved = m.addCertificate(g.parent, ref, string(gwv1.GatewayReasonInvalidClientCertificateRef))
	}
	for _, spec := range o.Spec.Listeners {
		m.addListener(g.parent, spec)
	}
}

// reserveLoadBalancer claims the name for a Gateway's new LoadBalancer. Names are hashed and can collide, so it
// returns a problem if another Gateway already has or has claimed the name.
func (m *model) reserveLoadBalancer(name string) *diagnostic.Problem {
	if m.hub.loadBalancers[name] != nil || m.newLoadBalancers.Has(name) {
		return problemf(clusterv1.ReasonNameConflict, "another Gateway has the load balancer name %s; rename this Gateway", name)
	}
	m.newLoadBalancers.Insert(name)
	return nil
}

// belongsToFairlead is also true after the GatewayClass was deleted, if the Gateway has a LoadBalancer.
func (g *gateway) belongsToFairlead(class *gwv1.GatewayClass) bool {
	if class != nil {
		return class.Spec.ControllerName == v1alpha1.GatewayController
	}
	return g.current != nil && g.current.Annotations[v1alpha1.AnnotationOriginUID] == string(g.GetUID())
}

// configure derives the settings of the LoadBalancer, and returns why the Gateway cannot be accepted.
func (m *model) configure(g *gateway, class *gwv1.GatewayClass) *diagnostic.Problem {
	annotations := g.annotations(class.Annotations)
	g.allAnnotations = annotations
	addressProblem := g.setAddresses(annotations)
	rangeProblem := g.setSourceRanges(annotations)
	classProblem := m.selectClass(g, lbclass.RequestOf(annotations))
	return firstProblem(g.checkParameters(), checkGatewayClass(class), addressProblem, rangeProblem, classProblem)
}

// configureWithoutClass is like configure, for a Gateway whose GatewayClass was deleted. Its restrictions
// and addresses may have come from the annotations of that class, so it keeps those of its LoadBalancer.
func (m *model) configureWithoutClass(g *gateway) *diagnostic.Problem {
	var closedProblem *diagnostic.Problem
	if len(g.current.Spec.Ports) == 0 {
		closedProblem = problemf(gwv1.GatewayReasonInvalidParameters, "GatewayClass %s does not exist; create it", g.spec.GatewayClassName)
	}

	ofClass := map[string]string{
		v1alpha1.AnnotationAddressPool:           strings.Join(g.current.Spec.AddressPools, ","),
		v1alpha1.AnnotationSharingKey:            g.current.Spec.SharingKey,
		v1alpha1.AnnotationSharingNamespaces:     strings.Join(g.current.Spec.SharingNamespaces, ","),
		v1.AnnotationLoadBalancerSourceRangesKey: strings.Join(g.current.Spec.SourceRanges, ","),
	}
	if len(g.spec.Addresses) == 0 {
		ofClass[v1alpha1.AnnotationAddresses] = strings.Join(g.current.Spec.Addresses, ",")
	}
	annotations := g.annotations(ofClass)
	g.allAnnotations = annotations
	addressProblem := g.setAddresses(annotations)
	rangeProblem := g.setSourceRanges(annotations)

	var classProblem *diagnostic.Problem
	if request := lbclass.RequestOf(annotations); request.InternalBy() != "" {
		classProblem = m.selectClass(g, request)
	} else {
		current := lbclass.CurrentOf(g.current)
		g.class = lbclass.Choice{Outcome: lbclass.Selected, Class: current.Class, Record: current.Record}
	}
	return firstProblem(g.checkParameters(), closedProblem, addressProblem, rangeProblem, classProblem)
}

// annotations merges those of the GatewayClass, the Gateway and its spec.infrastructure. The last wins.
func (g *gateway) annotations(ofClass map[string]string) map[string]string {
	merged := labels.Merge(ofClass, g.GetAnnotations())
	if g.spec.Infrastructure != nil {
		for key, value := range g.spec.Infrastructure.Annotations {
			merged[string(key)] = string(value)
		}
	}
	return merged
}

func checkGatewayClass(class *gwv1.GatewayClass) *diagnostic.Problem {
	if class.Spec.ParametersRef == nil {
		return checkReadable(gwv1.GatewayClassReasonInvalidParameters, kindClass, class)
	}
	return problemf(gwv1.GatewayClassReasonInvalidParameters,
		"GatewayClass %s has spec.parametersRef, but Fairlead has no parameters; replace them with annotations and RoutePolicies", class.Name)
}

func (g *gateway) checkParameters() *diagnostic.Problem {
	if g.spec.Infrastructure == nil || g.spec.Infrastructure.ParametersRef == nil {
		return nil
	}
	return problemf(gwv1.GatewayReasonInvalidParameters,
		"spec.infrastructure.parametersRef is set, but Fairlead has no parameters; replace them with annotations and RoutePolicies")
}

// setSourceRanges limits the clients of a Gateway's LoadBalancer to the CIDRs in the source ranges annotation
// that Services also use. An invalid entry rejects the Gateway, because ignoring it could admit all clients.
func (g *gateway) setSourceRanges(annotations map[string]string) *diagnostic.Problem {
	const key = v1.AnnotationLoadBalancerSourceRangesKey
	for text := range strings.FieldsSeq(strings.ReplaceAll(annotations[key], ",", " ")) {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return problemf(gwv1.GatewayReasonInvalidParameters, "%q in the annotation %s is not a CIDR; correct it", text, key)
		}
		g.loadBalancer.SourceRanges = append(g.loadBalancer.SourceRanges, prefix.Masked().String())
	}
	return nil
}

func (m *model) chooseClass(g *gateway, request lbclass.Request) lbclass.Choice {
	var current lbclass.Current
	if g.current != nil && g.current.DeletionTimestamp == nil {
		current = lbclass.CurrentOf(g.current)
	}
	settings := lbclass.Settings{Tenant: m.defaults.Tenant(), Default: m.defaults.Class(), Check: m.defaults.CheckClass}
	return lbclass.Select(request, current, settings)
}

// selectClass selects the LoadBalancerClass, and returns why the Gateway cannot be served in any.
func (m *model) selectClass(g *gateway, request lbclass.Request) *diagnostic.Problem {
	request.Pinned = request.Pinned || len(g.loadBalancer.Addresses)+len(g.loadBalancer.AddressPools) > 0
	g.classRequest = &request
	g.class = m.chooseClass(g, request)

	problem := g.class.Problem
	switch g.class.Outcome {
	case lbclass.NoInternalClass:
		return problemf(gwv1.GatewayReasonInvalidParameters, "the annotation %s requests an internal address, "+
			"and this cluster has no usable internal class; ask the hub administrator to configure one", request.InternalBy())
	case lbclass.Unusable:
		return withReason(gwv1.GatewayReasonInvalidParameters, problem)
	case lbclass.Blocked:
		g.warning = problemf(problem.Reason, "%s. Meanwhile, the Gateway keeps the class %q", problem.Message, g.class.Class)
	}
	return nil
}

// addListenerSet adds a ListenerSet, which contributes listeners to a Gateway, if that Gateway belongs to
// Fairlead. A set from a namespace that the Gateway does not allow is added without listeners, so that its
// status can report the refusal.
func (m *model) addListenerSet(o *gwv1.ListenerSet) {
	ref := o.Spec.ParentRef
	owner := m.findParent(o, gwv1.ParentReference{Group: ref.Group, Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name})
	if owner == nil || owner.kind != kindGateway {
		return
	}
	g := owner.gateway
	set := &parent{Object: o, kind: kindListenerSet, gateway: g}
	g.listenerSets = append(g.listenerSets, set)
	m.parents[reference{kindListenerSet, keyOf(o)}] = set

	if !m.allowsListenerSet(g, o.Namespace) {
		set.rejected = problemf(gwv1.ListenerSetReasonNotAllowed,
			"Gateway %s does not allow ListenerSets from this namespace; ask its owner to change spec.allowedListeners", keyOf(g))
		return
	}
	set.rejected = checkReadable(gwv1.ListenerSetReasonInvalid, kindListenerSet, o)
	for _, entry := range o.Spec.Listeners {
		m.addListener(set, gwv1.Listener(entry))
	}
}

func (m *model) allowsListenerSet(g *gateway, namespace string) bool {
	if g.spec.AllowedListeners == nil || g.spec.AllowedListeners.Namespaces == nil {
		return false
	}
	allowed := g.spec.AllowedListeners.Namespaces
	return m.allowsNamespace(ptr.Deref(allowed.From, gwv1.NamespacesFromNone), allowed.Selector, g.GetNamespace(), namespace)
}
