package gateway

import (
	"cmp"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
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

// add adds the problems that are not nil.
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
	model *model
	// objects holds the objects of Kinds as they are before the move.
	objects  map[reference]client.Object
	implicit []*foreignpolicy.Policy
	findings map[string]*Findings
}

// Preview predicts for the command migrate check what would stop working or change if Fairlead served the
// Gateways of all classes. It translates them as the agent would, without writing anything, and returns the
// findings by names such as "HTTPRoute shop/web". It assumes that the move removes parametersRef and the
// ExtensionRef filters of rules, and reports what is lost with them.
func Preview(in PreviewInput) map[string]*Findings {
	p := &preview{
		model:    newModel(in.reader(), &hubState{}, previewDefaults{}),
		objects:  map[reference]client.Object{},
		findings: map[string]*Findings{},
	}
	for i := range in.Objects {
		p.addObject(&in.Objects[i])
	}
	p.model.build(installation{kinds: Kinds()}, p.movedObjects())

	for _, g := range p.model.gateways {
		for _, owner := range g.allParents() {
			p.checkParent(owner)
		}
		p.checkParameters(g)
		p.checkImplicitPolicies(g)
		p.checkSharing(g)
	}
	for _, r := range p.model.routes {
		p.checkRoute(r)
	}
	if !in.Complete {
		p.checkMissingTargets()
	}
	return p.findings
}

func titleOf(kind string, o client.Object) string { return kind + " " + keyOf(o).String() }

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
			p.model.foreignPolicies = append(p.model.foreignPolicies, parsed)
		}
		return
	case runtime.IsStrictDecodingError(err):
		p.findingsFor(titleOf(kind, o)).changef("Fairlead ignores some fields: %v", err)
	case err != nil:
		p.findingsFor(titleOf(kind, o)).blockf("the object is invalid: %v; correct it", err)
		return
	}

	if kind == kindClass {
		typed.SetNamespace("")
	}
	p.objects[reference{kind, keyOf(typed)}] = typed
}

// classOf returns the GatewayClass before the move, or an empty one.
func (p *preview) classOf(spec *gwv1.GatewaySpec) *gwv1.GatewayClass {
	name := string(spec.GatewayClassName)
	if class, ok := p.objects[reference{kindClass, syncer.Key{Name: name}}].(*gwv1.GatewayClass); ok {
		return class
	}
	return &gwv1.GatewayClass{ObjectMeta: metav1.ObjectMeta{Name: name}}
}

// movedObjects returns the objects as they would be after a migration to Fairlead: Gateways have a Fairlead class and
// no parametersRef, and rules have no ExtensionRef filters. Istio's waypoint Gateways are omitted.
func (p *preview) movedObjects() map[reference]client.Object {
	moved := map[reference]client.Object{}
	for ref, o := range p.objects {
		if ref.kind != kindGateway && ref.kind != kindClass {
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
		moved[reference{kindGateway, keyOf(g)}] = g

		class := p.classOf(&g.Spec).DeepCopy()
		if class.Spec.ControllerName != v1alpha1.GatewayController {
			class.Spec = gwv1.GatewayClassSpec{ControllerName: v1alpha1.GatewayController}
			class.Annotations = nil // The Gateway gets another class.
		}
		moved[reference{kindClass, keyOf(class)}] = class
	}
	return moved
}

// checkParent adds to the findings of a Gateway or ListenerSet what Fairlead would reject or ignore in it and its
// listeners.
func (p *preview) checkParent(owner *parent) {
	f := p.findingsFor(titleOf(owner.kind, owner))
	f.add(owner.rejected)
	if g := owner.gateway; owner.kind == kindGateway {
		f.add(g.unresolved, g.unusableAddress)
	} else {
		f.DependsOn = append(f.DependsOn, titleOf(kindGateway, g))
	}

	for _, l := range owner.listeners {
		f.add(l.closed)
		if problem := firstProblem(l.invalid, l.unresolved); problem != nil {
			f.blockf("listener %s: %s", l.Name, problem.Message)
		}
	}
	f.add(p.model.ignoredOfParent(owner)...)
}

// checkImplicitPolicies adds to the findings of g what a migration loses with policies that do not name g, but apply
// to a whole namespace, mesh or controller.
func (p *preview) checkImplicitPolicies(g *gateway) {
	controller := p.classOf(g.spec).Spec.ControllerName
	if controller == v1alpha1.GatewayController {
		return
	}

	f := p.findingsFor(titleOf(kindGateway, g))
	original := p.objects[reference{kindGateway, keyOf(g)}].(*gwv1.Gateway)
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
			"if so, first replace any protection with a RoutePolicy", diagnostic.List(uncertain, maxListedSettings))
	}
}

// checkParameters blocks g if the Gateway or its current GatewayClass has a parametersRef. Fairlead supports
// neither, and the parameters may keep the address internal.
func (p *preview) checkParameters(g *gateway) {
	const format = "Fairlead does not apply the parameters in %s %s; if they set an internal address or source ranges, " +
		"set those in the Gateway's annotations, and then %s"

	f := p.findingsFor(titleOf(kindGateway, g))
	if ref := p.classOf(g.spec).Spec.ParametersRef; ref != nil {
		f.blockf(format, ref.Kind, ref.Name, "change the class")
	}
	original := p.objects[reference{kindGateway, keyOf(g)}].(*gwv1.Gateway)
	if ref := ptr.Deref(original.Spec.Infrastructure, gwv1.GatewayInfrastructure{}).ParametersRef; ref != nil {
		f.blockf(format, ref.Kind, ref.Name, "remove spec.infrastructure.parametersRef")
	}
}

// checkSharing adds a blocker to the findings of g if it shares an address with another Gateway, or asks to, and
// Fairlead would refuse that: both use the same port, or g does not allow the other's namespace.
func (p *preview) checkSharing(g *gateway) {
	f := p.findingsFor(titleOf(kindGateway, g))
	for _, other := range p.model.gateways {
		sameKey := g.loadBalancer.SharingKey != "" && g.loadBalancer.SharingKey == other.loadBalancer.SharingKey
		if other == g || !sameKey && g.wantedAddresses().Intersection(other.wantedAddresses()).Len() == 0 {
			continue
		}

		if g.sockets().Intersection(other.sockets()).Len() > 0 {
			f.blockf("it shares an address and a port with Gateway %s; make one a ListenerSet of the other", keyOf(other))
			return
		}
		admitted := sets.New(g.loadBalancer.SharingNamespaces...).Insert(g.GetNamespace())
		if !admitted.HasAny("*", other.GetNamespace()) {
			f.blockf("it shares an address with Gateway %s; add %s to the annotation %s",
				keyOf(other), other.GetNamespace(), v1alpha1.AnnotationSharingNamespaces)
			return
		}
	}
}

func (g *gateway) wantedAddresses() sets.Set[string] {
	if len(g.loadBalancer.Addresses) > 0 {
		return sets.New(g.loadBalancer.Addresses...)
	}
	return sets.New(g.publishedAddresses()...)
}

func (g *gateway) sockets() sets.Set[socket] {
	sockets := sets.New[socket]()
	for _, p := range g.allParents() {
		sockets = sockets.Union(p.ownSockets())
	}
	return sockets
}

// checkRoute adds to the findings of r what would stop working or change after a migration to Fairlead. It skips
// routes that only configure a mesh. If no parent of r is known, it checks the rules against a placeholder Gateway.
func (p *preview) checkRoute(r *route) {
	outsideMesh := func(ref gwv1.ParentReference) bool { return ptr.Deref(ref.Kind, "") != kindService }
	if !slices.ContainsFunc(r.parentRefs, outsideMesh) && !usesDefaultGateways(r.defaultScope()) {
		return
	}

	f := p.findingsFor(titleOf(r.kind, r))
	if len(r.parentRefs) == 0 {
		f.blockf("no Gateway serves a route without spec.parentRefs; add one")
	}
	for _, ref := range r.parentRefs {
		kind := string(ptr.Deref(ref.Kind, kindGateway))
		title := kind + " " + targetKey(r, ref.Namespace, ref.Name).String()
		switch {
		case p.model.findParent(r, ref) != nil:
			f.DependsOn = append(f.DependsOn, title)
		case kind == kindGateway || kind == kindListenerSet:
			f.changef("its parent %s was not found, so the listeners and their policies were not checked", title)
		case kind != kindService:
			f.blockf("its parent %s is not supported; use a Gateway or ListenerSet", title)
		}
	}
	for _, a := range r.attachments {
		f.add(a.rejected)
	}

	for _, b := range r.bindings {
		p.checkBinding(f, b)
	}
	if len(r.bindings) == 0 {
		standIn := &gateway{spec: &gwv1.GatewaySpec{}}
		standIn.parent = &parent{Object: &gwv1.Gateway{}, kind: kindGateway, gateway: standIn}
		b := &binding{model: p.model, route: r, gateway: standIn, backends: map[string]backend{}}
		b.translate()
		p.checkBinding(f, b)
	}
}

// checkBinding adds to f what Fairlead would reject or ignore when it serves a route on one Gateway. The model lacks
// the route's ExtensionRef filters, so it reads those from the original object.
func (p *preview) checkBinding(f *Findings, b *binding) {
	f.Blockers = append(f.Blockers, b.dropped...)
	if len(b.dropped) == 0 {
		f.add(b.rejected, b.warning)
	}
	f.add(b.unresolved)
	f.add(b.ignored()...)

	for _, rule := range newRoute(p.objects[b.route.subject()]).rules {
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
	for _, foreign := range p.model.foreignPolicies {
		for _, t := range foreign.Targets {
			if t.Kind != kindService && !p.hasTarget(t) {
				target := fmt.Sprintf("the %s %s, which is not in the files", t.Kind, cmp.Or(t.Name, "that it selects"))
				p.findingsFor(foreign.Title).add(ignoredPolicy(foreign, target))
			}
		}
	}
}

func (p *preview) hasTarget(t foreignpolicy.Target) bool {
	for ref, o := range p.objects {
		if t.Selects(ref.kind, o) {
			return true
		}
	}
	return false
}
