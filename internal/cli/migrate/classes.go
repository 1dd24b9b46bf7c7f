package migrate

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/utils/ptr"
)

var (
	// otherProducts matches the usual class names of other controllers. It applies if the IngressClass is unknown.
	otherProducts = regexp.MustCompile(`^(alb|cilium|contour|fairlead|gce|haproxy|istio|kong|tailscale|traefik)\b`)
	nameSeparator = regexp.MustCompile(`[^a-z0-9]+`)
)

type classSpec = ingressv1.IngressClassParametersSpec

// class is the IngressClass of Fairlead that replaces a controller.
type class struct {
	controller *controller
	// oldName is the class of the controller.
	oldName   string
	ingresses []*networkingv1.Ingress
	spec      classSpec
	// lacksRestriction is true if spec may allow requests that the controller refuses.
	lacksRestriction bool
	// replacesProxyProtocolSender is true if the controller's own load balancer sends the PROXY protocol.
	replacesProxyProtocolSender bool
	// differences enter result once they concern an Ingress.
	differences []difference
	result      Result
	manifests   []any
}

// scope selects Ingresses, which do not have their default annotations.
type scope func(*networkingv1.Ingress) bool

// difference is a finding of a class that affects the hosts of some Ingresses.
type difference struct {
	Finding
	concerns scope
}

func allIngresses(*networkingv1.Ingress) bool { return true }

func withAnnotation(names ...string) scope {
	return func(ing *networkingv1.Ingress) bool {
		return slices.ContainsFunc(names, func(name string) bool { return annotation(ing, name) != "" })
	}
}

func withoutAnnotation(name string) scope {
	return func(ing *networkingv1.Ingress) bool { return annotation(ing, name) == "" }
}

func (c *class) object() string { return "Class " + c.result.Name }

// advise records a finding that changes no answer of a host.
func (c *class) advise(format string, args ...any) {
	c.result.add(newFinding(Changes, c.object(), format, args...))
}

// report records a finding that affects all hosts.
func (c *class) report(state State, format string, args ...any) {
	c.result.add(newFinding(state, c.object(), format, args...))
	c.reportFor(allIngresses, state, format, args...)
}

// reportFor records a finding that appears only if it concerns an Ingress.
func (c *class) reportFor(concerns scope, state State, format string, args ...any) {
	c.differences = append(c.differences, difference{newFinding(state, c.object(), format, args...), concerns})
}

// loseRestriction blocks all hosts, and makes the written class refuse all clients.
func (c *class) loseRestriction(format string, args ...any) {
	c.lacksRestriction = true
	c.report(Blocked, format, args...)
}

// findingsFor returns the findings about the class's settings that affect ing. Many of them matter only for
// some Ingresses, such as those with a certain annotation, and must not change the results of other hosts.
func (c *class) findingsFor(ing *networkingv1.Ingress) []Finding {
	var findings []Finding
	for _, d := range c.differences {
		if d.concerns(ing) {
			findings = append(findings, d.Finding)
		}
	}
	return findings
}

// classPlan assigns the Ingresses of ingress-nginx to classes.
type classPlan struct {
	objects *Objects
	running []*controller
	// classes starts with those of running.
	classes []*class
	// foreign counts the Ingresses of other controllers.
	foreign int
	// assumesDefaults is true if a class stands for a controller with the default settings.
	assumesDefaults bool
}

// planClasses plans one Fairlead IngressClass for each ingress-nginx installation in o, and assigns the Ingresses to
// them. It translates each installation's Service, flags and ConfigMap into the parameters of its class.
func planClasses(o *Objects) *classPlan {
	p := &classPlan{objects: o, running: runningControllers(o)}
	slices.SortStableFunc(p.running, func(a, b *controller) int { return cmp.Compare(a.object, b.object) })
	for _, ctrl := range p.running {
		p.add(ctrl, ctrl.className(o))
	}
	for i := range o.Ingresses {
		p.assign(&o.Ingresses[i])
	}
	if len(p.classes) == 0 && len(unusedConfigs(o, nil)) > 0 {
		p.classWithoutWorkload(defaultClassName)
	}

	for _, c := range p.classes {
		c.translateExposure(o)
		c.translateFlags(o)
		c.translateConfig(o)
		c.shareClientCAs()
		c.finish(o)
	}
	return p
}

// add plans a class that replaces ctrl. Its name is "fairlead-" and a sanitized oldName, with a number appended if
// another planned class has that name.
func (p *classPlan) add(ctrl *controller, oldName string) *class {
	base := strings.Trim(nameSeparator.ReplaceAllString(fmt.Sprintf("fairlead-%.50s", strings.ToLower(oldName)), "-"), "-")
	name := base
	for n := 2; slices.ContainsFunc(p.classes, func(c *class) bool { return c.result.Name == name }); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}

	c := &class{controller: ctrl, oldName: oldName, result: Result{Name: name, State: Ready, Replaces: ctrl.object}}
	p.classes = append(p.classes, c)
	return c
}

func (o *Objects) ingressClass(name string) *networkingv1.IngressClass {
	for i := range o.IngressClasses {
		if o.IngressClasses[i].Name == name {
			return &o.IngressClasses[i]
		}
	}
	return nil
}

func requestedClass(ing *networkingv1.Ingress) string {
	return cmp.Or(ptr.Deref(ing.Spec.IngressClassName, ""), ing.Annotations["kubernetes.io/ingress.class"])
}

// classNameOf returns the IngressClass name of ing, or "". For an Ingress from a file that names none, it assumes the
// default IngressClass, which the API server would set on creation.
func (p *classPlan) classNameOf(ing *networkingv1.Ingress) string {
	name := requestedClass(ing)
	if name != "" || p.objects.FromCluster {
		return name
	}
	for _, class := range p.objects.IngressClasses {
		if isTrue(class.Annotations[networkingv1.AnnotationIsDefaultIngressClass]) {
			return class.Name
		}
	}
	return ""
}

// assign adds ing to the planned class that replaces the ingress-nginx installation which serves it today. It only
// counts an Ingress of another product. If no known installation serves ing, it picks a likely class.
func (p *classPlan) assign(ing *networkingv1.Ingress) {
	name := p.classNameOf(ing)
	isThis := func(other *networkingv1.Ingress) bool { return other == ing }
	serving := p.serving(ing, name)

	var c *class
	switch {
	case len(serving) > 0:
		c = serving[0]
		for _, other := range serving[1:] {
			c.reportFor(isThis, Changes, "%s also serves some of its Ingresses, but each can have only one class; "+
				"copy them to the class %s if they need both addresses, or check the files of one cluster at a time",
				other.controller.object, other.result.Name)
		}
	case p.isForeign(name):
		p.foreign++
		return
	case name == "" && len(p.running) == 1:
		c = p.classes[0]
		c.reportFor(isThis, Changes, "The controller ignores Ingresses without a class; move only those that should be served")
	default:
		c = p.classWithoutWorkload(cmp.Or(name, defaultClassName))
	}
	c.ingresses = append(c.ingresses, ing)
}

// serving returns the planned classes whose ingress-nginx installations serve ing today, following ingress-nginx's
// rules for selecting Ingresses. name is the IngressClass name of ing. A class that replaces exactly that name comes
// first, then those that look internal, so that an ambiguous Ingress does not become public.
func (p *classPlan) serving(ing *networkingv1.Ingress, name string) []*class {
	object := p.objects.ingressClass(name)
	usesAnnotation := ing.Spec.IngressClassName == nil && requestedClass(ing) != ""

	var named, internal, others []*class
	for _, c := range p.classes[:len(p.running)] {
		serves := name == c.oldName
		switch {
		case name == "":
			serves = isTrue(c.controller.flags["watch-ingress-without-class"])
		case usesAnnotation:
			serves = serves || name == c.controller.annotationClass()
		case object != nil:
			serves = c.controller.owns(object)
		default:
			serves = serves || strings.HasSuffix(c.controller.flags["controller-class"], "/"+name)
		}

		switch {
		case !serves || !c.controller.watches(ing.Namespace):
		case name == c.oldName:
			named = append(named, c)
		case internalName.MatchString(c.oldName):
			internal = append(internal, c)
		default:
			others = append(others, c)
		}
	}
	return slices.Concat(named, internal, others)
}

func (p *classPlan) isForeign(name string) bool {
	if class := p.objects.ingressClass(name); class != nil {
		// Further installations of ingress-nginx usually have names such as k8s.io/internal.
		return !strings.Contains(class.Spec.Controller, "nginx") && !strings.HasPrefix(class.Spec.Controller, "k8s.io/")
	}
	return otherProducts.MatchString(name)
}

// classWithoutWorkload returns the planned class for Ingresses with the IngressClass name that no Deployment or
// DaemonSet in the input serves, and creates it on first use. It takes the settings from a matching ingress-nginx
// ConfigMap if there is exactly one. With several, the class is blocked, because it might miss a restriction.
func (p *classPlan) classWithoutWorkload(name string) *class {
	for _, c := range p.classes[len(p.running):] {
		if c.oldName == name {
			return c
		}
	}

	configs := unusedConfigs(p.objects, p.running)
	named := slices.DeleteFunc(slices.Clone(configs), func(m *corev1.ConfigMap) bool { return !strings.Contains(nameOf(m), name) })
	if len(named) > 0 {
		configs = named
	}
	ctrl := &controller{}
	if len(configs) == 1 {
		ctrl = &controller{object: "ConfigMap " + nameOf(configs[0]), config: configs[0]}
	}

	const remedy = "pass its Deployment, Service, ConfigMap and IngressClass with --filename"
	c := p.add(ctrl, name)
	switch {
	case len(configs) > 1:
		c.loseRestriction("Several ConfigMaps may belong to the controller of the class %s, and may restrict access; "+remedy, name)
	case name == defaultClassName && p.omitsControllers():
		p.assumesDefaults = true
	default:
		c.report(Changes, "No controller was found for these Ingresses of the class %s, and it may restrict access; "+remedy, name)
	}
	return c
}

// omitsControllers reports whether the user has passed only files without a controller, such as those of one application.
func (p *classPlan) omitsControllers() bool {
	_, important := countSkipped(p.objects.Skipped)
	return !p.objects.FromCluster && len(p.running) == 0 && important == 0
}
