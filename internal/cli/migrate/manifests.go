package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/yaml"
)

const (
	allIPv4 = "0.0.0.0/0"
	allIPv6 = "::/0"
)

var (
	// unsubstituted matches what Flux, a template or the kubelet would replace. The variables of nginx are in lower case.
	unsubstituted = regexp.MustCompile(`\$\{\w*([A-Z/:]|domain)[^}]*\}|\$\([A-Z]\w*\)|\{\{.*?\}\}`)
	// restrictingField matches the keys of fieldsOf without which a class allows more requests.
	restrictingField = regexp.MustCompile(`^sourceRanges$|^block\.|/auth-url$|-source-range$`)
)

// edit changes the parameters, unless that makes them invalid. The error ends with the remedy.
func (c *class) edit(change func(*classSpec)) error {
	spec := c.spec.DeepCopy()
	change(spec)
	if err := validateSpec(*spec); err != nil {
		return err
	}
	c.spec = *spec
	return nil
}

// translate applies a setting whose loss allows no further requests.
func (c *class) translate(setting string, change func(*classSpec)) {
	if err := c.edit(change); err != nil {
		c.report(Changes, "The class lacks %s: %v", setting, err)
	}
}

// restrict applies a setting that may restrict access.
func (c *class) restrict(setting string, change func(*classSpec)) {
	if err := c.edit(change); err != nil {
		c.loseRestriction("The class lacks %s, which may restrict access: %v", setting, err)
	}
}

func checkSubstituted(text string) error {
	if variable := unsubstituted.FindString(text); variable != "" {
		return fmt.Errorf("%.80s has no value; check the cluster instead of the files, or substitute the variables first", variable)
	}
	return nil
}

// validateSpec returns an error if spec could not be used as IngressClassParameters: it has an unsubstituted
// variable, or the agent or the API server would reject it. The check runs it after each translated setting, so
// that one bad setting becomes a finding and does not invalidate the whole class.
func validateSpec(spec classSpec) error {
	if err := checkSubstituted(fmt.Sprint(fieldsOf(spec))); err != nil {
		return err
	}
	if problems := ingressnginx.ValidateClass(spec); len(problems) > 0 {
		return errors.New(problems[0].Message)
	}
	return checkSchema(spec)
}

// fieldsOf flattens a class's parameters into text values, keyed by paths such as block.userAgents, so that they can
// be searched and compared field by field.
func fieldsOf(spec classSpec) map[string]string {
	// The type has nothing that JSON cannot represent.
	encoded, _ := json.Marshal(spec)
	var tree map[string]any
	_ = json.Unmarshal(encoded, &tree)

	fields := map[string]string{}
	for name, value := range tree {
		members, isObject := value.(map[string]any)
		if !isObject {
			fields[name] = fmt.Sprint(value)
		}
		for member, value := range members {
			fields[name+"."+member] = fmt.Sprint(value)
		}
	}
	return fields
}

// finish builds the IngressClass and IngressClassParameters that --write-classes saves. If either already exists, the
// check uses it instead. If a restriction of ingress-nginx could not be translated, the written class refuses all
// clients, so that applying it exposes nothing.
func (c *class) finish(o *Objects) {
	if existing := o.ingressClass(c.result.Name); existing != nil {
		c.useExisting(o, existing)
		return
	}

	meta := metav1.ObjectMeta{Name: c.result.Name}
	selection := networkingv1.IngressClassSpec{
		Controller: ingressController,
		Parameters: &networkingv1.IngressClassParametersReference{
			APIGroup: ptr.To(ingressv1.GroupVersion.Group),
			Kind:     ingressv1.Kind,
			Name:     meta.Name,
		},
	}
	if o.classParameters(selection.Parameters) != nil {
		c.useExisting(o, &networkingv1.IngressClass{ObjectMeta: meta, Spec: selection})
		return
	}

	written := c.spec.DeepCopy()
	if c.lacksRestriction {
		block := ensure(&written.Block)
		block.SourceRanges = append([]string{allIPv4, allIPv6}, block.SourceRanges...)
		if validateSpec(*written) != nil {
			block.SourceRanges = block.SourceRanges[:2]
		}
		c.reportClosed()
	}
	c.manifests = []any{parametersManifest(meta, *written), classManifest(meta, selection)}
}

func (c *class) reportClosed() {
	c.report(Blocked, "The class refuses all clients; once it has the controller's restrictions, "+
		"remove %s and %s from spec.block.sourceRanges", allIPv4, allIPv6)
}

// classParameters returns nil if ref names no IngressClassParameters in o.
func (o *Objects) classParameters(ref *networkingv1.IngressClassParametersReference) *ingressv1.IngressClassParameters {
	if ref == nil || ref.Kind != ingressv1.Kind || ptr.Deref(ref.APIGroup, "") != ingressv1.GroupVersion.Group {
		return nil
	}
	for i := range o.IngressClassParameters {
		if o.IngressClassParameters[i].Name == ref.Name {
			return &o.IngressClassParameters[i]
		}
	}
	return nil
}

// useExisting handles a planned class whose name is already taken, for example because the user applied the output of
// an earlier check. It validates the existing class, reports how it differs from the translated settings, and uses
// its parameters for the rest of the check.
func (c *class) useExisting(o *Objects, existing *networkingv1.IngressClass) {
	if existing.Spec.Controller != ingressController {
		c.report(Blocked, "An IngressClass of %s already has this name; rename that class", existing.Spec.Controller)
		return
	}

	var spec classSpec
	if ref := existing.Spec.Parameters; ref != nil {
		parameters := o.classParameters(ref)
		if parameters == nil {
			c.report(Blocked, "The IngressClass exists, but its parameters %s were not found; add them, or delete the IngressClass", ref.Name)
			return
		}
		spec = parameters.Spec
		c.manifests = append(c.manifests, parametersManifest(parameters.ObjectMeta, spec))
	}
	c.manifests = append(c.manifests, classManifest(existing.ObjectMeta, existing.Spec))

	if err := validateSpec(spec); err != nil {
		c.report(Blocked, "The existing parameters are invalid: %v", err)
		return
	}
	if spec.Block != nil && sets.New(spec.Block.SourceRanges...).HasAll(allIPv4, allIPv6) {
		c.reportClosed()
	}
	c.compareWith(spec)
	c.spec = spec
}

// compareWith reports where the parameters of an existing class differ from those translated from ingress-nginx,
// apart from the choice of an address. A missing restriction blocks the migration.
func (c *class) compareWith(existing classSpec) {
	want, got := fieldsOf(c.spec), fieldsOf(existing)
	fields := sets.KeySet(want).Union(sets.KeySet(got)).Delete("addresses", "addressPool", "loadBalancerClass", "internal")
	if c.spec.Internal && (!existing.Internal || existing.LoadBalancerClass != "") {
		c.report(Changes, "The controller looks internal, but the existing class does not use the Tenant's internal class; "+
			"make sure that its address is private, or set only spec.internal")
	}

	for _, field := range sets.List(fields) {
		switch {
		case want[field] == got[field]:
		case want[field] == "":
			c.report(Changes, "The existing class has spec.%s, unlike the controller; remove it unless you intend that", field)
		case got[field] == "" && restrictingField.MatchString(field):
			c.report(Blocked, "The existing class lacks a restriction of the controller; set spec.%s to %s", field, want[field])
		default:
			c.report(Changes, "The existing class differs from the controller; unless you intend that, set spec.%s to %q", field, want[field])
		}
	}
}

func parametersManifest(meta metav1.ObjectMeta, spec classSpec) *ingressv1.IngressClassParameters {
	return &ingressv1.IngressClassParameters{
		TypeMeta:   metav1.TypeMeta{APIVersion: ingressv1.GroupVersion.String(), Kind: ingressv1.Kind},
		ObjectMeta: manifestMeta(meta),
		Spec:       spec,
	}
}

func classManifest(meta metav1.ObjectMeta, spec networkingv1.IngressClassSpec) *networkingv1.IngressClass {
	return &networkingv1.IngressClass{
		TypeMeta:   metav1.TypeMeta{APIVersion: networkingv1.SchemeGroupVersion.String(), Kind: "IngressClass"},
		ObjectMeta: manifestMeta(meta),
		Spec:       spec,
	}
}

// manifestMeta drops what the API server and kubectl add to an object.
func manifestMeta(meta metav1.ObjectMeta) metav1.ObjectMeta {
	annotations := maps.Clone(meta.Annotations)
	delete(annotations, corev1.LastAppliedConfigAnnotation)
	return metav1.ObjectMeta{Name: meta.Name, Labels: meta.Labels, Annotations: annotations}
}

// ManifestsYAML returns the manifests as input for kubectl apply.
func (r Report) ManifestsYAML() ([]byte, error) {
	var text []byte
	for _, manifest := range r.Manifests {
		document, err := yaml.Marshal(manifest)
		if err != nil {
			return nil, err
		}
		text = fmt.Appendf(text, "---\n%s", document)
	}
	return text, nil
}

// ensure returns the value of an optional field, which it first allocates if necessary.
func ensure[T any](field **T) *T {
	if *field == nil {
		*field = new(T)
	}
	return *field
}

func setEntry(entries *map[string]string, key, value string) {
	if *entries == nil {
		*entries = map[string]string{}
	}
	(*entries)[key] = value
}
