package replace

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// standardClass is the IngressClass that is installed with the agent.
const standardClass = "fairlead"

// ingressClass is an IngressClass of the agent.
type ingressClass struct {
	name string
	spec ingressv1.IngressClassParametersSpec
	// missingParameters names its IngressClassParameters if they do not exist.
	missingParameters string
}

// classOf returns the class of ing, and whether the agent serves it. It assumes that standardClass exists.
func (in *inventory) classOf(ing *networkingv1.Ingress) (_ ingressClass, isServed bool) {
	name := cmp.Or(ptr.Deref(ing.Spec.IngressClassName, ""), ing.Annotations["kubernetes.io/ingress.class"])
	for _, class := range in.ingressClasses {
		isDefault := class.Annotations[networkingv1.AnnotationIsDefaultIngressClass] == "true"
		if class.Spec.Controller != v1alpha1.IngressController || class.Name != name && (name != "" || !isDefault) {
			continue
		}
		if class.Spec.Parameters == nil && class.Name == standardClass {
			name = standardClass
			break
		}

		found := ingressClass{name: class.Name}
		if reference := class.Spec.Parameters; reference != nil {
			spec, exists := in.parameters[reference.Name]
			found.spec = spec
			if !exists {
				found.missingParameters = reference.Name
			}
		}
		return found, true
	}
	return ingressClass{name: name, spec: in.parameters[standardClass]}, name == standardClass
}

// compareIngress checks what the new cluster's Ingress refers to, and compares it with the old cluster's.
func (c *comparison) compareIngress(o *Object, key types.NamespacedName) {
	if c.next.ingresses[key] == nil {
		o.reportMissing()
		return
	}
	class, isServed := c.next.classOf(c.next.ingresses[key])
	switch {
	case !isServed:
		o.blockf("its IngressClass in the new cluster is not one of Fairlead's; create the class, or mark it as the default")
		return
	case class.missingParameters != "":
		o.blockf("the new cluster has no IngressClassParameters %s; create them", class.missingParameters)
		return
	case !class.spec.AllowsNamespace(key.Namespace):
		o.blockf("its namespace cannot use IngressClass %s in the new cluster; correct the class's parameters", class.name)
		return
	}

	next := ingressnginx.WithDefaults(c.next.ingresses[key], class.spec)
	c.checkIngressReferences(o, next, class)
	if c.old == nil || c.old.ingresses[key] == nil {
		restrictsAccess := ingressnginx.RestrictsAccess(next) || len(class.spec.SourceRanges) > 0
		c.checkRestrictionKept(o, ref{Kind: kindIngress, Key: key}, restrictsAccess)
		return
	}

	oldClass, _ := c.old.classOf(c.old.ingresses[key])
	old := ingressnginx.WithDefaults(c.old.ingresses[key], oldClass.spec)
	compareIngressClasses(o, oldClass, class)
	checkClassRequest(o, old.Annotations, next.Annotations)
	compareIngressAnnotations(o, old, next)
	compareIngressSpecs(o, old, next)
}

func (c *comparison) checkIngressReferences(o *Object, ing *networkingv1.Ingress, class ingressClass) {
	// The annotation for the target type means the same on an Ingress as on a Service.
	targets, _ := targettype.Of(&v1.Service{ObjectMeta: ing.ObjectMeta}, c.hub.tenant.Spec.TargetType, nil)
	for _, service := range ingressnginx.ServicesOf(ing) {
		c.checkBackend(o, c.next.resolveAlias(service), targets)
	}

	if c.next.hasUnusableBackend(ing) {
		if c.old != nil && c.old.hasUnusableBackend(c.old.ingresses[client.ObjectKeyFromObject(ing)]) {
			o.idle = true
		} else if len(o.Blockers) == 0 {
			o.blockf("one of its backends is not a Service, or names a port that its Service lacks; correct the backend")
		}
	}

	certificates := ingressnginx.TLSSecretsOf(ing)
	for _, secret := range ingressnginx.SecretsOf(ing) {
		c.checkData(o, ref{Kind: gatewaygraph.KindSecret, Key: secret}, slices.Contains(certificates, secret))
	}
	for _, configMap := range ingressnginx.ConfigMapsOf(ing) {
		c.checkData(o, ref{Kind: gatewaygraph.KindConfigMap, Key: configMap}, false)
	}

	if secret := class.spec.DefaultCertificate; secret != nil {
		key := types.NamespacedName{Namespace: secret.Namespace, Name: secret.Name}
		c.checkData(o, ref{Kind: gatewaygraph.KindSecret, Key: key}, true)
	}
	if service := class.spec.DefaultBackend; service != nil {
		c.checkBackend(o, types.NamespacedName{Namespace: service.Namespace, Name: service.Name}, targets)
	}
}

// hasUnusableBackend reports whether ing, which may be nil, has a backend that no Pod could make work.
func (in *inventory) hasUnusableBackend(ing *networkingv1.Ingress) bool {
	if ing == nil {
		return false
	}
	isUnusable := func(backend networkingv1.IngressBackend) bool {
		if backend.Service == nil {
			return true
		}
		s := in.services[types.NamespacedName{Namespace: ing.Namespace, Name: backend.Service.Name}]
		if s == nil || s.Spec.Type == v1.ServiceTypeExternalName {
			return false
		}
		wanted := backend.Service.Port
		return !slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool {
			return wanted.Name != "" && p.Name == wanted.Name || p.Port == wanted.Number
		})
	}

	for _, rule := range ing.Spec.Rules {
		for _, path := range ptr.Deref(rule.HTTP, networkingv1.HTTPIngressRuleValue{}).Paths {
			if isUnusable(path.Backend) {
				return true
			}
		}
	}
	return ing.Spec.DefaultBackend != nil && isUnusable(*ing.Spec.DefaultBackend)
}

// compareIngressClasses ignores the default annotations, which are compared as those of the Ingress.
func compareIngressClasses(o *Object, old, next ingressClass) {
	old.spec.DefaultAnnotations = nil
	next.spec.DefaultAnnotations = nil
	if old.name != next.name {
		o.blockf("its IngressClass is %s instead of %s, so its address may change", next.name, old.name)
	} else if !equality.Semantic.DeepEqual(old.spec, next.spec) {
		o.blockf("the parameters of IngressClass %s differ, and may hold a restriction; copy them from the old cluster", next.name)
	}
}

func compareIngressAnnotations(o *Object, old, next *networkingv1.Ingress) {
	differing := differingAnnotations(old.Annotations, next.Annotations, ingressnginx.Prefix, v1alpha1.GroupVersion.Group+"/")
	if len(differing) == 0 {
		return
	}

	switch access := ingressnginx.CompareAccess(old, next); {
	case access.Closes:
		o.blockf("it would refuse all requests, because one of the annotations %s is invalid or unsupported", listFields(differing))
	case access.Loosens:
		o.blockf("it would lose a restriction, because the annotations %s differ", listFields(differing))
	case access.Tightens:
		o.changef("the annotations %s restrict access further, which applies as soon as the move starts", listFields(differing))
	default:
		o.changef("the annotations %s differ", listFields(differing))
	}
}

func compareIngressSpecs(o *Object, old, next *networkingv1.Ingress) {
	if lost := entriesOf(old).Difference(entriesOf(next)); len(lost) > 0 {
		o.blockf("it lacks %s in the new cluster", listFields(sets.List(lost)))
	}
	if gained := entriesOf(next).Difference(entriesOf(old)); len(gained) > 0 {
		o.changef("it gains %s", listFields(sets.List(gained)))
	}
	if !ingressnginx.ServicePorts(old).Equal(ingressnginx.ServicePorts(next)) {
		o.changef("it has other backends")
	}
}

// entriesOf describes each path and each host with TLS that ing serves.
func entriesOf(ing *networkingv1.Ingress) sets.Set[string] {
	entries := sets.New[string]()
	if ing.Spec.DefaultBackend != nil {
		entries.Insert("a default backend")
	}
	for _, tls := range ing.Spec.TLS {
		for _, host := range tls.Hosts {
			entries.Insert("TLS for " + host)
		}
	}
	for _, rule := range ing.Spec.Rules {
		for _, path := range ptr.Deref(rule.HTTP, networkingv1.HTTPIngressRuleValue{}).Paths {
			entries.Insert("the " + string(ptr.Deref(path.PathType, "")) + " path " + rule.Host + path.Path)
		}
	}
	return entries
}
