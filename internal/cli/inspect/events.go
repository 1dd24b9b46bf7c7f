package inspect

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/internal/model/source/hubname"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Kinds whose events can be read.
const (
	KindService      = "Service"
	KindLoadBalancer = "LoadBalancer"
	KindIngress      = "Ingress"
)

// eventListLimit is the maximum number of events read per object.
const eventListLimit = 500

// eventListOptions selects the events of one object. field is the event's reference to that object.
func eventListOptions(field, kind string, key types.NamespacedName) []client.ListOption {
	return []client.ListOption{client.InNamespace(key.Namespace), client.Limit(eventListLimit), client.MatchingFieldsSelector{Selector: fields.AndSelectors(
		fields.OneTermEqualSelector(field+".kind", kind), fields.OneTermEqualSelector(field+".name", key.Name))}}
}

// ReadEvents adds a LoadBalancer's events to o. A Forbidden error is recorded in o instead of being
// returned.
func (h *Hub) ReadEvents(ctx context.Context, key types.NamespacedName, o *Objects) error {
	if o.HubUnread != "" {
		return nil
	}
	return h.tolerate(readEvents(ctx, h.Client, KindLoadBalancer, key, o))
}

// LoadBalancerOf returns the key of the LoadBalancer that the agent creates for a Service.
// namespace is the Tenant's namespace in the hub.
func LoadBalancerOf(namespace string, key types.NamespacedName) types.NamespacedName {
	return types.NamespacedName{Namespace: namespace, Name: hubname.For(key)}
}

// readEvents adds the events of one object to o, for "fairlead explain". If the user may not list them through either
// API group, it records the kind in o.EventsForbidden instead of failing.
func readEvents(ctx context.Context, c client.Client, kind string, key types.NamespacedName, o *Objects) error {
	events := &eventsv1.EventList{}
	err := c.List(ctx, events, eventListOptions("regarding", kind, key)...)
	if apierrors.IsForbidden(err) {
		events.Items, err = listCoreEvents(ctx, c, kind, key)
	}

	switch {
	case apierrors.IsForbidden(err):
		o.EventsForbidden = append(o.EventsForbidden, kind)
		return nil
	case err != nil:
		return fmt.Errorf("listing the events of %s %s: %w", kind, key, err)
	}
	for i := range events.Items {
		o.Events = append(o.Events, &events.Items[i])
	}
	return nil
}

// listCoreEvents reads the same events through the core API group. The ClusterRole view of
// Kubernetes 1.34 allows only that group.
func listCoreEvents(ctx context.Context, c client.Client, kind string, key types.NamespacedName) ([]eventsv1.Event, error) {
	list := &corev1.EventList{}
	if err := c.List(ctx, list, eventListOptions("involvedObject", kind, key)...); err != nil {
		return nil, err
	}

	var events []eventsv1.Event
	for _, e := range list.Items {
		events = append(events, eventsv1.Event{
			ObjectMeta:              e.ObjectMeta,
			Regarding:               e.InvolvedObject,
			Type:                    e.Type,
			Reason:                  e.Reason,
			Note:                    e.Message,
			EventTime:               e.EventTime,
			Series:                  (*eventsv1.EventSeries)(e.Series),
			DeprecatedCount:         e.Count,
			DeprecatedLastTimestamp: e.LastTimestamp,
		})
	}
	return events, nil
}
