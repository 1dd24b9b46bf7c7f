package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// The check of a zone is a dry run of a record with this label and target. Nothing is published.
const (
	probeLabel  = "fairlead-check"
	probeTarget = "192.0.2.1"
)

// ZoneOf returns the most specific zone that contains host, or nil. Of DNSZones for the same zone
// it returns the oldest that is not being deleted, so that creating another does not remove published records.
func ZoneOf(zones []v1alpha1.DNSZone, host string) (best *v1alpha1.DNSZone) {
	for i := range zones {
		zone := &zones[i]
		if strings.HasSuffix("."+host, "."+zone.Spec.Zone) && (best == nil || precedes(zone, best)) {
			best = zone
		}
	}
	return best
}

func precedes(a, b *v1alpha1.DNSZone) bool {
	return cmp.Or(
		cmp.Compare(len(b.Spec.Zone), len(a.Spec.Zone)),
		cmp.Compare(deletionRank(a), deletionRank(b)),
		a.CreationTimestamp.Compare(b.CreationTimestamp.Time),
		cmp.Compare(a.Name, b.Name),
	) < 0
}

func deletionRank(zone *v1alpha1.DNSZone) int {
	if zone.DeletionTimestamp != nil {
		return 1
	}
	return 0
}

// zoneReconciler maintains the Ready condition of DNSZones.
type zoneReconciler struct {
	Options
	client  client.Client
	backoff workqueue.TypedRateLimiter[string]
}

// failureChanged accepts a DNSRecord whose updates start or stop failing. Secrets are not watched, so
// this is the first sign that the credentials have changed.
var failureChanged = predicate.Funcs{
	CreateFunc: func(event.CreateEvent) bool { return false },
	DeleteFunc: func(event.DeleteEvent) bool { return false },
	UpdateFunc: func(e event.UpdateEvent) bool { return updateFails(e.ObjectOld) != updateFails(e.ObjectNew) },
}

func updateFails(record client.Object) bool {
	published := meta.FindStatusCondition(record.(*v1alpha1.DNSRecord).Status.Conditions, v1alpha1.ConditionPublished)
	return published != nil && published.Reason == v1alpha1.ReasonDNSUpdateFailed
}

// setupZones adds the controller that checks DNSZones. It rechecks a zone when another DNSZone for the same domain
// changes, and when updates of one of its records start or stop failing.
func setupZones(m *setup.Manager, o Options) error {
	withSameZone := func(ctx context.Context, changed client.Object) []reconcile.Request {
		list := &v1alpha1.DNSZoneList{}
		if err := m.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
			m.Logger.Error("failed to list DNSZones", "err", err)
		}

		requests := []reconcile.Request{setup.Request("", changed.GetName())}
		for i := range list.Items {
			if list.Items[i].Spec.Zone == changed.(*v1alpha1.DNSZone).Spec.Zone {
				requests = append(requests, setup.Request("", list.Items[i].Name))
			}
		}
		return requests
	}
	zoneOfRecord := func(_ context.Context, record client.Object) []reconcile.Request {
		return []reconcile.Request{setup.Request("", record.(*v1alpha1.DNSRecord).Spec.ZoneName)}
	}

	r := &zoneReconciler{Options: o, client: m.Client, backoff: NewBackoff()}
	return m.AddController("dnszone", r, 4,
		m.Kind(&v1alpha1.DNSZone{}, withSameZone, setup.ContentChanged),
		m.Kind(&v1alpha1.DNSRecord{}, zoneOfRecord, failureChanged),
	)
}

// Reconcile sets a DNSZone's Ready condition, so that a duplicate zone or wrong credentials show up before any
// record needs them. It repeats periodically, and sooner after a failure.
func (r *zoneReconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	zone := &v1alpha1.DNSZone{}
	if err := r.client.Get(ctx, req.NamespacedName, zone); err != nil || !r.Handles(zone) {
		r.backoff.Forget(req.Name)
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	zones := &v1alpha1.DNSZoneList{}
	if err := r.client.List(ctx, zones, client.UnsafeDisableDeepCopy); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing DNSZones: %w", err)
	}

	next := zone.DeepCopy()
	set := conditions.Setter(&next.Status.Conditions, zone.Generation)
	delay := wait.Jitter(Resync, 0.2)
	if problem := r.problemOf(ctx, zone, zones.Items); problem != nil {
		set(v1alpha1.ConditionReady, metav1.ConditionFalse, problem.Reason, diagnostic.Sentence(problem.Message))
		delay = r.backoff.When(req.Name)
	} else {
		set(v1alpha1.ConditionReady, metav1.ConditionTrue, clusterv1.ReasonReady, "")
		r.backoff.Forget(req.Name)
	}

	if _, err := kube.PatchStatusWithLock(ctx, r.client, zone, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("DNSZone %s: %w", zone.Name, err)
	}
	return reconcile.Result{RequeueAfter: delay}, nil
}

// problemOf returns why a zone cannot publish records, or nil.
func (r *zoneReconciler) problemOf(ctx context.Context, zone *v1alpha1.DNSZone, all []v1alpha1.DNSZone) *diagnostic.Problem {
	if used := ZoneOf(all, zone.Spec.Zone); used != nil && used.Name != zone.Name {
		return diagnostic.Problemf(v1alpha1.ReasonDuplicateDNSZone,
			"this DNSZone is not used because DNSZone %s also has zone %s; add the names to its spec.allow, and delete this one",
			used.Name, zone.Spec.Zone)
	}

	// A server that reports the records of another owner has accepted the credentials.
	if err := r.probe(ctx, zone); err != nil && !errors.Is(err, dns.ErrNotOwned) {
		return &diagnostic.Problem{Reason: v1alpha1.ReasonDNSZoneUnavailable, Message: err.Error()}
	}
	return nil
}

// probe tests a zone's server and credentials with a dry run that publishes nothing. A query would not be enough,
// because GSS-TSIG (Kerberos) authenticates only updates.
func (r *zoneReconciler) probe(ctx context.Context, zone *v1alpha1.DNSZone) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()

	publisher, err := r.Publisher(ctx, zone)
	if err != nil {
		return err
	}
	return dns.Publish(ctx, dns.DryRun(publisher), dns.Record{
		Name:    probeLabel + "." + zone.Spec.Zone,
		Targets: []string{probeTarget},
		Owner:   zone.Spec.OwnerID,
	})
}
