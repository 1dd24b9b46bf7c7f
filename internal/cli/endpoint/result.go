package endpoint

import (
	"io"
	"strings"

	"fairlead.dev/fairlead/internal/cli/output"
)

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// State is the outcome of a command.
type State string

const (
	// Ready means that the proxies serve the address. It says nothing about the API servers.
	Ready State = "Ready"
	// AwaitingTakeover means that another host has the requested address. The proxies take it over when that
	// host stops answering.
	AwaitingTakeover State = "AwaitingTakeover"
	// Pending means that the command ended before the hub had finished. It can be repeated.
	Pending State = "Pending"
	// Failed means that the user must act.
	Failed State = "Failed"
	// Refused means that nothing was changed, because the cluster would have become unreachable.
	Refused State = "Refused"
	// Updated and Deleted mean that the servers were changed, and that the endpoint is gone.
	Updated State = "Updated"
	Deleted State = "Deleted"
)

// Result is the output of the endpoint commands.
type Result struct {
	Name  string `json:"name"`
	State State  `json:"state"`
	// Endpoint is Host and Port in the form that kubeadm takes. Only create sets the three, and Class.
	Endpoint string `json:"endpoint,omitempty"`
	Host     string `json:"host,omitempty"`
	Port     int32  `json:"port,omitempty"`
	Class    string `json:"class,omitempty"`
	// Servers lists the addresses of the API servers after add-server or remove-server.
	Servers []string `json:"servers,omitempty"`
	// Message says why the state is AwaitingTakeover, Pending, Failed or Refused.
	Message string   `json:"message,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// HubFlags selects the hub in the commands that WriteText suggests. Each flag has a leading space.
	HubFlags string `json:"-"`
}

// Succeeded reports whether the command has done what it was asked to.
func (r Result) Succeeded() bool {
	return r.State != Pending && r.State != Failed && r.State != Refused
}

// WriteText prints the result for people.
func (r Result) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	explain := "kubectl fairlead explain loadbalancer " + r.Name + " -n " + Namespace + r.HubFlags
	switch r.State {
	case Ready:
		p.Line("✓ The endpoint %s is %s. For a new cluster, run this on the first control plane node:", r.Name, r.Endpoint)
		p.Line("    kubeadm init --control-plane-endpoint %s --upload-certs", r.Endpoint)
	case AwaitingTakeover:
		p.Line("✓ The endpoint %s is prepared. Another host has %s, and the proxies take it over when that host stops answering.", r.Name, r.Host)
		p.Line("  Before you stop it, check that the API servers are healthy:")
		p.Line("    %s", explain)
	case Pending, Failed:
		p.Line("✗ Endpoint %s: %s", r.Name, r.Message)
		p.Line("  → Run the command again once that is resolved. For details, run %s", explain)
		if r.Class != "" {
			p.Line("  → The endpoint's objects remain until you run kubectl fairlead endpoint delete %s%s", r.Name, r.HubFlags)
		}
	case Refused:
		p.Line("✗ Endpoint %s: %s", r.Name, r.Message)
	case Updated:
		p.Line("✓ The API servers of the endpoint %s are: %s", r.Name, strings.Join(r.Servers, ", "))
	case Deleted:
		p.Line("✓ Deleted the endpoint %s.", r.Name)
	}
	for _, note := range r.Notes {
		p.Line("! %s", note)
	}
	return p.Err()
}
