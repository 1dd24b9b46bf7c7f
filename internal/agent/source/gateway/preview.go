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

// Verdict predicts what happens to an object if Fairlead serves all Gateways.
type Verdict struct {
	// Blockers says what stops working or loses a protection. Changes holds the other differences.
	Blockers, Changes []string
	// DependsOn names the parents and foreign objects whose verdicts also concern this one.
	DependsOn []string
}

func (v *Verdict) blockf(format string, args ...any) {
	v.Blockers = append(v.Blockers, fmt.Sprintf(format, args...))
}

func (v *Verdict) changef(format string, args ...any) {
	v.Changes = append(v.Changes, fmt.Sprintf(format, args...))
}

// add adds the problems that are not nil.
func (v *Verdict) add(problems ...*diagnostic.Problem) {
	for _, problem := range problems {
		switch {
		case problem == nil:
		case problem.Reason == feedback.ReasonSettingIgnored:
			v.Changes = append(v.Changes, problem.Message)
		default:
			v.Blockers = append(v.Blockers, problem.Message)
		}
	}
}

type preview struct {
	model *model
	// objects holds the objects of Kinds as they are before the move, and foreign all others.
	objects  map[reference]client.Object
	foreign  map[foreignpolicy.ID]*unstructured.Unstructured
	implicit []*foreignpolicy.Policy
	verdicts map[string]*Verdict
}

// Preview predicts for the command migrate check what would stop working or change if Fairlead served the
// Gateways of all classes. It translates them as the agent would, without writing anything, and returns the
// verdicts by names such as "HTTPRoute shop/web". It assumes that the move removes parametersRef and the
// ExtensionRef filters of rules, and reports what is lost with them.
func Preview(in PreviewInput) map[string]*Verdict {
	p := &preview{
		model:    newModel(in.reader(), &hubState{}, previewDefaults{}),
		objects:  map[reference]client.Object{},
		foreign:  map[foreignpolicy.ID]*unstructured.Unstructured{},
		verdicts: map[string]*Verdict{},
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
	return p.verdicts
}

func titleOf(kind string, o client.Object) string { return kind + " " + keyOf(o).String() }

func (p *preview) verdict(title string) *Verdict {
	if p.verdicts[title] == nil {
		p.verdicts[title] = &Verdict{}
	}
	return p.verdicts[title]
}

// addObject stores one input object of a migration preview. Gateway API objects and RoutePolicies are decoded, and
// decoding errors go into their verdicts. Any other object is kept as a possible policy of another implementation.
func (p *preview) addObject(o *unstructured.Unstructured) {
	kind := o.GetKind()
	typed, err := decode(o)
	switch {
	case typed == nil:
		parsed := foreignpolicy.Parse(o)
		p.foreign[parsed.ID] = o
		if parsed.Implicit != nil {
			p.implicit = append(p.implicit, parsed)
		}
		if len(parsed.Targets) > 0 {
			p.model.foreignPolicies = append(p.model.foreignPolicies, parsed)
		}
		return
	case runtime.IsStrictDecodingError(err):
		p.verdict(titleOf(kind, o)).changef("Fairlead ignores some fields: %v", err)
	case err != nil:
		p.verdict(titleOf(kind, o)).blockf("the object is invalid: %v; correct it", err)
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

// checkParent adds to the verdict of a Gateway or ListenerSet what Fairlead would reject or ignore in it and its
// listeners.
func (p *preview) checkParent(owner *parent) {
	v := p.verdict(titleOf(owner.kind, owner))
	v.add(owner.rejected)
	if g := owner.gateway; owner.kind == kindGateway {
		v.add(g.unresolved, g.unusableAddress)
	} else {
		v.DependsOn = append(v.DependsOn, titleOf(kindGateway, g))
	}

	for _, l := range owner.listeners {
		v.add(l.closed)
		if problem := firstProblem(l.invalid, l.unresolved); problem != nil {
			v.blockf("listener %s: %s", l.Name, problem.Message)
		}
	}
	v.add(p.model.ignoredOfParent(owner)...)
	p.addForeignChanges(v, p.model.foreignUses(owner.targetedScopes)...)
}

// addForeignChanges reports the effects of losing other implementations' policies that do not block a migration. A
// setting that restricts nothing goes into the policy's own verdict, on which v then depends. If Fairlead's settings
// replace all restrictions of a policy, v asks the user to compare them.
func (p *preview) addForeignChanges(v *Verdict, uses ...foreignUse) {
	for _, use := range uses {
		title := use.policy.String()
		var changes Verdict
		for _, setting := range use.policy.Settings {
			if setting.Needs == foreignpolicy.None {
				changes.changef("Fairlead ignores %s; %s", setting.Field, cmp.Or(setting.Advice, "its own defaults apply"))
			} else if len(lostProtections(use)) == 0 {
				v.changef("%s of %s is replaced by %s; check that both admit the same requests", setting.Field, title, setting.Needs)
			}
		}
		if len(changes.Changes) > 0 {
			p.verdicts[title] = &changes
			v.DependsOn = append(v.DependsOn, title)
		}
	}
}

// checkUse adds what is lost with a foreign object that does not name its targets.
func (p *preview) checkUse(v *Verdict, use foreignUse) {
	v.add(lostProtections(use)...)
	p.addForeignChanges(v, use)
}

// checkImplicitPolicies adds to the verdict of g what a migration loses with policies that do not name g, but apply
// to a whole namespace, mesh or controller.
func (p *preview) checkImplicitPolicies(g *gateway) {
	controller := p.classOf(g.spec).Spec.ControllerName
	if controller == v1alpha1.GatewayController {
		return
	}

	v := p.verdict(titleOf(kindGateway, g))
	original := p.objects[reference{kindGateway, keyOf(g)}].(*gwv1.Gateway)
	var uncertain []string
	for _, foreign := range p.implicit {
		switch foreign.Implicit.Reach(original, string(controller)) {
		case foreignpolicy.Applies:
			p.checkUse(v, foreignUse{foreign, g.scopes(wholeTarget)})
		case foreignpolicy.MayApply:
			uncertain = append(uncertain, foreign.String())
		case foreignpolicy.DoesNotApply:
		}
	}
	if len(uncertain) > 0 {
		v.changef("%s may apply to the Gateway's current Pods, for example from the root namespace of a mesh; "+
			"if so, first replace any protection with a RoutePolicy", diagnostic.List(uncertain, maxListedSettings))
	}
}

func foreignID(ref gwv1.LocalObjectReference, namespace string) foreignpolicy.ID {
	return foreignpolicy.ID{Group: string(ref.Group), Kind: string(ref.Kind), Namespace: namespace, Name: string(ref.Name)}
}

// checkParameters adds to the verdict of g what a migration loses with the parametersRef of the Gateway or its
// current GatewayClass. Fairlead supports neither.
func (p *preview) checkParameters(g *gateway) {
	v := p.verdict(titleOf(kindGateway, g))
	check := func(group gwv1.Group, kind gwv1.Kind, namespace, name string) {
		id := foreignpolicy.ID{Group: string(group), Kind: string(kind), Namespace: namespace, Name: name}
		if o := p.foreign[id]; o != nil {
			if _, known := foreignpolicy.Find(o.GroupVersionKind().GroupKind()); known {
				p.checkUse(v, foreignUse{foreignpolicy.Parse(o), g.scopes(wholeTarget)})
				return
			}
		}
		v.changef("the parameters in %s were not checked, and no longer apply; "+
			"if they set an internal address or source ranges, use the Gateway's annotations", id)
	}

	if ref := p.classOf(g.spec).Spec.ParametersRef; ref != nil {
		check(ref.Group, ref.Kind, string(ptr.Deref(ref.Namespace, "")), ref.Name)
	}
	original := p.objects[reference{kindGateway, keyOf(g)}].(*gwv1.Gateway)
	if ref := ptr.Deref(original.Spec.Infrastructure, gwv1.GatewayInfrastructure{}).ParametersRef; ref != nil {
		check(ref.Group, ref.Kind, g.GetNamespace(), ref.Name)
		v.changef("remove spec.infrastructure.parametersRef when you change the class; Fairlead accepts no Gateway that has it")
	}
}

// checkSharing adds a blocker to the verdict of g if it shares an address with another Gateway, or asks to, and
// Fairlead would refuse that: both use the same port, or g does not allow the other's namespace.
func (p *preview) checkSharing(g *gateway) {
	v := p.verdict(titleOf(kindGateway, g))
	for _, other := range p.model.gateways {
		sameKey := g.loadBalancer.SharingKey != "" && g.loadBalancer.SharingKey == other.loadBalancer.SharingKey
		if other == g || !sameKey && g.wantedAddresses().Intersection(other.wantedAddresses()).Len() == 0 {
			continue
		}

		if g.sockets().Intersection(other.sockets()).Len() > 0 {
			v.blockf("it shares an address and a port with Gateway %s; make one a ListenerSet of the other", keyOf(other))
			return
		}
		admitted := sets.New(g.loadBalancer.SharingNamespaces...).Insert(g.GetNamespace())
		if !admitted.HasAny("*", other.GetNamespace()) {
			v.blockf("it shares an address with Gateway %s; add %s to the annotation %s",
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
	for _, s := range g.scopes(wholeTarget) {
		sockets.Insert(s.listener.socket())
	}
	return sockets
}

// checkRoute adds to the verdict of r what would stop working or change after a migration to Fairlead. It skips
// routes that only configure a mesh. If no parent of r is known, it checks the rules against a placeholder Gateway.
func (p *preview) checkRoute(r *route) {
	outsideMesh := func(ref gwv1.ParentReference) bool { return ptr.Deref(ref.Kind, "") != kindService }
	if !slices.ContainsFunc(r.parentRefs, outsideMesh) && !usesDefaultGateways(r.defaultScope()) {
		return
	}

	v := p.verdict(titleOf(r.kind, r))
	if len(r.parentRefs) == 0 {
		v.blockf("no Gateway serves a route without spec.parentRefs; add one")
	}
	for _, ref := range r.parentRefs {
		kind := string(ptr.Deref(ref.Kind, kindGateway))
		title := kind + " " + targetKey(r, ref.Namespace, ref.Name).String()
		switch {
		case p.model.findParent(r, ref) != nil:
			v.DependsOn = append(v.DependsOn, title)
		case kind == kindGateway || kind == kindListenerSet:
			v.changef("its parent %s was not found, so the listeners and their policies were not checked", title)
		case kind != kindService:
			v.blockf("its parent %s is not supported; use a Gateway or ListenerSet", title)
		}
	}
	for _, a := range r.attachments {
		v.add(a.rejected)
	}

	for _, b := range r.bindings {
		p.checkBinding(v, b)
	}
	if len(r.bindings) == 0 {
		standIn := &gateway{spec: &gwv1.GatewaySpec{}}
		standIn.parent = &parent{Object: &gwv1.Gateway{}, kind: kindGateway, gateway: standIn}
		b := &binding{model: p.model, route: r, gateway: standIn, backends: map[string]backend{}}
		b.translate()
		p.checkBinding(v, b)
	}
}

// checkBinding adds to v what Fairlead would reject or ignore when it serves a route on one Gateway. The model lacks
// the route's ExtensionRef filters, so it reads those from the original object.
func (p *preview) checkBinding(v *Verdict, b *binding) {
	v.Blockers = append(v.Blockers, b.dropped...)
	if len(b.dropped) == 0 {
		v.add(b.rejected, b.warning)
	}
	v.add(b.unresolved)
	v.add(b.ignored()...)
	p.addForeignChanges(v, p.model.foreignUses(b.targetedScopes)...)

	for _, rule := range newRoute(p.objects[b.route.subject()]).rules {
		for _, filter := range rule.Filters {
			if filter.ExtensionRef != nil {
				p.checkFilter(v, foreignID(*filter.ExtensionRef, b.route.GetNamespace()), b.ruleScopes(rule))
			}
		}
	}
}

// checkFilter adds the findings of "migrate check" for an ExtensionRef filter of another Gateway API
// implementation. Fairlead runs no such filter, so it always blocks the move. If the filter's object is known,
// checkUse also assesses its settings.
func (p *preview) checkFilter(v *Verdict, id foreignpolicy.ID, scopes []scope) {
	v.blockf("every request to a rule with the filter %s gets status 500; replace the filter, and remove it "+
		"(if it restricts access, only once the old Gateway has stopped)", id)

	o := p.foreign[id]
	if o == nil {
		v.blockf("the filter %s is unknown and %s", id, replaceUnknown)
		return
	}
	p.checkUse(v, foreignUse{foreignpolicy.Parse(o), scopes})
}

// checkMissingTargets warns about other implementations' access restrictions whose target is not among the manifests,
// for example because a Helm chart creates it. The target has no verdict, so the policy's own verdict gets the
// blocker.
func (p *preview) checkMissingTargets() {
	for _, foreign := range p.model.foreignPolicies {
		i := slices.IndexFunc(foreign.Targets, func(t foreignpolicy.Target) bool { return t.Kind != kindService && !p.hasTarget(t) })
		if i < 0 {
			continue
		}
		t := foreign.Targets[i]
		for _, setting := range foreign.Settings {
			if setting.Needs != foreignpolicy.None {
				p.verdict(foreign.String()).blockf("Fairlead ignores %s, which %s; then check again with the manifest of the %s %s",
					setting.Field, describeLoss(setting), t.Kind, cmp.Or(t.Name, "that it selects"))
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
