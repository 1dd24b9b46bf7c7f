package multicluster

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestMemberWithoutWeightCannotSetTheRules(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	in.service.Spec.Members[0].Weight = new(int32(0))
	addPath(hostOf(in, "a"))

	expectShares(t, in, "first", 0, 1000)
	expectShares(t, in, "later", 0, 1000)
}

func TestMemberCannotResetAgreementByLeaving(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	expectShares(t, in, "before", 1000, 1000)

	addPath(hostOf(in, "a"))
	routes := in.tenants["a"].routes
	in.tenants["a"].routes = nil
	expectShares(t, in, "a is missing", 0, 1000)

	in.tenants["a"].routes = routes
	expectShares(t, in, "a is back with other rules", 0, 1000)
}

func TestServiceKeepsServingWhenAllMembersLeaveAgreedRules(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	in.service.Spec.Members[1].Weight = new(int32(2))
	expectShares(t, in, "before", 1000, 2000)

	addPath(hostOf(in, "a"))
	hostOf(in, "b").Rules[0].RedirectToHTTPS = true
	expectShares(t, in, "both have changed differently", 0, 2000)
	expectShares(t, in, "later", 0, 2000)

	// The rules that served in the meantime have not become the agreed ones.
	hostOf(in, "a").Rules = hostOf(in, "a").Rules[:1]
	expectShares(t, in, "a has gone back", 1000, 0)
}
