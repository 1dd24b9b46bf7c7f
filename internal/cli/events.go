package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/agent/source/service"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// maxEvents is the maximum number of events in an explanation.
	maxEvents = 5
	// eventListLimit is the maximum number of events read per object.
	eventListLimit = 500
)

func eventListOptions(kind string, key types.NamespacedName) []client.ListOption {
	return []client.ListOption{client.InNamespace(key.Namespace), client.Limit(eventListLimit), client.MatchingFieldsSelector{Selector: fields.AndSelectors(
		fields.OneTermEqualSelector("regarding.kind", kind), fields.OneTermEqualSelector("regarding.name", key.Name))}}
}

// ReadEvents adds a LoadBalancer's events to o. A Forbidden error is recorded in o instead of being
// returned.
func (h *Hub) ReadEvents(ctx context.Context, key types.NamespacedName, o *Objects) error {
	return readEvents(ctx, h.client, kindLoadBalancer, key, o)
}

// LoadBalancerOf returns the key of the LoadBalancer that the agent creates for a Service.
// namespace is the Tenant's namespace in the hub.
func LoadBalancerOf(namespace string, key types.NamespacedName) types.NamespacedName {
	return types.NamespacedName{Namespace: namespace, Name: service.Name(key)}
}

func readEvents(ctx context.Context, c client.Client, kind string, key types.NamespacedName, o *Objects) error {
	list := &eventsv1.EventList{}
	switch err := c.List(ctx, list, eventListOptions(kind, key)...); {
	case apierrors.IsForbidden(err):
		o.EventsForbidden = append(o.EventsForbidden, kind)
		return nil
	case err != nil:
		return fmt.Errorf("listing the events of %s %s: %w", kind, key, err)
	}
	for i := range list.Items {
		o.Events = append(o.Events, &list.Items[i])
	}
	return nil
}

// eventsOf returns the events of object, excluding those of deleted objects with the same name.
func eventsOf(o *Objects, kind string, object metav1.Object) []EventLine {
	var out []EventLine
	for _, e := range o.Events {
		r := e.Regarding
		if r.Kind != kind || r.Namespace != object.GetNamespace() || r.Name != object.GetName() || r.UID != object.GetUID() {
			continue
		}
		line := EventLine{Kind: kind, Name: r.Namespace + "/" + r.Name, State: OK, Reason: e.Reason, Message: e.Note, Count: max(e.DeprecatedCount, 1)}
		line.LastSeen = metav1.NewTime(cmp.Or(e.EventTime.Time, e.DeprecatedLastTimestamp.Time, e.CreationTimestamp.Time))
		if e.Series != nil {
			line.Count, line.LastSeen = e.Series.Count, metav1.NewTime(e.Series.LastObservedTime.Time)
		}
		if e.Type == corev1.EventTypeWarning {
			line.State = Warning
		}
		out = append(out, line)
	}
	return out
}

// addEvents merges events into e and keeps the latest maxEvents, oldest first.
func (e *Explanation) addEvents(events []EventLine) {
	events = append(e.Events, events...)
	slices.SortStableFunc(events, func(a, b EventLine) int { return a.LastSeen.Compare(b.LastSeen.Time) })
	e.Events = events[max(0, len(events)-maxEvents):]
}

func (e *Explanation) writeEvents(p *printer) {
	for _, of := range e.EventsForbidden {
		namespace, _, _ := strings.Cut(of[strings.LastIndex(of, " ")+1:], "/")
		p.line("Cannot show events for %s: no permission to list events.events.k8s.io in namespace %s.", of, namespace)
	}
	if len(e.Events) == 0 {
		return
	}
	p.line("Events:")
	for _, ev := range e.Events {
		times := ""
		if ev.Count > 1 {
			times = fmt.Sprintf(", %d times", ev.Count)
		}
		p.line("%s %s ago%s  %s %s  %s: %s", ev.State.Symbol(), formatDuration(max(e.Now.Sub(ev.LastSeen.Time), time.Duration(0))), times, ev.Kind, ev.Name, ev.Reason, ev.Message)
	}
}
