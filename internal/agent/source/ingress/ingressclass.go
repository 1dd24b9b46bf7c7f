package ingress

// The rest of the package sees each served Ingress with the default annotations of its IngressClass, because it
// gets them from classList.serve. Those copies are never written: all patches name their fields.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// standardClass is the IngressClass that is installed with the agent.
const standardClass = "fairlead"

// ingressClass is one of the agent's IngressClasses, with its parameters.
type ingressClass struct {
	metav1.ObjectMeta
	// parameters is the name of its parameters, or "". version identifies the revision of spec.
	parameters, version string
	spec                ingressv1.IngressClassParametersSpec
	// unknownSetting is the path of a field of the parameters that this version lacks, or "".
	unknownSetting string
	// pending is true while the agent does not know yet whether it can read the parameters.
	pending bool
	// unreadable holds the cause and the fix if it cannot.
	unreadable string
	// mayHaveParameters is true while the cache cannot tell whether implicit parameters exist.
	mayHaveParameters bool
}

// classList holds the agent's IngressClasses: standardClass, and then the others from the oldest to the newest.
type classList []*ingressClass

// ingressClasses returns the IngressClasses that name Fairlead as their controller, with their parameters. The
// class that is installed with the agent comes first, and then the others from the oldest to the newest.
func (r *adapter) ingressClasses(ctx context.Context) (classList, error) {
	list := &networkingv1.IngressClassList{}
	if err := r.Tenant.List(ctx, list); err != nil {
		return nil, fmt.Errorf("listing IngressClasses: %w", err)
	}

	var classes classList
	for _, item := range list.Items {
		if item.Spec.Controller != v1alpha1.IngressController {
			continue
		}
		class := &ingressClass{ObjectMeta: item.ObjectMeta}
		if err := r.readParameters(ctx, item.Spec.Parameters, class); err != nil {
			return nil, err
		}
		classes = append(classes, class)
	}

	slices.SortFunc(classes, func(a, b *ingressClass) int {
		switch standardClass {
		case a.Name:
			return -1
		case b.Name:
			return 1
		}
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	return classes, nil
}

// className returns the IngressClass that ing names, or "" for the default.
func className(ing *networkingv1.Ingress) string {
	return cmp.Or(ptr.Deref(ing.Spec.IngressClassName, ""), ing.Annotations[annotationLegacyClass])
}

// of returns the class of ing. It returns nil if that is not one of the agent's, or if ing is being deleted.
func (l classList) of(ing *networkingv1.Ingress) *ingressClass {
	if ing.DeletionTimestamp != nil {
		return nil
	}
	name := className(ing)
	for _, class := range l {
		if class.Name == name || name == "" && class.isDefault() {
			return class
		}
	}
	return nil
}

// serve returns ing with the default annotations of its class, or nil if the agent does not serve it. An
// Ingress whose class excludes its namespace therefore claims no host, and has no effect on other Ingresses.
func (l classList) serve(ing *networkingv1.Ingress) *networkingv1.Ingress {
	class := l.of(ing)
	if class == nil || !class.spec.AllowsNamespace(ing.Namespace) {
		return nil
	}
	return ingressnginx.WithDefaults(ing, class.spec)
}

func (c *ingressClass) isDefault() bool {
	return c.Annotations[networkingv1.AnnotationIsDefaultIngressClass] == "true"
}

// request returns the LoadBalancerClass that c demands. It is the zero value if each Ingress can choose.
func (c *ingressClass) request() lbclass.Request {
	request := lbclass.RequestOf(c.Annotations)
	switch {
	case c.spec.LoadBalancerClass != "":
		request = lbclass.Request{Named: c.spec.LoadBalancerClass}
	case c.spec.Internal:
		request = lbclass.Request{InternalAnnotation: "spec.internal"}
	}
	request.Pinned = len(c.spec.Addresses) > 0 || c.spec.AddressPool != ""
	return request
}

// targetType returns the target type for the Services that neither select one nor belong to an Ingress.
func (c *ingressClass) targetType(env *syncer.Env) v1alpha1.TargetType {
	if env.Tunneled() {
		return targettype.Tunnel
	}
	byDefault := strings.TrimSpace(c.spec.DefaultAnnotations[v1alpha1.AnnotationTargetType])
	return cmp.Or(v1alpha1.TargetType(byDefault), env.Defaults.TargetType())
}

// defaultCertificate returns the Secret in spec.defaultCertificate, if that is set.
func (c *ingressClass) defaultCertificate() (syncer.Key, bool) {
	ref := c.spec.DefaultCertificate
	if ref == nil {
		return syncer.Key{}, false
	}
	return syncer.Key{Namespace: ref.Namespace, Name: ref.Name}, true
}

// references returns the referenceIndex values, such as Secrets and Services, on which an Ingress in namespace
// can depend through the parameters of c. Watch handlers need them to find the Ingresses that a change affects.
// The index lacks them, because it is updated only when an Ingress changes.
func (c *ingressClass) references(namespace string) []string {
	if c.parameters == "" {
		return nil
	}
	blank := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: namespace}}
	refs := references(ingressnginx.WithDefaults(blank, c.spec))
	if secret, ok := c.defaultCertificate(); ok {
		refs = append(refs, hubname.OriginFor(kindSecret, secret))
	}
	for _, reference := range c.spec.ClientCASecrets {
		shared, name, _ := strings.Cut(reference, "/")
		refs = append(refs, hubname.OriginFor(kindSecret, syncer.Key{Namespace: shared, Name: name}))
	}
	if svc := c.spec.DefaultBackend; svc != nil {
		refs = append(refs, hubname.OriginFor(kindService, syncer.Key{Namespace: svc.Namespace, Name: svc.Name}))
	}
	return refs
}

// classReference finds the Ingresses that name an IngressClass, or with "" those that name none.
func classReference(name string) string { return "class/" + name }

// members returns the Ingresses of a class. namespace is "" for all namespaces.
func (r *adapter) members(ctx context.Context, class *ingressClass, namespace string) []syncer.Key {
	named := func(name string) []syncer.Key {
		return r.listKeys(ctx, client.InNamespace(namespace), client.MatchingFields{referenceIndex: classReference(name)})
	}
	if class.isDefault() {
		return append(named(class.Name), named("")...)
	}
	return named(class.Name)
}

// inheriting returns the Ingresses that may depend on an object only through their IngressClass, such as its default
// certificate or a Secret in its default annotations. referenceIndex does not list these. reference is the object's
// index value, and namespace is its namespace.
func (r *adapter) inheriting(ctx context.Context, reference, namespace string) []syncer.Key {
	classes, err := r.ingressClasses(ctx)
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to list the IngressClasses that a change affects", "err", err)
	}

	var keys []syncer.Key
	for _, class := range classes {
		switch {
		case !slices.Contains(class.references(namespace), reference):
		case slices.Contains(class.references(""), reference):
			keys = append(keys, r.members(ctx, class, "")...)
		default:
			keys = append(keys, r.members(ctx, class, namespace)...)
		}
	}
	return keys
}

// watchIngresses returns a Watch that enqueues the keys that affected returns when one Ingress changes in a way
// that can affect others. It skips the initial list and status updates. affected sees the Ingress with the
// default annotations of its class.
func (r *adapter) watchIngresses(affected func(context.Context, syncer.WatchEvent[*networkingv1.Ingress]) []syncer.Key) syncer.Watch {
	return syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e syncer.WatchEvent[*networkingv1.Ingress]) []syncer.Key {
		if e.Type == syncer.Listed || keepsClaims(e) {
			return nil
		}
		classes, err := r.ingressClasses(ctx)
		if err != nil {
			return r.listKeys(ctx)
		}

		e.Object = cmp.Or(classes.serve(e.Object), e.Object)
		if e.Old != nil {
			e.Old = cmp.Or(classes.serve(e.Old), e.Old)
		}
		return affected(ctx, e)
	})
}

// classmates is like servedIngresses, for the IngressClass of b.ingress.
func (b *builder) classmates(ctx context.Context, opts ...client.ListOption) ([]*networkingv1.Ingress, error) {
	served, err := b.listServed(ctx, b.classes, opts...)
	return slices.DeleteFunc(served, func(ing *networkingv1.Ingress) bool { return b.classes.of(ing) != b.class }), err
}
