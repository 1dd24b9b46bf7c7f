package dns

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// byZone indexes DNSRecords by the name of their DNSZone.
const byZone = "zoneName"

// zoneProtector keeps a DNSZone while it has DNSRecords, because their removal needs its server and
// credentials. A file of manifests can then be deleted in any order.
type zoneProtector struct {
	client client.Client
}

// setupZoneProtector adds the controller that delays the deletion of a DNSZone while it has DNSRecords.
// Removing those records from the DNS server needs the zone's server address and credentials.
func setupZoneProtector(m *setup.Manager) error {
	zoneName := func(record client.Object) []string { return []string{record.(*v1alpha1.DNSRecord).Spec.ZoneName} }
	if err := m.GetFieldIndexer().IndexField(context.Background(), &v1alpha1.DNSRecord{}, byZone, zoneName); err != nil {
		return fmt.Errorf("indexing DNSRecords: %w", err)
	}

	zoneOfRecord := func(_ context.Context, record client.Object) []reconcile.Request {
		return []reconcile.Request{setup.Request("", zoneName(record)[0])}
	}
	return m.AddController("dnszoneprotection", &zoneProtector{client: m.Client}, 1,
		m.Kind(&v1alpha1.DNSZone{}, nil),
		m.Kind(&v1alpha1.DNSRecord{}, zoneOfRecord, setup.ContentChanged),
	)
}

// Reconcile keeps a finalizer on a DNSZone while it has DNSRecords, and lists their names in the status if
// they block its deletion.
func (p *zoneProtector) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	zone := &v1alpha1.DNSZone{}
	if err := p.client.Get(ctx, req.NamespacedName, zone); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	records := &v1alpha1.DNSRecordList{}
	if err := p.client.List(ctx, records, client.MatchingFields{byZone: zone.Name}, client.UnsafeDisableDeepCopy); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing the DNSRecords of DNSZone %s: %w", zone.Name, err)
	}

	if len(records.Items) == 0 {
		return reconcile.Result{}, kube.RemoveFinalizer(ctx, p.client, zone, v1alpha1.FinalizerInUse)
	}
	if zone.DeletionTimestamp == nil {
		return reconcile.Result{}, kube.AddFinalizer(ctx, p.client, zone, v1alpha1.FinalizerInUse)
	}

	var hosts []string
	for i := range records.Items {
		hosts = append(hosts, records.Items[i].Spec.Host)
	}
	slices.Sort(hosts)
	next := zone.DeepCopy()
	kube.SetDeletionBlocked(&next.Status.Conditions, zone.Generation, fmt.Sprintf(
		"Deletion is blocked because this zone still publishes %s. Delete the objects that use these names, or empty spec.allow. "+
			"To leave the records on the DNS server, remove the finalizer %s.", diagnostic.List(hosts, 3), v1alpha1.FinalizerInUse))
	if _, err := kube.PatchStatusWithLock(ctx, p.client, zone, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("DNSZone %s: %w", zone.Name, err)
	}
	return reconcile.Result{}, nil
}
