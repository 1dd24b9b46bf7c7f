package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxEvents is the maximum number of events in an explanation.
const maxEvents = 5

// eventsOf returns the events of object, excluding those of deleted objects with the same name.
func eventsOf(o *inspect.Objects, kind string, object metav1.Object) []EventLine {
	var out []EventLine
	for _, e := range o.Events {
		r := e.Regarding
		if r.Kind != kind || r.Namespace != object.GetNamespace() || r.Name != object.GetName() || r.UID != object.GetUID() {
			continue
		}
		line := EventLine{Kind: kind, Name: r.Namespace + "/" + r.Name, State: output.OK, Reason: e.Reason, Message: e.Note, Count: max(e.DeprecatedCount, 1)}
		line.LastSeen = metav1.NewTime(cmp.Or(e.EventTime.Time, e.DeprecatedLastTimestamp.Time, e.CreationTimestamp.Time))
		if e.Series != nil {
			line.Count, line.LastSeen = e.Series.Count, metav1.NewTime(e.Series.LastObservedTime.Time)
		}
		if e.Type == corev1.EventTypeWarning {
			line.State = output.Warning
		}
		out = append(out, line)
	}
	return out
}

// latestEvent returns the most recent event that has the reason, or nil.
func latestEvent(events []EventLine, reason string) *EventLine {
	var latest *EventLine
	for i, e := range events {
		if e.Reason == reason && (latest == nil || e.LastSeen.After(latest.LastSeen.Time)) {
			latest = &events[i]
		}
	}
	return latest
}

// addEvents merges events into e and keeps the latest maxEvents, oldest first.
func (e *Explanation) addEvents(events []EventLine) {
	events = append(e.Events, events...)
	slices.SortStableFunc(events, func(a, b EventLine) int { return a.LastSeen.Compare(b.LastSeen.Time) })
	e.Events = events[max(0, len(events)-maxEvents):]
}

func (e *Explanation) writeEvents(p *output.Printer) {
	for _, of := range e.EventsForbidden {
		namespace, _, _ := strings.Cut(of[strings.LastIndex(of, " ")+1:], "/")
		p.Line("Cannot show events for %s: no permission to list events.events.k8s.io in namespace %s.", of, namespace)
	}
	if len(e.Events) == 0 {
		return
	}
	p.Line("Events:")
	for _, ev := range e.Events {
		times := ""
		if ev.Count > 1 {
			times = fmt.Sprintf(", %d times", ev.Count)
		}
		p.Line("%s %s ago%s  %s %s  %s: %s", ev.State.Symbol(), output.FormatDuration(max(e.Now.Sub(ev.LastSeen.Time), time.Duration(0))), times, ev.Kind, ev.Name, ev.Reason, ev.Message)
	}
}
