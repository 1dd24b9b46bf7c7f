// Package serviceclaim decides which Services the agent manages. It reads the finalizers, annotations and addresses
// that show whether a Service belongs to the agent or to another controller. Start reading at [Decide].
package serviceclaim

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/cloud-provider/service/helpers"
)

// These finalizers block the deletion of a Service until its LoadBalancer is deleted from the hub.
const (
	// Finalizer is the standard finalizer that all Service controllers share. The agent uses it if
	// Fairlead is the Service's only load balancer.
	Finalizer = helpers.LoadBalancerCleanupFinalizer
	// OwnFinalizer is used instead of the standard finalizer on NodePort Services and on Services
	// that have another load balancer, because a cloud controller may add or remove the standard
	// finalizer there.
	OwnFinalizer = "fairlead.dev/loadbalancer"
)

// Filter selects the Services that the agent manages.
type Filter struct {
	// ClassPrefix is the prefix of spec.loadBalancerClass to match, without the slash.
	ClassPrefix string
	// Unclassed also selects Services without spec.loadBalancerClass.
	Unclassed bool
}

// LeadsToProxies reports whether s requests an external load balancer for the hub's proxies. Serving it would
// create a loop.
func LeadsToProxies(s *v1.Service) bool {
	_, labeled := s.Labels[v1alpha1.LabelExternalLoadBalancer]
	return labeled
}

// Class returns the LoadBalancerClass of s, or "" for the default, and whether the agent manages s.
func (f Filter) Class(s *v1.Service) (class string, ours bool) {
	if LeadsToProxies(s) {
		return "", false
	}

	switch s.Spec.Type {
	case v1.ServiceTypeLoadBalancer:
		class, ours = f.primaryClass(s)
		if ours {
			return class, true
		}
		if f.TakesOver(s) {
			return ClassAnnotation(s), true
		}
		return f.exposedClass(s, s.Annotations[v1alpha1.AnnotationExposeLoadBalancer])
	case v1.ServiceTypeNodePort:
		return f.exposedClass(s, s.Annotations[v1alpha1.AnnotationExposeNodePort])
	}
	return "", false
}

// primaryClass is like Class, but matches only if Fairlead is the Service's only load balancer.
func (f Filter) primaryClass(s *v1.Service) (class string, ours bool) {
	if c := s.Spec.LoadBalancerClass; c != nil {
		return f.trimClassPrefix(*c)
	}
	return ClassAnnotation(s), f.Unclassed
}

// Fronts reports whether Fairlead forwards the Service's traffic to another load balancer.
func (f Filter) Fronts(s *v1.Service) bool {
	if s.Spec.Type != v1.ServiceTypeLoadBalancer || f.TakesOver(s) {
		return false
	}
	if _, ours := f.primaryClass(s); ours {
		return false
	}
	_, ours := f.Class(s)
	return ours
}

func (f Filter) trimClassPrefix(text string) (class string, ours bool) {
	class, ours = strings.CutPrefix(text, f.ClassPrefix+"/")
	if !ours || class == "" {
		return "", false
	}
	return class, true
}

// ClassAnnotation returns the class that the annotation of s names, or "".
func ClassAnnotation(s *v1.Service) string {
	return strings.TrimSpace(s.Annotations[v1alpha1.AnnotationClass])
}

// exposedClass parses text, the value of the expose-nodeport or expose-loadbalancer annotation, and
// returns the LoadBalancerClass and whether the agent manages s. The agent also manages a Service
// with an invalid value, so that it can report the error on the Service.
func (f Filter) exposedClass(s *v1.Service, text string) (class string, ours bool) {
	yes, named := ParseExpose(text)
	switch {
	case named != "":
		return f.trimClassPrefix(named)
	case yes != nil:
		return ClassAnnotation(s), *yes
	}
	return ClassAnnotation(s), true
}

// ParseExpose parses the expose-nodeport or expose-loadbalancer annotation as a boolean or a class
// name. It returns nil and "" if the value is invalid.
func ParseExpose(text string) (yes *bool, class string) {
	text = strings.TrimSpace(text)
	if strings.Contains(text, "/") {
		return nil, text
	}
	if b, err := strconv.ParseBool(cmp.Or(text, "false")); err == nil {
		yes = &b
	}
	return yes, ""
}

// Action is the agent's next step for a Service.
type Action string

const (
	// Ignore means that the agent does not manage the Service.
	Ignore Action = "Ignore"
	// Serve means that the Service needs a LoadBalancer in the hub.
	Serve Action = "Serve"
	// Release means that the agent must delete the LoadBalancer and clean up the Service.
	Release Action = "Release"
)

// Decide returns the action for s. l is its LoadBalancer in the hub, or nil.
func Decide(f Filter, s *v1.Service, l *clusterv1.LoadBalancer) Action {
	_, ours := f.Class(s)
	deleting := s.DeletionTimestamp != nil
	switch {
	case ours && !deleting:
		return Serve
	case ours && f.PublishMode(s) == InStatus && HasSharedFinalizer(s), slices.Contains(s.Finalizers, OwnFinalizer), HasOwnerAnnotation(s), HasCondition(s), l != nil && CreatedFrom(l, s):
		return Release
	}
	return Ignore
}

// HasOwnerAnnotation reports whether s has the annotation that the agent adds with its finalizer.
// The finalizer alone does not prove ownership because other controllers share it.
func HasOwnerAnnotation(s *v1.Service) bool {
	return s.Annotations[v1alpha1.AnnotationLoadBalancer] != ""
}

// PublishMode selects where the agent publishes a Service's addresses.
type PublishMode string

const (
	// InStatus publishes the addresses in the Service's status.loadBalancer. It applies if Fairlead
	// is the Service's only load balancer.
	InStatus PublishMode = "status"
	// InAnnotation publishes the addresses in the Service annotation
	// fairlead.dev/published-addresses.
	InAnnotation PublishMode = "annotation"
)

// PublishMode returns where the addresses of a managed Service are published.
func (f Filter) PublishMode(s *v1.Service) PublishMode {
	if s.Spec.Type == v1.ServiceTypeNodePort || f.Fronts(s) || f.TakesOver(s) {
		return InAnnotation
	}
	return InStatus
}

func (p PublishMode) finalizer() string {
	if p == InAnnotation {
		return OwnFinalizer
	}
	return Finalizer
}

// HasSharedFinalizer reports whether s has the standard load balancer finalizer, which may belong
// to another controller.
func HasSharedFinalizer(s *v1.Service) bool { return helpers.HasLBFinalizer(s) }

// IsClaimed reports whether s already has the annotation that names its LoadBalancer, and the
// finalizer that the PublishMode requires.
func IsClaimed(s *v1.Service, at PublishMode) bool {
	add, remove := FinalizerChanges(s, at)
	return add == "" && remove == "" && s.Annotations[v1alpha1.AnnotationLoadBalancer] == hubname.For(keyOf(s))
}

// FinalizerChanges returns the finalizers to add to and remove from s. Either may be empty. A
// Service needs Finalizer if its address is published in the status, and OwnFinalizer if it is
// published in an annotation. Another controller's finalizer is never removed.
func FinalizerChanges(s *v1.Service, at PublishMode) (add, remove string) {
	if !slices.Contains(s.Finalizers, at.finalizer()) {
		add = at.finalizer()
	}
	own := slices.Contains(s.Finalizers, OwnFinalizer)
	switch {
	case at == InStatus && own:
		remove = OwnFinalizer
	case at == InAnnotation && !own && HasOwnerAnnotation(s) && HasSharedFinalizer(s) && !ownFinalizerRemoved(s):
		remove = Finalizer
	}
	return add, remove
}

// ownFinalizerRemoved reports whether a user removed the agent's finalizer from a Service that
// another load balancer also serves. The agent must then not mistake that load balancer's finalizer
// for its own.
func ownFinalizerRemoved(s *v1.Service) bool {
	if s.Spec.Type != v1.ServiceTypeLoadBalancer || slices.Contains(s.Finalizers, OwnFinalizer) || !HasOwnerAnnotation(s) {
		return false
	}
	if _, annotated := s.Annotations[v1alpha1.AnnotationPublishedAddresses]; annotated {
		return true
	}
	c := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed)
	return c != nil && (c.Reason == feedback.ReasonNoBackend || c.Reason == feedback.ReasonBackendMissing)
}

// OwnedFinalizer returns the finalizer that the agent may remove from s, or "". Cloud controllers
// also use the standard finalizer, and removing theirs would leak a cloud load balancer.
func (f Filter) OwnedFinalizer(s *v1.Service) string {
	if slices.Contains(s.Finalizers, OwnFinalizer) {
		return OwnFinalizer
	}
	if _, ours := f.Class(s); HasOwnerAnnotation(s) && !ownFinalizerRemoved(s) || ours && f.PublishMode(s) == InStatus {
		return Finalizer
	}
	return ""
}

// OwnsIngress reports whether the agent, rather than another controller, wrote status.loadBalancer.
// finalizer is the result of OwnedFinalizer.
func OwnsIngress(s *v1.Service, finalizer string) bool {
	_, annotated := s.Annotations[v1alpha1.AnnotationPublishedAddresses]
	return finalizer == Finalizer && !annotated && (s.Spec.LoadBalancerClass == nil || HasCondition(s))
}

// HasCondition reports whether s has the agent's Programmed condition.
func HasCondition(s *v1.Service) bool {
	return meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed) != nil
}

// CreatedFrom reports whether l was created for a Service with the namespace and name of s.
func CreatedFrom(l *clusterv1.LoadBalancer, s *v1.Service) bool {
	key, ok := hubname.ServiceOf(l)
	return ok && key == keyOf(s)
}

// TakesOver reports whether Fairlead serves addresses that another controller assigns to s. That
// controller keeps status.loadBalancer and its allocation, so it can resume at any time.
func (f Filter) TakesOver(s *v1.Service) bool {
	if s.Spec.Type != v1.ServiceTypeLoadBalancer || s.Labels[v1alpha1.LabelTakeOver] != "true" || LeadsToProxies(s) {
		return false
	}
	_, primary := f.primaryClass(s)
	return !primary && len(PublishedIPs(s, InStatus)) > 0
}

func keyOf(s *v1.Service) types.NamespacedName {
	return types.NamespacedName{Namespace: s.Namespace, Name: s.Name}
}
