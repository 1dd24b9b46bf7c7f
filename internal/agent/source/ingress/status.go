package ingress

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const fieldOwner = client.FieldOwner(syncer.FieldManager)

// outcome is what the owner of an Ingress has been told. Ingresses have no conditions, so only the
// agent's memory prevents repeated events.
type outcome struct {
	// own are the agent's problems, and hub those in the Route's conditions.
	own, hub problems
	// ready is the note of the last Normal event, or "" if the next one is due.
	ready string
}

func currentCondition(route *v1alpha1.Route, kind string) metav1.Condition {
	if c := meta.FindStatusCondition(route.Status.Conditions, kind); c != nil && c.ObservedGeneration == route.Generation {
		return *c
	}
	return metav1.Condition{}
}

func isProgrammed(route *v1alpha1.Route) bool {
	return currentCondition(route, clusterv1.ConditionProgrammed).Status == metav1.ConditionTrue
}

// advance returns the outcome that follows last, and the events for the difference. route is nil
// unless it has the desired spec.
func advance(last outcome, own problems, route *v1alpha1.Route, rejected bool) (next outcome, events []syncer.Event) {
	next = outcome{own: own, hub: last.hub, ready: last.ready}
	programmed := route != nil && isProgrammed(route)
	if route != nil {
		c := currentCondition(route, clusterv1.ConditionProgrammed)
		failed := c.Status == metav1.ConditionFalse && c.Reason != clusterv1.ReasonPending && c.Reason != clusterv1.ReasonWaitingForProxies
		if programmed || failed {
			next.hub = nil
		}
		if failed {
			next.hub.add(c.Reason, "%s", c.Message)
		}
		if c := currentCondition(route, clusterv1.ConditionDegraded); c.Status == metav1.ConditionTrue {
			next.hub.add(c.Reason, "%s", c.Message)
		}
	}
	before, after := slices.Concat(last.own, last.hub), slices.Concat(next.own, next.hub)
	if !slices.Equal(before, after) {
		next.ready = ""
	}
	if programmed && !rejected && len(route.Status.Addresses) > 0 {
		note := "Ingress is ready at " + strings.Join(route.Status.Addresses, ", ")
		// A degraded Route may not serve all of its hostnames.
		if names := hostnames(route); len(names) > 0 && len(next.hub) == 0 {
			note += " for " + diag.List(names, 10)
		}
		if note != next.ready {
			next.ready, events = note, append(events, syncer.Event{Reason: clusterv1.ReasonProgrammed, Note: note})
		}
	}
	for _, p := range after {
		if !slices.Contains(before, p) {
			events = append(events, syncer.Event{Warning: true, Reason: p.Reason, Note: p.Message})
		}
	}
	return next, events
}

// report publishes the Route's addresses and emits events for what has changed.
func (b *builder) report(ctx context.Context, res syncer.Result) error {
	ing, shown := b.ingress, shownAddresses(b.ingress)
	// A Route that was recreated after a hub restore has no addresses yet. Keep the published ones,
	// so that DNS records stay.
	addresses := shown
	switch {
	case !b.served && slices.Contains(ing.Finalizers, Finalizer):
		addresses = nil
	case b.route != nil && len(b.route.Status.Addresses) > 0:
		addresses = b.route.Status.Addresses
	}
	if err := b.publish(ctx, ing, addresses); err != nil {
		return err
	}
	if res.Problem != nil {
		b.problems = append(b.problems, *res.Problem)
	}
	if res.Problem != nil && !res.InSync && b.route != nil {
		if refused := refusedHosts(b.route.Spec.VirtualHosts); len(refused) > 0 {
			b.problems.addRefusal(refused, "the hub has not accepted its rules; fix the cause that its other warnings name")
		}
	}
	route := b.route
	if !res.InSync {
		route = nil
	}
	stored, known := b.reported.Load(b.key)
	last, _ := stored.(outcome)
	next, events := advance(last, b.problems, route, b.rejected)
	b.reported.Store(b.key, next)
	for _, e := range events {
		// After a restart, repeat only the warnings.
		if e.Warning || known || !slices.Equal(shown, addresses) {
			e.About = v1.ObjectReference{APIVersion: networkingv1.SchemeGroupVersion.String(), Kind: kindIngress, Namespace: ing.Namespace, Name: ing.Name, UID: ing.UID}
			b.Emit(e)
		}
	}
	return nil
}

func shownAddresses(ing *networkingv1.Ingress) (addresses []string) {
	for _, a := range ing.Status.LoadBalancer.Ingress {
		addresses = append(addresses, a.IP+a.Hostname)
	}
	return addresses
}

func (r *adapter) publish(ctx context.Context, ing *networkingv1.Ingress, addresses []string) error {
	if slices.Equal(shownAddresses(ing), addresses) {
		return nil
	}
	return r.patched(patchAddresses(ctx, r.Tenant, ing, addresses))
}

// patched records the result of patching an Ingress.
func (r *adapter) patched(ing *networkingv1.Ingress, err error) error {
	if err = r.record("ingress", err); err == nil {
		r.patches.Expect(client.ObjectKeyFromObject(ing), struct{}{}, ing.ResourceVersion)
	} else if !apierrors.IsNotFound(err) {
		return fmt.Errorf("patching Ingress %s: %w", client.ObjectKeyFromObject(ing), err)
	}
	return nil
}

func patchAddresses(ctx context.Context, c client.Client, ing *networkingv1.Ingress, addresses []string) (*networkingv1.Ingress, error) {
	var list []networkingv1.IngressLoadBalancerIngress
	for _, a := range addresses {
		if _, err := netip.ParseAddr(a); err == nil {
			list = append(list, networkingv1.IngressLoadBalancerIngress{IP: a})
		} else {
			list = append(list, networkingv1.IngressLoadBalancerIngress{Hostname: a})
		}
	}
	ing = ing.DeepCopy()
	data, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": ing.UID}, "status": map[string]any{"loadBalancer": map[string]any{"ingress": list}}})
	if err != nil {
		return ing, err
	}
	return ing, c.Status().Patch(ctx, ing, client.RawPatch(types.MergePatchType, data), fieldOwner)
}

// These keys of a strategic merge patch change one finalizer without conflicting with other writers.
const addFinalizer, removeFinalizer = "finalizers", "$deleteFromPrimitiveList/finalizers"

func patchFinalizer(ctx context.Context, c client.Client, ing *networkingv1.Ingress, operation string) (*networkingv1.Ingress, error) {
	ing = ing.DeepCopy()
	data := fmt.Appendf(nil, `{"metadata":{"uid":%q,%q:[%q]}}`, ing.UID, operation, Finalizer)
	return ing, c.Patch(ctx, ing, client.RawPatch(types.StrategicMergePatchType, data), fieldOwner)
}

// Cleanup removes the agent's finalizer and addresses from all Ingresses, and deletes the companion
// Services. It does not contact the hub, and is safe to retry.
func Cleanup(ctx context.Context, tenant client.Client, log *slog.Logger) error {
	all, err := syncer.List[*networkingv1.Ingress](ctx, tenant, &networkingv1.IngressList{})
	if apierrors.IsForbidden(err) { // The permissions for Ingresses are optional.
		log.Info("skipping Ingresses because listing them is forbidden")
		return nil
	}
	companions, listErr := syncer.List[*v1.Service](ctx, tenant, &v1.ServiceList{}, client.HasLabels{routing.LabelBackend})
	errs := []error{err, listErr}
	for _, s := range companions {
		if len(s.OwnerReferences) > 0 {
			errs = append(errs, client.IgnoreNotFound(tenant.Delete(ctx, s)))
		}
	}
	for key, ing := range all {
		if !slices.Contains(ing.Finalizers, Finalizer) {
			continue
		}
		_, err := patchAddresses(ctx, tenant, ing, nil)
		if err == nil {
			_, err = patchFinalizer(ctx, tenant, ing, removeFinalizer)
		}
		if client.IgnoreNotFound(err) != nil {
			errs = append(errs, fmt.Errorf("cleaning up Ingress %s: %w", key, err))
			continue
		}
		log.Info("cleaned up Ingress", "ingress", key)
	}
	return errors.Join(errs...)
}
