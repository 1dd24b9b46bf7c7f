package gatewaygraph

import (
	"cmp"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Findings predicts what happens to an object if Fairlead serves all Gateways.
type Findings struct {
	// Blockers says what stops working or loses a protection. Changes holds the other differences.
	Blockers, Changes []string
	// DependsOn names the parents whose findings also concern this one.
	DependsOn []string
}

func (f *Findings) blockf(format string, args ...any) {
	f.Blockers = append(f.Blockers, fmt.Sprintf(format, args...))
}

func (f *Findings) changef(format string, args ...any) {
	f.Changes = append(f.Changes, fmt.Sprintf(format, args...))
}

// add counts an ignored setting as a change, and any other problem as a blocker. Problems may be nil.
func (f *Findings) add(problems ...*diagnostic.Problem) {
	for _, problem := range problems {
		switch {
		case problem == nil:
		case problem.Reason == feedback.ReasonSettingIgnored:
			f.Changes = append(f.Changes, problem.Message)
		default:
			f.Blockers = append(f.Blockers, problem.Message)
		}
	}
}

type preview struct {
	graph *Graph
	// objects holds the objects of Kinds as they are before the move.
	objects  map[ObjectRef]Object
	implicit []*foreignpolicy.Policy
	findings map[string]*Findings
}

// Preview predicts for the command migrate check what would stop working or change if Fairlead served the
// Gateways of all classes. It translates them as the agent would, without writing anything, and returns the
// findings by names such as "HTTPRoute shop/web". It assumes that the move removes parametersRef and the
// ExtensionRef filters of rules, and reports what is lost with them.
func Preview(in PreviewInput) map[string]*Findings {
	p := &preview{
		graph:    New(in.reader(), HubObjects{}, previewDefaults{}),
		objects:  map[ObjectRef]Object{},
		findings: map[string]*Findings{},
	}
	for i := range in.Objects {
		p.addObject(&in.Objects[i])
	}
	p.graph.Build(p.movedObjects())

	for _, g := range p.graph.Gateways {
		for _, owner := range g.AllParents() {
			p.checkParent(owner)
		}
		p.checkParameters(g)
		p.checkImplicitPolicies(g)
		p.checkSharing(g)
	}
	for _, r := range p.graph.Routes {
		p.checkRoute(r)
	}
	if !in.Complete {
		p.checkMissingTargets()
	}
	return p.findings
}

func titleOf(kind string, o Object) string { return kind + " " + keyOf(o).String() }

func (p *preview) findingsFor(title string) *Findings {
	if p.findings[title] == nil {
		p.findings[title] = &Findings{}
	}
	return p.findings[title]
}

// addObject stores one input object of a migration preview. Gateway API objects and RoutePolicies are decoded, and
// decoding errors go into their findings. Any other object is kept as a possible policy of another implementation.
func (p *preview) addObject(o *unstructured.Unstructured) {
	kind := o.GetKind()
	typed, err := decode(o)
	switch {
	case typed == nil:
		parsed := foreignpolicy.Parse(o)
		if parsed.Implicit != nil {
			p.implicit = append(p.implicit, parsed)
		}
		if len(parsed.Targets) > 0 {
			p.graph.ForeignPolicies = append(p.graph.ForeignPolicies, parsed)
		}
		return
	case runtime.IsStrictDecodingError(err):
		p.findingsFor(titleOf(kind, o)).changef("Fairlead ignores some fields: %v", err)
	case err != nil:
		p.findingsFor(titleOf(kind, o)).blockf("the object is invalid: %v; correct it", err)
		return
	}

	if kind == KindGatewayClass {
		typed.SetNamespace("")
	}
	p.objects[ObjectRef{kind, keyOf(typed)}] = typed
}

// classOf returns the GatewayClass before the move, or an empty one.
func (p *preview) classOf(spec *gwv1.GatewaySpec) *gwv1.GatewayClass {
	name := string(spec.GatewayClassName)
	if class, ok := p.objects[ObjectRef{KindGatewayClass, types.NamespacedName{Name: name}}].(*gwv1.GatewayClass); ok {
		return class
	}
	return &gwv1.GatewayClass{ObjectMeta: metav1.ObjectMeta{Name: name}}
}

// movedObjects returns the objects as they would be after a migration to Fairlead: Gateways have a Fairlead class and
// no parametersRef, and rules have no ExtensionRef filters. Istio's waypoint Gateways are omitted.
func (p *preview) movedObjects() map[ObjectRef]Object {
	moved := map[ObjectRef]Object{}
	for ref, o := range p.objects {
		if ref.Kind != KindGateway && ref.Kind != KindGatewayClass {
			moved[ref] = withoutExtensions(o)
		}
	}

	for _, original := range objectsOf[*gwv1.Gateway](p.objects) {
		if original.Spec.GatewayClassName == "istio-waypoint" {
			continue // It serves a mesh.
		}
		g := original.DeepCopy()
		if g.Spec.Infrastructure != nil {
			g.Spec.Infrastructure.ParametersRef = nil
		}
		moved[ObjectRef{KindGateway, keyOf(g)}] = g

		class := p.classOf(&g.Spec).DeepCopy()
		if class.Spec.ControllerName != v1alpha1.GatewayController {
			class.Spec = gwv1.GatewayClassSpec{ControllerName: v1alpha1.GatewayController}
			class.Annotations = nil // The Gateway gets another class.
		}
		moved[ObjectRef{KindGatewayClass, keyOf(class)}] = class
	}
	return moved
}

// checkParent adds to the findings of a Gateway or ListenerSet what Fairlead would reject or ignore in it and its
// listeners.
func (p *preview) checkParent(owner *Parent) {
	f := p.findingsFor(titleOf(owner.Kind, owner))
	f.add(owner.Rejected)
	if g := owner.Gateway; owner.Kind == KindGateway {
		f.add(g.unresolved, g.UnusableAddress)
	} else {
		f.DependsOn = append(f.DependsOn, titleOf(KindGateway, g))
	}

	for _, l := range owner.Listeners {
		f.add(l.Closed)
		if problem := diagnostic.First(l.Invalid, l.Unresolved); problem != nil {
			f.blockf("listener %s: %s", l.Name, problem.Message)
		}
	}
	f.add(p.graph.IgnoredOfParent(owner)...)
}

// checkImplicitPolicies adds to the findings of g what a migration loses with policies that do not name g, but apply
// to a whole namespace, mesh or controller.
func (p *preview) checkImplicitPolicies(g *Gateway) {
	controller := p.classOf(g.spec).Spec.ControllerName
	if controller == v1alpha1.GatewayController {
		return
	}

	f := p.findingsFor(titleOf(KindGateway, g))
	original := p.objects[ObjectRef{KindGateway, keyOf(g)}].(*gwv1.Gateway)
	var uncertain []string
	for _, foreign := range p.implicit {
		switch foreign.Implicit.Reach(original, string(controller)) {
		case foreignpolicy.Applies:
			f.add(ignoredPolicy(foreign, "the current Pods of this Gateway"))
		case foreignpolicy.MayApply:
			uncertain = append(uncertain, foreign.Title)
		case foreignpolicy.DoesNotApply:
		}
	}
	if len(uncertain) > 0 {
		f.changef("%s may apply to the Gateway's current Pods, for example from the root namespace of a mesh; "+
			"if so, first replace any protection with a RoutePolicy", diagnostic.List(uncertain, MaxListedSettings))
	}
}

// checkParameters blocks g if the Gateway or its current GatewayClass has a parametersRef. Fairlead supports
// neither, and the parameters may keep the address internal.
func (p *preview) checkParameters(g *Gateway) {
	const format = "Fairlead does not apply the parameters in %s %s; if they set an internal address or source ranges, " +
		"set those in the Gateway's annotations, and then %s"

	f := p.findingsFor(titleOf(KindGateway, g))
	if ref := p.classOf(g.spec).Spec.ParametersRef; ref != nil {
		f.blockf(format, ref.Kind, ref.Name, "change the class")
	}
	original := p.objects[ObjectRef{KindGateway, keyOf(g)}].(*gwv1.Gateway)
	if ref := ptr.Deref(original.Spec.Infrastructure, gwv1.GatewayInfrastructure{}).ParametersRef; ref != nil {
		f.blockf(format, ref.Kind, ref.Name, "remove spec.infrastructure.parametersRef")
	}
}

// checkSharing adds a blocker to the findings of g if it shares an address with another Gateway, or asks to, and
// Fairlead would refuse that: both use the same port, or g does not allow the other's namespace.
func (p *preview) checkSharing(g *Gateway) {
	f := p.findingsFor(titleOf(KindGateway, g))
	for _, other := range p.graph.Gateways {
		sameKey := g.LoadBalancer.SharingKey != "" && g.LoadBalancer.SharingKey == other.LoadBalancer.SharingKey
		if other == g || !sameKey && g.wantedAddresses().Intersection(other.wantedAddresses()).Len() == 0 {
			continue
		}

		if g.sockets().Intersection(other.sockets()).Len() > 0 {
			f.blockf("it shares an address and a port with Gateway %s; make one a ListenerSet of the other", keyOf(other))
			return
		}
		admitted := sets.New(g.LoadBalancer.SharingNamespaces...).Insert(g.GetNamespace())
		if !admitted.HasAny("*", other.GetNamespace()) {
			f.blockf("it shares an address with Gateway %s; add %s to the annotation %s",
				keyOf(other), other.GetNamespace(), v1alpha1.AnnotationSharingNamespaces)
			return
		}
	}
}

func (g *Gateway) wantedAddresses() sets.Set[string] {
	if len(g.LoadBalancer.Addresses) > 0 {
		return sets.New(g.LoadBalancer.Addresses...)
	}
	return sets.New(g.PublishedAddresses()...)
}

func (g *Gateway) sockets() sets.Set[Socket] {
	sockets := sets.New[Socket]()
	for _, p := range g.AllParents() {
		sockets = sockets.Union(p.ownSockets())
	}
	return sockets
}

// checkRoute adds to the findings of r what would stop working or change after a migration to Fairlead. It skips
// routes that only configure a mesh. If no parent of r is known, it checks the rules against a placeholder Gateway.
func (p *preview) checkRoute(r *Route) {
	outsideMesh := func(ref gwv1.ParentReference) bool { return ptr.Deref(ref.Kind, "") != KindService }
	if !slices.ContainsFunc(r.parentRefs, outsideMesh) && !usesDefaultGateways(r.defaultScope()) {
		return
	}

	f := p.findingsFor(titleOf(r.Kind, r))
	if len(r.parentRefs) == 0 {
		f.blockf("no Gateway serves a route without spec.parentRefs; add one")
	}
	for _, ref := range r.parentRefs {
		kind := string(ptr.Deref(ref.Kind, KindGateway))
		title := kind + " " + targetKey(r, ref.Namespace, ref.Name).String()
		switch {
		case p.graph.findParent(r, ref) != nil:
			f.DependsOn = append(f.DependsOn, title)
		case kind == KindGateway || kind == KindListenerSet:
			f.changef("its parent %s was not found, so the listeners and their policies were not checked", title)
		case kind != KindService:
			f.blockf("its parent %s is not supported; use a Gateway or ListenerSet", title)
		}
	}
	for _, a := range r.Attachments {
		f.add(a.Rejected)
	}

	for _, b := range r.Bindings {
		p.checkBinding(f, b)
	}
	if len(r.Bindings) == 0 {
		standIn := &Gateway{spec: &gwv1.GatewaySpec{}}
		standIn.Parent = &Parent{Object: &gwv1.Gateway{}, Kind: KindGateway, Gateway: standIn}
		b := &Binding{graph: p.graph, Route: r, Gateway: standIn, Backends: map[string]Backend{}}
		b.translate()
		p.checkBinding(f, b)
	}
}

// checkBinding adds to f what Fairlead would reject or ignore when it serves a route on one Gateway. The graph lacks
// the route's ExtensionRef filters, so it reads those from the original object.
func (p *preview) checkBinding(f *Findings, b *Binding) {
	f.Blockers = append(f.Blockers, b.Dropped...)
	if len(b.Dropped) == 0 {
		f.add(b.Rejected, b.Warning)
	}
	f.add(b.Unresolved)
	f.add(b.Ignored()...)

	for _, rule := range newRoute(p.objects[b.Route.Ref()]).rules {
		for _, filter := range rule.Filters {
			if ref := filter.ExtensionRef; ref != nil {
				f.blockf("every request to a rule with the filter %s %s gets status 500; replace the filter, and remove it "+
					"(if it restricts access, only once the old Gateway has stopped)", ref.Kind, ref.Name)
			}
		}
	}
}

// checkMissingTargets blocks the policies of other implementations whose target is not among the manifests, for
// example because a Helm chart creates it. The target has no findings, so the policy gets its own.
func (p *preview) checkMissingTargets() {
	for _, foreign := range p.graph.ForeignPolicies {
		for _, t := range foreign.Targets {
			if t.Kind != KindService && !p.hasTarget(t) {
				target := fmt.Sprintf("the %s %s, which is not in the files", t.Kind, cmp.Or(t.Name, "that it selects"))
				p.findingsFor(foreign.Title).add(ignoredPolicy(foreign, target))
			}
		}
	}
}

func (p *preview) hasTarget(t foreignpolicy.Target) bool {
	for ref, o := range p.objects {
		if t.Selects(ref.Kind, o) {
			return true
		}
	}
	return false
}
