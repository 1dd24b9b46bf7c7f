package translate

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// validator collects the problems of one object.
type validator struct {
	object   lb.ObjectRef
	problems []lb.Problem
	// targetNoun is what messages call a target. It is set only for a TargetGroup.
	targetNoun string
}

func (f *validator) reject(field, reason, format string, args ...any) {
	f.add(lb.Rejected, field, reason, fmt.Sprintf(format, args...))
}

func (f *validator) degrade(field, reason, format string, args ...any) {
	f.add(lb.Degraded, field, reason, fmt.Sprintf(format, args...))
}

func (f *validator) add(e lb.Effect, field, reason, message string) {
	if len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage-3], "") + "..."
	}
	f.problems = append(f.problems, lb.Problem{Object: f.object, Field: field, Reason: reason, Message: message, Effect: e})
}

// maxMessage is the API's limit on message length, in bytes. Messages can quote long user input.
const maxMessage = 1024

// forPort returns a new validator for one port of the object.
func (f *validator) forPort(p clusterv1.Port) *validator {
	o := f.object
	o.Port, o.Protocol = portNumber(p.Port), protocol(p)
	return &validator{object: o}
}

func (f *validator) sorted() []lb.Problem {
	slices.SortFunc(f.problems, lb.Problem.Compare)
	return f.problems
}

// PortRejection returns the problem that prevents port p from being served, if any. It prefers a
// problem that affects the whole LoadBalancer to one that affects only p.
func PortRejection(problems []lb.Problem, p clusterv1.Port) (lb.Problem, bool) {
	if whole, ok := Rejection(problems); ok {
		return whole, true
	}
	for _, x := range problems {
		if x.Effect == lb.Rejected && x.Object.Kind == lb.KindLoadBalancer &&
			x.Object.Port == portNumber(p.Port) && x.Object.Protocol == protocol(p) {
			return x, true
		}
	}
	return lb.Problem{}, false
}

// Rejection returns the problem that rejects the whole LoadBalancer, if any.
func Rejection(problems []lb.Problem) (lb.Problem, bool) {
	for _, x := range problems {
		if x.Effect == lb.Rejected && x.Object.Kind == lb.KindLoadBalancer && x.Object.Port == 0 && x.Object.Protocol == "" {
			return x, true
		}
	}
	return lb.Problem{}, false
}

// portNumber converts p to a uint16. It returns 0 if p is out of range.
func portNumber(p int32) uint16 {
	if p < 1 || p > 65535 {
		return 0
	}
	return uint16(p)
}

// protocol returns the port's protocol, which defaults to TCP.
func protocol(p clusterv1.Port) lb.Protocol {
	if p.Protocol == "" {
		return lb.TCP
	}
	return lb.Protocol(p.Protocol)
}
