// Package dns publishes the names of LoadBalancers and Routes, and checks that endpoints resolve.
// It only reads the addresses in their status, so load balancers never wait for a DNS server.
//
//	LoadBalancer, Route ─▶ planner ─▶ DNSRecord ─▶ dns/controller ─▶ DNS server
//	        ▲                 └─▶ Certificate                            │
//	        ├──────────── DNSResolvable ◀─ checker ◀─────────────────────┤
//	        └──────────── DNSFailed ◀───── routeReporter ◀───────────────┘
//
// Start at planner.Reconcile. A claim is the request of a LoadBalancer or Route for one name, and choose
// decides between the claims on the same name.
package dns

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/dns/controller"
	"fairlead.dev/fairlead/internal/dns/powerdns"
	"fairlead.dev/fairlead/internal/dns/rfc2136"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controllers in logs, metrics and the manager's Options.Controllers.
const Name = "dns"

// byRecord indexes LoadBalancers and Routes by the names of the DNSRecords that they claim.
const byRecord = "fairlead.dev/dns-record"

// permissionHint is the fix for a Forbidden error.
const permissionHint = "add dns to the chart's permissions, or apply config/rbac/dns"

// Controllers sets up the controllers of this package.
type Controllers struct {
	// Resolver is the host and port of the DNS server for DNSResolvable, or "" for the system's.
	Resolver string
	Metrics  prometheus.Registerer
}

// SetupWithManager adds the controllers that publish the hostnames of LoadBalancers and Routes in DNS. The
// planner writes a DNSRecord for each name, and package controller sends it to the DNS server. The others
// check that endpoint names resolve, report failures on Routes, and keep a DNSZone while it has records.
func (c Controllers) SetupWithManager(m *setup.Manager) error {
	for _, kind := range []client.Object{&clusterv1.LoadBalancer{}, &v1alpha1.Route{}} {
		if err := m.GetFieldIndexer().IndexField(context.Background(), kind, byRecord, func(o client.Object) (names []string) {
			for _, c := range claimsOf(o) {
				names = append(names, recordName(c.Host))
			}
			return names
		}); err != nil {
			return fmt.Errorf("indexing DNS names: %w", err)
		}
	}
	c.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_dns_records_unpublished", Help: "Number of DNSRecords whose Published condition is not true.",
	}, func() (n float64) {
		for _, o := range list(context.Background(), m, &v1alpha1.DNSRecordList{}) {
			if !meta.IsStatusConditionTrue(o.(*v1alpha1.DNSRecord).Status.Conditions, v1alpha1.ConditionPublished) {
				n++
			}
		}
		return n
	}))
	p := &planner{m: m, events: setup.Recorder[client.Object](m, "PublishDNS"), backoff: controller.NewBackoff()}
	records := func(ctx context.Context, o client.Object) (out []reconcile.Request) {
		for _, c := range claimsOf(o) {
			if contract.IsMoving(o) {
				p.moved.Store(recordName(c.Host), true)
			}
			out = append(out, setup.Request("", recordName(c.Host)))
		}
		return out
	}
	allRecords := func(ctx context.Context, _ client.Object) (out []reconcile.Request) {
		for _, o := range append(list(ctx, m, &clusterv1.LoadBalancerList{}), list(ctx, m, &v1alpha1.RouteList{})...) {
			out = append(out, records(ctx, o)...)
		}
		for _, o := range list(ctx, m, &v1alpha1.DNSRecordList{}) {
			out = append(out, setup.Request("", o.GetName()))
		}
		return out
	}
	allRecordsIfZoneExists := func(ctx context.Context, o client.Object) []reconcile.Request {
		if len(list(ctx, m, &v1alpha1.DNSZoneList{})) == 0 {
			return nil
		}
		return allRecords(ctx, o)
	}
	recordsOfTenant := func(ctx context.Context, tenant client.Object) (out []reconcile.Request) {
		for _, o := range affectedByTenant(ctx, m, tenant.(*v1alpha1.Tenant)) {
			out = append(out, records(ctx, o)...)
		}
		return out
	}
	named := func(ctx context.Context, options ...client.ListOption) (out []reconcile.Request) {
		for _, o := range list(ctx, m, &clusterv1.LoadBalancerList{}, options...) {
			if endpointName(o.(*clusterv1.LoadBalancer)) != "" {
				out = append(out, setup.Request(o.GetNamespace(), o.GetName()))
			}
		}
		return out
	}
	return errors.Join(
		m.AddController(Name, p, 4,
			m.Kind(&clusterv1.LoadBalancer{}, records),
			m.Kind(&v1alpha1.Route{}, records),
			m.Kind(&v1alpha1.DNSRecord{}, nil),
			m.Kind(&v1alpha1.DNSZone{}, allRecords, setup.ContentChanged, setup.AfterInitialList),
			m.Kind(&v1alpha1.Tenant{}, recordsOfTenant, setup.DelegationsChanged, setup.AfterInitialList),
			m.Kind(&v1alpha1.LoadBalancerClass{}, allRecordsIfZoneExists, setup.ContentChanged, setup.AfterInitialList)),
		m.AddController("dnsresolvable", &checker{m: m, resolver: c.Resolver, backoff: controller.NewBackoff()}, 16,
			m.Kind(&clusterv1.LoadBalancer{}, nil, resolutionChanged),
			m.Kind(&v1alpha1.DNSZone{}, func(ctx context.Context, _ client.Object) []reconcile.Request { return named(ctx) }, setup.ContentChanged),
			m.Kind(&v1alpha1.DNSRecord{}, func(ctx context.Context, o client.Object) []reconcile.Request {
				return named(ctx, client.MatchingFields{byRecord: o.GetName()})
			})),
		setupRouteReporter(m),
		setupZoneProtector(m),
		controller.Setup(m, controller.Options{
			Handles: func(z *v1alpha1.DNSZone) bool { return z.Spec.Route53 == nil },
			Publisher: func(ctx context.Context, z *v1alpha1.DNSZone) (dns.Publisher, error) {
				return publisher(ctx, m, &z.Spec)
			},
		}),
	)
}

// list returns objects that are shared with the cache. It is for callers that cannot return an error.
func list(ctx context.Context, m *setup.Manager, into client.ObjectList, options ...client.ListOption) []client.Object {
	objects, err := tryList(ctx, m, into, options...)
	if err != nil {
		m.Logger.Error("failed to read the cache", "err", err)
	}
	return objects
}

// tryList returns the items of a cached list. They are shared with the cache and must not be modified.
func tryList(ctx context.Context, m *setup.Manager, into client.ObjectList, options ...client.ListOption) (out []client.Object, err error) {
	if err := m.Client.List(ctx, into, append(options, client.UnsafeDisableDeepCopy)...); err != nil {
		return nil, fmt.Errorf("listing %T: %w", into, err)
	}
	err = meta.EachListItem(into, func(o runtime.Object) error {
		out = append(out, o.(client.Object))
		return nil
	})
	return out, err
}

// publisher returns the publisher of a zone. It reads the Secret each time, so that a new key takes
// effect without a restart.
func publisher(ctx context.Context, m *setup.Manager, z *v1alpha1.DNSZoneSpec) (_ dns.Publisher, err error) {
	secret := func(ref v1alpha1.SecretKeyReference) string {
		var value string
		value, err = readCredential(ctx, m.GetAPIReader(), ref)
		return value
	}
	var p dns.Publisher
	switch r := z.RFC2136; {
	case z.PowerDNS != nil:
		p = &powerdns.Publisher{Zone: z.Zone, URL: z.PowerDNS.URL, APIKey: secret(z.PowerDNS.APIKeySecretRef), CABundle: z.PowerDNS.CABundle}
	case z.ExternalDNS != nil:
		p = &externalDNS{m: m, labels: z.ExternalDNS.Labels}
	case r.TSIG != nil:
		p = &rfc2136.Publisher{Zone: z.Zone, Server: r.Server, Name: r.TSIG.KeyName, Secret: secret(r.TSIG.SecretRef), Algorithm: r.TSIG.Algorithm}
	default:
		p = &rfc2136.Publisher{Zone: z.Zone, Server: r.Server, Name: r.GSSTSIG.Username, Secret: secret(r.GSSTSIG.PasswordSecretRef), Realm: r.GSSTSIG.Realm, KDC: r.GSSTSIG.KDC}
	}
	return p, err
}

// readCredential returns the API key, TSIG key or password with which the manager updates a DNSZone's server.
// It reads the value from a Secret in the system namespace, and removes final line breaks.
func readCredential(ctx context.Context, c client.Reader, ref v1alpha1.SecretKeyReference) (string, error) {
	key := client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: ref.Name}
	secret := &corev1.Secret{}
	err := c.Get(ctx, key, secret)

	switch {
	case apierrors.IsForbidden(err) && ref.Name == v1alpha1.DNSSecret:
		return "", fmt.Errorf("the manager cannot read Secret %s; %s", key, permissionHint)
	case apierrors.IsForbidden(err):
		return "", fmt.Errorf("the manager cannot read Secret %s; grant it access, or use the Secret %s", key, v1alpha1.DNSSecret)
	case apierrors.IsNotFound(err):
		return "", fmt.Errorf("the Secret %s does not exist; create it with the key %s", key, ref.Key)
	case err != nil:
		return "", fmt.Errorf("reading Secret %s: %w", key, err)
	case len(secret.Data[ref.Key]) == 0:
		return "", fmt.Errorf("the Secret %s has no value for the key %s; add it", key, ref.Key)
	}
	return strings.TrimRight(string(secret.Data[ref.Key]), "\r\n"), nil
}
