package announce

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestVIPDiagnosisWarnsTenantOnlyIfNoProxyAdvertises(t *testing.T) {
	r := &vipState{VIP: VIP{Address: remoteAddress, Mode: lb.AnnounceBGP}}
	for _, peerAdvertises := range []bool{false, true} {
		diagnosis := vipDiagnosis{config: &Config{Peers: []Peer{{Advertises: peerAdvertises}}}}

		got := diagnosis.problemsOf(r)

		if got.forTenant.exists() == peerAdvertises || got.forAdministrator.Reason != v1alpha1.ReasonBGPSessionDown {
			t.Errorf("peer advertises %t: got %+v", peerAdvertises, got)
		}
	}
}
