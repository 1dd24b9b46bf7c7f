// Package controller publishes DNSRecords on DNS servers, and reports whether DNSZones work. The
// manager runs it for most DNSZones, and the AWS provider for those in Route 53.
package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	defaultTTL     = 60
	publishTimeout = 30 * time.Second
	// maxMessageLength limits the text from a DNS server that is copied to a condition.
	maxMessageLength = 1024
	// Resync is the interval at which records are compared with the DNS server.
	Resync = 10 * time.Minute
)

// Options configures the controller.
type Options struct {
	// Handles reports whether this process publishes the records of a zone.
	Handles func(*v1alpha1.DNSZone) bool
	// Publisher returns the publisher of a zone. It is called on every reconcile.
	Publisher func(context.Context, *v1alpha1.DNSZone) (dns.Publisher, error)
}

type reconciler struct {
	Options
	client  client.Client
	backoff workqueue.TypedRateLimiter[string]
}

// NewBackoff returns the delays between attempts that depend on a DNS server.
func NewBackoff() workqueue.TypedRateLimiter[string] {
	return workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, 30*time.Second)
}

// Setup adds the controllers to m, of which it uses Manager, Client and Logger. It must be allowed to
// watch DNSZones and DNSRecords, to patch DNSRecords, and to patch the status of both.
func Setup(m *setup.Manager, o Options) error {
	recordsOfZone := func(ctx context.Context, zone client.Object) []reconcile.Request {
		list := &v1alpha1.DNSRecordList{}
		if err := m.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
			m.Logger.Error("failed to list DNSRecords", "err", err)
		}

		var requests []reconcile.Request
		for i := range list.Items {
			if list.Items[i].Spec.ZoneName == zone.GetName() {
				requests = append(requests, setup.Request("", list.Items[i].Name))
			}
		}
		return requests
	}

	if err := setupZones(m, o); err != nil {
		return err
	}
	r := &reconciler{Options: o, client: m.Client, backoff: NewBackoff()}
	return m.AddController("dnsrecord", r, 4,
		m.Kind(&v1alpha1.DNSRecord{}, nil, setup.ContentChanged),
		m.Kind(&v1alpha1.DNSZone{}, recordsOfZone, setup.ContentChanged),
	)
}

// Reconcile publishes one DNSRecord on its zone's DNS server, or removes it there before releasing its finalizer,
// and reports the result in the Published condition. It repeats periodically to repair changes on the server.
func (r *reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	record, zone, err := r.read(ctx, req.NamespacedName)
	if err != nil || !r.Handles(zone) {
		r.backoff.Forget(req.Name)
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}

	publishErr := r.publish(ctx, zone, record)
	if publishErr == nil && record.DeletionTimestamp != nil {
		return reconcile.Result{}, kube.RemoveFinalizer(ctx, r.client, record, v1alpha1.FinalizerDNSRecord)
	}

	delay := wait.Jitter(Resync, 0.2)
	if publishErr != nil {
		delay = r.backoff.When(req.Name)
	} else {
		r.backoff.Forget(req.Name)
	}

	next := record.DeepCopy()
	setPublished(next, publishErr)
	if _, err := kube.PatchStatusWithLock(ctx, r.client, record, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("DNSRecord %s: %w", record.Name, err)
	}
	return reconcile.Result{RequeueAfter: delay}, nil
}

// read returns a DNSRecord and its DNSZone.
func (r *reconciler) read(ctx context.Context, key client.ObjectKey) (*v1alpha1.DNSRecord, *v1alpha1.DNSZone, error) {
	record := &v1alpha1.DNSRecord{}
	if err := r.client.Get(ctx, key, record); err != nil {
		return nil, nil, err
	}
	zone := &v1alpha1.DNSZone{}
	if err := r.client.Get(ctx, client.ObjectKey{Name: record.Spec.ZoneName}, zone); err != nil {
		return nil, nil, err
	}
	return record, zone, nil
}

// publish writes a record to the DNS server, or removes it if the DNSRecord is being deleted.
func (r *reconciler) publish(ctx context.Context, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()

	desired := dns.Record{
		Name:  record.Spec.Host,
		TTL:   uint32(cmp.Or(zone.Spec.TTL, defaultTTL)),
		Owner: zone.Spec.OwnerID,
	}
	if record.DeletionTimestamp == nil {
		desired.Targets = record.Spec.Targets
	}
	if desired.Name == zone.Spec.Zone && isAlias(desired) {
		return fmt.Errorf("the load balancer has a hostname, but the top of zone %s cannot have a CNAME record; "+
			"use a name below it", zone.Spec.Zone)
	}

	publisher, err := r.Publisher(ctx, zone)
	if err != nil {
		return err
	}
	return dns.Publish(ctx, publisher, desired)
}

func isAlias(record dns.Record) bool {
	return slices.ContainsFunc(record.RRSets(), func(set dns.RRSet) bool { return set.Type == "CNAME" })
}

// setPublished sets the Published condition from the result of publish.
func setPublished(record *v1alpha1.DNSRecord, err error) {
	set := func(status metav1.ConditionStatus, reason, message string) {
		message = diagnostic.Sentence(diagnostic.Truncate(message, maxMessageLength))
		conditions.Set(&record.Status.Conditions, record.Generation, v1alpha1.ConditionPublished, status, reason, message)
	}

	switch {
	case err == nil:
		set(metav1.ConditionTrue, v1alpha1.ConditionPublished, "")
	case errors.Is(err, dns.ErrNotOwned):
		host := record.Spec.Host
		set(metav1.ConditionFalse, v1alpha1.ReasonDNSRecordNotOwned,
			fmt.Sprintf("%v; delete the records of %s and %s on the DNS server, or use another name", err, host, dns.OwnerName(host)))
	case errors.Is(err, dns.ErrPending):
		set(metav1.ConditionFalse, "Pending", err.Error())
	default:
		set(metav1.ConditionFalse, v1alpha1.ReasonDNSUpdateFailed, err.Error())
	}
}
