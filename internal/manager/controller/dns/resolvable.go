package dns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/dns/controller"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/setup"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// checker maintains the DNSResolvable condition of LoadBalancers.
type checker struct {
	m        *setup.Manager
	resolver string
	backoff  workqueue.TypedRateLimiter[string]
}

// resolutionChanged accepts updates of a LoadBalancer's spec or addresses.
var resolutionChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	return setup.ContentChanged.Update(e) || !slices.Equal(e.ObjectOld.(*clusterv1.LoadBalancer).Status.Addresses, e.ObjectNew.(*clusterv1.LoadBalancer).Status.Addresses)
}}

// Reconcile checks whether the hostname in a LoadBalancer's spec.endpoint resolves to one of its addresses,
// and writes the result to DNSResolvable. It repeats a failed check with backoff, and a successful one
// periodically.
func (c *checker) Reconcile(ctx context.Context, req reconcile.Request) (result reconcile.Result, err error) {
	l := &clusterv1.LoadBalancer{}
	if err := c.m.Client.Get(ctx, req.NamespacedName, l); err != nil || l.DeletionTimestamp != nil {
		c.backoff.Forget(req.String())
		return result, client.IgnoreNotFound(err)
	}
	next := l.DeepCopy()
	if host := endpointName(l); host == "" {
		meta.RemoveStatusCondition(&next.Status.Conditions, clusterv1.ConditionDNSResolvable)
	} else {
		zone, record, err := zoneAndRecord(ctx, c.m.Client, host)
		if err != nil {
			return result, err
		}
		status := metav1.ConditionFalse
		reason, message := c.check(ctx, l, zone, record)
		result.RequeueAfter = c.backoff.When(req.String())
		if reason == clusterv1.ReasonAsExpected {
			c.backoff.Forget(req.String())
			status = metav1.ConditionTrue
			result.RequeueAfter = wait.Jitter(controller.Resync, 0.2)
		}
		conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionDNSResolvable, status, reason, message)
	}
	if _, err := kube.PatchStatusWithLock(ctx, c.m.Client, l, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("LoadBalancer %s: %w", req, err)
	}
	return result, nil
}

// check returns the reason and message of the condition. Messages omit the addresses that a name
// resolves to, so that tenants cannot use them to explore the hub's DNS.
func (c *checker) check(ctx context.Context, l *clusterv1.LoadBalancer, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) (reason, message string) {
	host, server := endpointName(l), c.resolver
	if len(l.Status.Addresses) == 0 && !meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionReady) {
		return clusterv1.ReasonPending, "The load balancer has no address yet."
	}
	fix := "Point a DNS record at the load balancer's address, or create a DNSZone that publishes the name."
	if zone != nil {
		var pending bool
		fix, pending = publication(l, zone, record)
		if record == nil && c.hasForeignName(ctx, l) {
			fix = foreignName(host)
			pending = false
		}
		if pending && !meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionDNSResolvable) {
			return clusterv1.ReasonNotResolvable, fix // A query now would make resolvers cache that the name does not exist.
		}
		server = cmp.Or(zone.Spec.Resolver, server)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r := dns.Resolver(server)
	found, err := r.LookupNetIP(ctx, "ip", host+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return clusterv1.ReasonNotResolvable, fmt.Sprintf("The name %s does not exist. %s", host, fix)
	} else if err != nil {
		return clusterv1.ReasonNotResolvable, fmt.Sprintf("The resolver gave no answer for %s. Ask the hub administrator to check the manager's --dns-resolver and the DNSZone's spec.resolver.", host)
	}
	if len(l.Status.Addresses) == 0 { // Another system manages the load balancer.
		return clusterv1.ReasonAsExpected, ""
	}
	for _, address := range addresses(l) {
		if dnsName(address) != "" {
			address += "."
		}
		own, _ := r.LookupNetIP(ctx, "ip", address) // An address that does not resolve matches nothing.
		for _, a := range own {
			if slices.ContainsFunc(found, func(b netip.Addr) bool { return a.Unmap() == b.Unmap() }) {
				return clusterv1.ReasonAsExpected, ""
			}
		}
	}
	return clusterv1.ReasonResolvesElsewhere, fmt.Sprintf("The name %s resolves to none of the load balancer's addresses. %s", host, fix)
}

// publication describes the state of the record for l's endpoint, and reports whether Fairlead has yet to
// create it. The message becomes the advice in the DNSResolvable condition. The check does not query a name
// that is still pending, because resolvers would cache that it does not exist.
func publication(l *clusterv1.LoadBalancer, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) (message string, pending bool) {
	host := endpointName(l)
	switch {
	case !allows(zone, l.Namespace, host):
		return notAllowed(zone, l.Namespace, host), false
	case len(l.Status.Addresses) == 0, slices.Contains(addresses(l), host):
		return "Create its DNS record.", false
	case record == nil:
		return fmt.Sprintf("DNSRecord %s does not exist yet. If this persists, %s.", host, permissionHint), true
	case record.Spec.Source.Namespace != l.Namespace:
		return "It is published for another namespace. Use another name.", false
	case record.Spec.Source.Name != l.Name:
		return fmt.Sprintf("It is published for %s %s. It moves here when this LoadBalancer has an active target and a higher %s annotation.", record.Spec.Source.Kind, record.Spec.Source.Name, v1alpha1.AnnotationDNSPriority), false
	}
	switch c := meta.FindStatusCondition(record.Status.Conditions, v1alpha1.ConditionPublished); {
	case c == nil && zone.Spec.Route53 != nil:
		return fmt.Sprintf("DNSRecord %s is not published yet. If this persists, check that the AWS provider is running.", host), true
	case c == nil:
		return fmt.Sprintf("DNSRecord %s is not published yet.", host), true
	case c.Status != metav1.ConditionTrue:
		return fmt.Sprintf("DNSRecord %s is not published: %s", host, c.Message), c.Reason != v1alpha1.ReasonDNSRecordNotOwned
	}
	return "The record is published, so wait for cached answers to expire. For a private zone, set the DNSZone's spec.resolver.", false
}
