package explain

import (
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// Explanation is the output of the explain commands.
type Explanation struct {
	// Kind is Service, Ingress, Gateway, ListenerSet, HTTPRoute, GRPCRoute, TLSRoute, TCPRoute, UDPRoute,
	// Hostname, LoadBalancer, Route, Node, Address or Proxy.
	Kind    string `json:"kind"`
	Subject string `json:"subject"`
	// Served is true if none of the Stages has the state Broken or Waiting.
	Served bool `json:"served"`
	// Partial is true if the hub was not read, or if requests failed. The Stages may then miss a fault.
	Partial bool `json:"partial,omitempty"`
	// isServing is true for a Proxy that serves its configuration, whatever else is wrong with it.
	isServing bool
	// Degraded is true if a proxy that should serve the object has a fault, even if others serve it.
	Degraded bool           `json:"degraded,omitempty"`
	Stages   []output.Stage `json:"stages"`
	// Advice holds further steps for the reasons in Stages.
	Advice []string `json:"advice,omitempty"`
	// Connections holds the results of the TCP connections that `fairlead explain service` opens to
	// test the Service.
	Connections []Connection `json:"connections,omitempty"`
	// Events holds the latest events of the Service, Ingress and LoadBalancer, oldest first.
	Events []EventLine `json:"events,omitempty"`
	// EventsForbidden lists the objects whose events the user cannot read, as "Kind namespace/name".
	EventsForbidden []string `json:"eventsForbidden,omitempty"`
	// Now is the hub's time when the objects were read.
	Now time.Time `json:"now"`
}

// Connection is the result of one TCP test connection.
type Connection struct {
	// Host is the name of the machine that ran the command.
	Host string `json:"host"`
	// Source is the local IP address. It is empty if there is no route.
	Source string `json:"source,omitempty"`
	// Address is the destination, as host:port.
	Address string `json:"address"`
	// Error is empty if the connection succeeded.
	Error string `json:"error,omitempty"`
}

// EventLine summarizes a Kubernetes event.
type EventLine struct {
	// Kind and Name (namespace/name) identify the object that the event is about.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// State is ok or warning.
	State   output.State `json:"state"`
	Reason  string       `json:"reason"`
	Message string       `json:"message"`
	// Count is the number of occurrences.
	Count    int32       `json:"count"`
	LastSeen metav1.Time `json:"lastSeen"`
}

// conclude derives the summary fields of e (Served, Degraded, Partial and Advice) from its stages. Call it after
// adding stages. Only the first failing stage keeps its fix, because later failures often follow from it.
func (e *Explanation) conclude() {
	e.Advice = collectAdvice(e.Stages)
	e.Served = true
	e.Degraded = e.stageWith(reasonProxyFault) != nil
	for i := range e.Stages {
		r := &e.Stages[i]
		if r.Name == requestsStageName || r.Reason == reasonHubNotRead {
			e.Partial = true
		}
		if !r.State.IsFailing() {
			continue
		}
		if e.Served {
			e.Served = false
			if r.Fix == "" {
				r.Fix = output.Fix(r.Reason)
			}
			continue
		}
		r.Fix = ""
	}
}

// FirstFailure returns the first broken or waiting stage, or nil.
func (e *Explanation) FirstFailure() *output.Stage {
	for i := range e.Stages {
		if e.Stages[i].State.IsFailing() {
			return &e.Stages[i]
		}
	}
	return nil
}

// reasonProxyFault marks a stage that works with fewer proxies than it should.
const reasonProxyFault = "ProxyFault"

// stageWith returns the first stage that has the reason, or nil.
func (e *Explanation) stageWith(reason string) *output.Stage {
	for i := range e.Stages {
		if e.Stages[i].Reason == reason {
			return &e.Stages[i]
		}
	}
	return nil
}
