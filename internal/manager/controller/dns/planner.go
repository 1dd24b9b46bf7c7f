package dns

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns/controller"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// planner maintains one DNSRecord for each name that is claimed and allowed.
type planner struct {
	m       *setup.Manager
	events  kube.Recorder[client.Object]
	backoff workqueue.TypedRateLimiter[string]
	// moved holds the names of the DNSRecords whose LoadBalancer clusterctl moves to another hub.
	moved sync.Map
}

// zoneAndRecord returns the zone of a DNSRecord's name, and that record. Each is nil if it does not exist.
func zoneAndRecord(ctx context.Context, c client.Reader, name string) (*v1alpha1.DNSZone, *v1alpha1.DNSRecord, error) {
	zones, record := &v1alpha1.DNSZoneList{}, &v1alpha1.DNSRecord{}
	if err := c.List(ctx, zones, client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, fmt.Errorf("listing DNSZones: %w", err)
	}
	if err := c.Get(ctx, client.ObjectKey{Name: name}, record); err != nil {
		return controller.ZoneOf(zones.Items, name), nil, client.IgnoreNotFound(err)
	}
	return controller.ZoneOf(zones.Items, name), record, nil
}

func notAllowed(zone *v1alpha1.DNSZone, namespace, host string) string {
	return fmt.Sprintf("DNSZone %s does not let namespace %s publish %s. Ask the hub administrator to add the name to its spec.allow.", zone.Name, namespace, host)
}

// Reconcile creates, updates or deletes the DNSRecord for one name, according to the claim that wins it. If
// the name moves to another zone or namespace, the record is deleted first, and a later reconcile creates the
// new one.
func (p *planner) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	zone, record, err := zoneAndRecord(ctx, p.m.Client, req.Name)
	if err != nil {
		return reconcile.Result{}, err
	}
	var current, desired *v1alpha1.DNSRecordSpec
	if record != nil {
		current = &record.Spec
	}
	claims, err := p.allowedClaims(ctx, zone, req.Name)
	if err != nil {
		return reconcile.Result{}, err
	}
	claims, err = p.withoutForeignNames(ctx, claims)
	if err != nil {
		return reconcile.Result{}, err
	}
	if err := p.markInternal(ctx, claims); err != nil {
		return reconcile.Result{}, err
	}
	claims = preferExternal(claims)
	desired = chooseForOwner(claims, current)
	if desired != nil {
		desired.ZoneName = zone.Name
		for _, c := range claims {
			if c.losesTo(desired) {
				p.events.Event(c.object, corev1.EventTypeWarning, v1alpha1.ReasonDNSNameInUse, fmt.Sprintf("%s is published for another namespace. Use another name.", c.Host))
			}
		}
	}
	switch {
	case record == nil && desired == nil:
		p.moved.Delete(req.Name)
		p.backoff.Forget(req.Name)
		return reconcile.Result{}, nil
	case record == nil && zone.DeletionTimestamp != nil: // New names would block the deletion forever.
		for _, c := range claims {
			p.events.Event(c.object, corev1.EventTypeWarning, v1alpha1.ReasonDNSNameNotAllowed,
				fmt.Sprintf("%s is not published because DNSZone %s is being deleted.", c.Host, zone.Name))
		}
		return reconcile.Result{}, nil
	case record == nil:
		record = &v1alpha1.DNSRecord{ObjectMeta: metav1.ObjectMeta{Name: req.Name, Finalizers: []string{v1alpha1.FinalizerDNSRecord}}, Spec: *desired}
		if err = client.IgnoreAlreadyExists(p.m.Client.Create(ctx, record)); apierrors.IsForbidden(err) {
			p.events.Event(zone, corev1.EventTypeWarning, clusterv1.ReasonForbidden, "The manager cannot create DNSRecords; "+permissionHint+".")
			return reconcile.Result{RequeueAfter: p.backoff.When(req.Name)}, nil
		}
		return reconcile.Result{}, err
	case desired == nil || record.DeletionTimestamp != nil || desired.ZoneName != current.ZoneName || desired.Host != current.Host || desired.Source.Namespace != current.Source.Namespace:
		return reconcile.Result{}, p.delete(ctx, record, desired)
	case !equality.Semantic.DeepEqual(desired, current):
		next := record.DeepCopy()
		next.Spec = *desired
		return reconcile.Result{}, p.m.Client.Patch(ctx, next, client.MergeFromWithOptions(record, client.MergeFromWithOptimisticLock{}))
	}
	return p.syncCertificate(ctx, zone, record)
}

// allowedClaims returns the candidates for the DNSRecord with the given name. A claim is the request of a
// LoadBalancer or Route to publish a hostname. If zone does not allow the object's namespace to use that
// hostname, the claim is omitted and the object gets a warning event.
func (p *planner) allowedClaims(ctx context.Context, zone *v1alpha1.DNSZone, name string) (out []claim, err error) {
	if zone == nil {
		return nil, nil
	}
	balancers, balancersErr := tryList(ctx, p.m, &clusterv1.LoadBalancerList{}, client.MatchingFields{byRecord: name})
	routes, routesErr := tryList(ctx, p.m, &v1alpha1.RouteList{}, client.MatchingFields{byRecord: name})
	for _, o := range append(balancers, routes...) {
		for _, c := range claimsOf(o) {
			switch {
			case recordName(c.Host) != name || o.GetDeletionTimestamp() != nil:
			case allows(zone, o.GetNamespace(), c.Host):
				out = append(out, c)
				if c.invalidPriority {
					p.events.Event(o, corev1.EventTypeWarning, clusterv1.ReasonInvalid, fmt.Sprintf("The annotation %s is ignored because it is not an integer. Set it to a number such as 1.", v1alpha1.AnnotationDNSPriority))
				}
			default:
				p.events.Event(o, corev1.EventTypeWarning, v1alpha1.ReasonDNSNameNotAllowed, notAllowed(zone, o.GetNamespace(), c.Host))
			}
		}
	}
	return out, cmp.Or(balancersErr, routesErr)
}

// delete deletes a DNSRecord. It leaves the records on the DNS server if their DNSZone is gone, or if
// another DNSZone or hub takes them over.
func (p *planner) delete(ctx context.Context, record *v1alpha1.DNSRecord, replacement *v1alpha1.DNSRecordSpec) error {
	previous := &v1alpha1.DNSZone{}
	err := p.m.Client.Get(ctx, client.ObjectKey{Name: record.Spec.ZoneName}, previous)
	hasSuccessor := previous.DeletionTimestamp != nil && replacement != nil && replacement.ZoneName != previous.Name
	if _, moved := p.moved.Load(record.Name); apierrors.IsNotFound(err) || hasSuccessor || moved && replacement == nil {
		err = kube.RemoveFinalizer(ctx, p.m.Client, record, v1alpha1.FinalizerDNSRecord)
	}
	if err != nil || record.DeletionTimestamp != nil {
		return err
	}
	return client.IgnoreNotFound(p.m.Client.Delete(ctx, record, client.Preconditions{UID: &record.UID}))
}
