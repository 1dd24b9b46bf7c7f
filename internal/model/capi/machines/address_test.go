package machines

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestPlanChoosesMachineAddress(t *testing.T) {
	nics := []targetstate.Address{
		{Type: "InternalIP", Value: "172.22.0.5"},
		{Type: "InternalIP", Value: "10.0.0.5/24"},
		{Type: "ExternalIP", Value: "198.51.100.5"},
	}
	hostname := []targetstate.Address{{Type: "Hostname", Value: "cp-0"}}
	for name, c := range map[string]struct {
		own        []targetstate.Address
		infra      InfraMachine
		annotation string
		want       string
		// message is part of the target's message. reported is true if it is also the plan's problem.
		message  string
		reported bool
	}{
		"InfraMachine only":        {infra: InfraMachine{Addresses: nics}, want: "172.22.0.5"},
		"CIDR":                     {own: nics, annotation: "10.0.0.0/24", want: "10.0.0.5"},
		"CIDR on the InfraMachine": {infra: InfraMachine{Addresses: nics}, annotation: "10.0.0.0/24", want: "10.0.0.5"},
		"first matching CIDR":      {own: nics, annotation: "192.0.2.0/24, 198.51.100.0/24,10.0.0.0/8", want: "198.51.100.5"},
		"unreported address":       {annotation: "10.9.9.9", want: "10.9.9.9"},
		"no CIDR matches":          {own: nics, annotation: "192.0.2.0/24", message: "InternalIP 172.22.0.5", reported: true},
		"invalid annotation":       {own: nics, annotation: "eth1", message: `"eth1" is neither`, reported: true},
		"unusable type":            {own: hostname, message: "spec.addressTypes", reported: true},
		"still provisioning":       {infra: InfraMachine{Addresses: hostname}, message: "Hostname cp-0"},
		"unreadable":               {infra: InfraMachine{ReadFailure: "access is denied"}, message: "access is denied"},
		"overdue":                  {infra: InfraMachine{Name: "Metal3Machine cp-0", Overdue: true}, message: "Metal3Machine cp-0", reported: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := activeMachine("1")
			m.Addresses = c.own
			m.Infra = c.infra
			m.Annotations = map[string]string{clusterv1.TargetAddressAnnotation: c.annotation}
			f := newInput()
			f.Machines = []Machine{m}

			p := NewPlan(f)
			if got := p.Targets[0]; got.Address != c.want || !strings.Contains(got.Message, c.message) {
				t.Errorf("got address %q and message %q, want %q and %q", got.Address, got.Message, c.want, c.message)
			}
			if (p.AddressProblem != nil) != c.reported || c.reported && !strings.Contains(p.AddressProblem.Message, c.message) {
				t.Errorf("got problem %+v, want one: %t", p.AddressProblem, c.reported)
			}
		})
	}
}

func TestMachineLeavingEtcdIsDrained(t *testing.T) {
	u := &unstructured.Unstructured{}
	u.SetAnnotations(map[string]string{targetstate.EtcdLeavingAnnotation: "true"})
	leaving := activeMachine("1", func(m *Machine) { m.Cause = Read(u).Cause })

	if got := strings.Join(placed(NewPlan(newInput(leaving, activeMachine("2")))), " "); got != "0:1=Draining 0:2=Serving" {
		t.Errorf("got targets %s, want the first to drain", got)
	}
	if got := strings.Join(placed(NewPlan(newInput(leaving))), " "); got != "0:1=Serving" {
		t.Errorf("got targets %s, want the only target to keep serving", got)
	}
}
