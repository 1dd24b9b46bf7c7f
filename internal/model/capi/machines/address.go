package machines

import (
	"cmp"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// InfraMachine describes the object that a Machine's spec.infrastructureRef refers to.
//
// Cluster API copies its addresses to the Machine only once it is provisioned. Some providers
// finish provisioning only after they reach the Node through the load balancer, so the load
// balancer cannot wait for that copy.
type InfraMachine struct {
	// Name is the kind and name, such as "Metal3Machine cp-0".
	Name      string
	Addresses []targetstate.Address
	// ReadFailure is a clause that says why the object could not be read, or is empty.
	ReadFailure string
	// Overdue is true if the Machine is so old that it should have an address.
	Overdue bool
}

// NeedsInfraMachine reports whether the caller must set m.Infra, because m is a selected Machine
// that has no usable address of its own.
func (f *Input) NeedsInfraMachine(m *Machine) bool {
	if f.Kind == targetstate.Nodes || !f.Selects(m) {
		return false
	}
	addresses, err := f.chooseAddresses(m, m.Addresses)
	return err == nil && len(addresses) == 0
}

// chooseAddresses returns the candidates at which m can receive traffic. It returns an error if the
// target address annotation of m is invalid.
func (f *Input) chooseAddresses(m *Machine, candidates []targetstate.Address) ([]string, error) {
	isOwn := targetstate.MatchAddresses(loadBalancerAddresses(f.LoadBalancer)...)
	if preferences := m.Annotations[clusterv1.TargetAddressAnnotation]; preferences != "" {
		return targetstate.PreferredAddresses(candidates, preferences, isOwn)
	}
	return targetstate.Addresses(candidates, f.LoadBalancer.Spec.AddressTypes, isOwn), nil
}

// addressChoice holds a target's usable addresses, or explains why it has none.
type addressChoice struct {
	addresses []string
	// explanation gives the cause and the fix. It is empty for Nodes.
	explanation string
	// needsUser is true if waiting is unlikely to produce an address.
	needsUser bool
}

// addressesOf chooses the addresses at which a Machine or Node receives traffic. If a Machine has none that is
// usable, the result explains why, and says whether the user must act or provisioning may still supply one.
func (f *Input) addressesOf(m *Machine) addressChoice {
	const annotation = clusterv1.TargetAddressAnnotation
	reported := slices.Concat(m.Addresses, m.Infra.Addresses)
	addresses, err := f.chooseAddresses(m, reported)
	if len(addresses) > 0 || f.Kind == targetstate.Nodes {
		return addressChoice{addresses: addresses}
	}

	// A Machine that reports addresses is provisioned, so it is not expected to get more.
	out := addressChoice{needsUser: err != nil || len(m.Addresses) > 0 || m.Infra.Overdue}
	switch {
	case err != nil:
		out.explanation = fmt.Sprintf("in the annotation %s, %v: correct or remove the annotation", annotation, err)
	case len(reported) > 0 && m.Annotations[annotation] != "":
		out.explanation = fmt.Sprintf("the annotation %s selects no usable address among %s: correct or remove the annotation",
			annotation, listAddresses(reported))
	case len(reported) > 0:
		out.explanation = fmt.Sprintf("no address is usable among %s: add a type to the LoadBalancer's spec.addressTypes, "+
			"or set the Machine annotation %s", listAddresses(reported), annotation)
	case m.Infra.ReadFailure != "":
		out.explanation = "the Machine has no address yet, and " + m.Infra.ReadFailure
	default:
		out.explanation = fmt.Sprintf("neither the Machine nor %s reports an address yet: check the infrastructure provider, "+
			"or set the Machine annotation %s to an IP address", cmp.Or(m.Infra.Name, "its InfraMachine"), annotation)
	}
	return out
}

func listAddresses(addresses []targetstate.Address) string {
	var items []string
	for _, a := range addresses {
		if item := a.Type + " " + diagnostic.Truncate(a.Value, 64); !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	return diagnostic.List(items, 4)
}

// explainAddresses adds the cause to the message of each target that waits for an address. It sets
// p.AddressProblem if a user has to act.
func (p *Plan) explainAddresses(choices map[string]addressChoice) {
	var stuck []string
	for i := range p.Targets {
		target := &p.Targets[i]
		choice := choices[target.Machine.UID]
		if choice.explanation == "" || !target.Observed.Selected || target.Observed.Deleting {
			continue
		}

		if target.Reason == targetstate.ReasonNoAddress {
			target.Message = choice.explanation
		}
		if choice.needsUser {
			stuck = append(stuck, fmt.Sprintf("Machine %s has no usable address: %s", target.Machine.Name, choice.explanation))
		}
	}

	if len(stuck) > 0 {
		p.AddressProblem = &diagnostic.Problem{Reason: targetstate.ReasonNoAddress, Message: diagnostic.Clauses(stuck, 1)}
	}
}
