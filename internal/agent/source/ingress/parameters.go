package ingress

// An older installation can lack the CRD of IngressClassParameters, or the permission to read them. That must
// affect only the classes that may have parameters, so their cache starts once they can be listed.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

const (
	// discoveryInterval is the time between attempts to list IngressClassParameters.
	discoveryInterval = 5 * time.Second
	// maxCachedValidations limits the revisions of parameters whose validation is remembered.
	maxCachedValidations = 256

	parametersUnavailable = "the agent lacks the CRD of IngressClassParameters or the permission to list them; " +
		"upgrade its Helm release or manifests, or repeat kubectl fairlead join"
)

var errParametersPending = errors.New("waiting to read the IngressClassParameters")

type (
	requestQueue    = workqueue.TypedRateLimitingInterface[reconcile.Request]
	parametersEvent = syncer.WatchEvent[*ingressv1.IngressClassParameters]
)

// discovery says whether IngressClassParameters can be read.
type discovery struct {
	// synced is closed once they are cached.
	synced  chan struct{}
	refused atomic.Pointer[metav1.StatusReason]
}

// refusal returns NotFound or Forbidden if the API server has kept giving that answer, and otherwise "".
func (d *discovery) refusal() metav1.StatusReason { return ptr.Deref(d.refused.Load(), "") }

func (d *discovery) hasSynced() bool {
	select {
	case <-d.synced:
		return true
	default:
		return false
	}
}

// inBackground returns a Watch for which neither its controller nor the agent's readiness waits.
func inBackground(run func(context.Context, cache.Cache, requestQueue)) syncer.Watch {
	return syncer.Watch{Cluster: syncer.Tenant, Source: func(c cache.Cache) source.Source {
		return source.Func(func(ctx context.Context, queue requestQueue) error {
			go run(ctx, c, queue)
			return nil
		})
	}}
}

// discoverParameters retries until IngressClassParameters are cached, or ctx is done. An older installation can lack
// their CRD or the permission to list them. If that answer persists, it is recorded in r.discovery, so that the
// IngressClasses stop waiting.
func (r *adapter) discoverParameters(ctx context.Context, c cache.Cache, _ requestQueue) {
	var refusedFor time.Duration
	var previous metav1.StatusReason
	for {
		err := r.cacheParameters(ctx, c)
		reason := apierrors.ReasonForError(err)
		if reason != previous {
			refusedFor = 0
		}
		previous = reason

		switch {
		case err == nil:
			close(r.discovery.synced)
			return
		case ctx.Err() != nil:
			return
		case apierrors.IsNotFound(err) || apierrors.IsForbidden(err):
			refusedFor += discoveryInterval
		default:
			r.Log.Warn("failed to list IngressClassParameters; retrying", "err", err)
		}
		// An API server that is starting gives the same answers.
		if refusedFor > syncer.ReportDelay {
			r.discovery.refused.Store(&reason)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(discoveryInterval):
		}
	}
}

// cacheParameters starts the informer for IngressClassParameters, and waits until it has synced. It first lists
// them without the cache, because an older installation can lack the CRD or the permission, and the caller
// needs that error.
func (r *adapter) cacheParameters(ctx context.Context, c cache.Cache) error {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	if err := r.TenantLive.List(ctx, &ingressv1.IngressClassParametersList{}, client.Limit(1)); err != nil {
		return err
	}
	_, err := c.GetInformer(ctx, &ingressv1.IngressClassParameters{})
	return err
}

// watchParameters is like syncer.WatchKind, but starts after discoverParameters and skips status updates.
func (r *adapter) watchParameters(affected func(context.Context) []syncer.Key) syncer.Watch {
	watch := syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e parametersEvent) []syncer.Key {
		if e.Type == syncer.Updated && equality.Semantic.DeepEqual(e.Old.Spec, e.Object.Spec) && skew.SameEffect(e.Old, e.Object) {
			return nil
		}
		return affected(ctx)
	})
	return inBackground(func(ctx context.Context, c cache.Cache, queue requestQueue) {
		select {
		case <-ctx.Done():
		case <-r.discovery.synced:
			if err := watch.Source(c).Start(ctx, queue); err != nil {
				r.Log.Error("failed to watch IngressClassParameters", "err", err)
			}
		}
	})
}

// readParameters adds the IngressClassParameters that ref names to class; ref may be nil. A wrong or
// unavailable reference is not an error: class.unreadable records the reason, so that only this IngressClass is
// affected.
func (r *adapter) readParameters(ctx context.Context, ref *networkingv1.IngressClassParametersReference, class *ingressClass) error {
	if ref == nil {
		return r.readImplicitParameters(ctx, class)
	}
	if ptr.Deref(ref.APIGroup, "") != ingressv1.GroupVersion.Group || ref.Kind != ingressv1.Kind || ref.Namespace != nil {
		class.unreadable = fmt.Sprintf("its spec.parameters is not supported; use the apiGroup %s, the kind %s and the scope Cluster",
			ingressv1.GroupVersion.Group, ingressv1.Kind)
		return nil
	}

	class.parameters = ref.Name
	if class.Name == standardClass && ref.Name != standardClass {
		class.unreadable = "a reinstallation would lose its spec.parameters; give the parameters the name " + standardClass
		return nil
	}
	if !r.discovery.hasSynced() {
		class.pending = r.discovery.refusal() == ""
		class.unreadable = parametersUnavailable
		return nil
	}

	parameters, err := syncer.Get[*ingressv1.IngressClassParameters](ctx, r.Tenant, syncer.Key{Name: ref.Name})
	if err != nil {
		return err
	}
	if parameters == nil {
		class.unreadable = fmt.Sprintf("IngressClassParameters %s does not exist; create it, or correct spec.parameters", ref.Name)
		return nil
	}
	class.use(parameters)
	return nil
}

// readImplicitParameters handles an IngressClass without spec.parameters. If it is the class "fairlead", it
// still gets the IngressClassParameters of that name, if they exist. An installer can recreate that class
// without spec.parameters, which must not lift its restrictions.
func (r *adapter) readImplicitParameters(ctx context.Context, class *ingressClass) error {
	if class.Name != standardClass {
		return nil
	}
	if !r.discovery.hasSynced() {
		switch r.discovery.refusal() {
		case metav1.StatusReasonNotFound: // Without the CRD, there are no parameters.
		case metav1.StatusReasonForbidden:
			class.unreadable = parametersUnavailable
		default:
			class.mayHaveParameters = true
		}
		return nil
	}

	parameters, err := syncer.Get[*ingressv1.IngressClassParameters](ctx, r.Tenant, syncer.Key{Name: standardClass})
	if err != nil || parameters == nil {
		return err
	}
	class.parameters = parameters.Name
	class.use(parameters)
	return nil
}

// checkImplicitParameters covers the time before IngressClassParameters are cached, when the class "fairlead" may
// have parameters that restrict access. It asks the API server, and marks the class as pending, which postpones its
// Ingresses, unless there are none.
func (r *adapter) checkImplicitParameters(ctx context.Context, classes classList) {
	for _, class := range classes {
		if class.mayHaveParameters {
			err := r.TenantLive.Get(ctx, syncer.Key{Name: class.Name}, &ingressv1.IngressClassParameters{})
			class.pending = !apierrors.IsNotFound(err)
		}
	}
}

func (c *ingressClass) use(parameters *ingressv1.IngressClassParameters) {
	c.spec = parameters.Spec
	c.unknownSetting = skew.UnknownOf(parameters).Setting()
	c.version = string(parameters.UID) + "/" + parameters.ResourceVersion
}

// refusal returns the cause and the fix if an IngressClass cannot be used, or "": its parameters are
// unreadable, are invalid, or cannot apply to the address in at. The parameters may restrict access, so the
// Ingresses of such a class refuse their requests instead of being served without them.
func (r *adapter) refusal(classes classList, class *ingressClass, at placement, tenant *v1alpha1.Tenant) string {
	if class.unreadable != "" {
		return class.unreadable
	}
	if problem := r.validate(class); problem != "" {
		return fmt.Sprintf("IngressClassParameters %s is invalid: %s", class.parameters, problem)
	}
	if problem := classes.checkPlacement(class, at, tenant, r.Defaults); problem != nil {
		return problem.Message
	}
	return ""
}

// validate returns the cause and the fix if the parameters of class are invalid. It remembers the result,
// because they can hold hundreds of regular expressions.
func (r *adapter) validate(class *ingressClass) string {
	if class.unknownSetting != "" {
		return fmt.Sprintf("the agent's version lacks the setting %s; upgrade the agent, or remove the setting", class.unknownSetting)
	}
	if known, ok := r.validations.Get(class.version); ok {
		return known.(string)
	}

	var problem string
	if problems := ingressnginx.ValidateClass(class.spec); len(problems) > 0 {
		problem = problems[0].Message
	}
	r.validations.Add(class.version, problem)
	return problem
}

// parametersController writes the status of all IngressClassParameters.
func (r *adapter) parametersController() syncer.Controller {
	all := func(context.Context) []syncer.Key { return []syncer.Key{{Name: "all"}} }
	return syncer.Controller{
		Name:       "ingress-class-parameters",
		Reconciler: reconcile.Func(r.reportParameters),
		Workers:    1,
		Watches:    []syncer.Watch{inBackground(r.discoverParameters), r.watchParameters(all)},
	}
}

// reportParameters updates the Accepted condition of every IngressClassParameters object. It repeats periodically,
// because the result also depends on objects that its controller does not watch.
func (r *adapter) reportParameters(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	all, err := syncer.List[*ingressv1.IngressClassParameters](ctx, r.Tenant, &ingressv1.IngressClassParametersList{})
	if err != nil || len(all) == 0 {
		return reconcile.Result{}, err
	}
	classes, err := r.ingressClasses(ctx)
	if err != nil {
		return reconcile.Result{}, err
	}

	// The result also depends on the IngressClasses and on the hub's settings, which are all cached.
	recheck := reconcile.Result{RequeueAfter: recheckInterval}
	tenant := r.Defaults.Tenant()
	if tenant == nil {
		return recheck, nil
	}

	var errs []error
	for _, parameters := range all {
		next := parameters.DeepCopy()
		r.setAccepted(next, classes, tenant)
		accepted := meta.FindStatusCondition(next.Status.Conditions, clusterv1.ConditionAccepted)
		conditions.SetHealth(&next.Status.ObservedGeneration, &next.Status.Conditions, accepted)
		if equality.Semantic.DeepEqual(parameters.Status, next.Status) {
			continue
		}

		err := r.Tenant.Status().Patch(ctx, next, client.MergeFrom(parameters), client.FieldOwner(v1alpha1.AgentFieldManager))
		r.Metrics.RecordWrite(syncer.Tenant, "ingressclassparameters", err)
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return recheck, errors.Join(errs...)
}

// setAccepted sets the Accepted condition of parameters: false if they are invalid, or if they cannot apply to the
// address of an IngressClass that uses them. Unused parameters are checked as if one class used them.
func (r *adapter) setAccepted(parameters *ingressv1.IngressClassParameters, classes classList, tenant *v1alpha1.Tenant) {
	set := conditions.Setter(&parameters.Status.Conditions, parameters.Generation)

	alone := &ingressClass{parameters: parameters.Name}
	alone.use(parameters)
	if problem := r.validate(alone); problem != "" {
		set(clusterv1.ConditionAccepted, metav1.ConditionFalse, clusterv1.ReasonInvalid, problem)
		return
	}

	// Users wait for this condition before an IngressClass names the parameters.
	if !slices.ContainsFunc(classes, func(class *ingressClass) bool { return class.parameters == parameters.Name }) {
		classes = classList{alone}
	}
	for _, class := range classes {
		if class.parameters != parameters.Name {
			continue
		}
		at := class.place(nil, nil, tenant, r.Defaults)
		if problem := classes.checkPlacement(class, at, tenant, r.Defaults); problem != nil {
			set(clusterv1.ConditionAccepted, metav1.ConditionFalse, problem.Reason, problem.Message)
			return
		}
	}
	set(clusterv1.ConditionAccepted, metav1.ConditionTrue, clusterv1.ReasonAccepted, "the parameters are valid")
}
