package recovery

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestRebuiltAddressWaitsForItsExternalPorts(t *testing.T) {
	a := &v1alpha1.Address{}
	a.Spec.Phase = v1alpha1.AddressAllocated
	a.Spec.Holders = []v1alpha1.Holder{{Ports: []string{"TCP/80"}}}
	a.Spec.External = &v1alpha1.AddressExternal{}
	if describesExternalPorts(a) {
		t.Error("the proxy would drop its node port")
	}
	a.Spec.External.Ports = []v1alpha1.ExternalPort{{Protocol: "TCP", Port: 80, Reason: v1alpha1.ReasonExternalPortRefused}}
	if !describesExternalPorts(a) {
		t.Error("a refused port blocks the recovery")
	}
}
