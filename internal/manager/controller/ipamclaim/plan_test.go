package ipamclaim

import (
	"cmp"
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
)

func TestMakePlan(t *testing.T) {
	ref := v1alpha1.IPAMPoolReference{APIGroup: group, Kind: "InClusterIPPool", Name: "lan"}
	address := netip.MustParseAddr("192.0.2.7")
	open := claim{family: ipam.IPv4, poolRef: ref}
	answered, exhausted, ignored, wrongFamily, outdated := open, open, open, open, open
	answered.answer = address.String()
	exhausted.refusal = diagnostic.Problem{Reason: reasonExhausted}
	forgotten := exhausted
	forgotten.age = exhaustedTimeout
	ignored.age = answerTimeout
	wrongFamily.answer = "2001:db8::7"
	outdated.poolRef.Name = "typo"
	missing := func(n int) ipam.Demand { return ipam.Demand{Missing: map[ipam.Family]int{ipam.IPv4: n}} }

	type outcome struct {
		create, unused, surplus int
		reason                  string
	}
	for name, c := range map[string]struct {
		claims     []claim
		demand     ipam.Demand
		collisions map[netip.Addr]ipam.Collision
		want       outcome
	}{
		"idle":            {claims: []claim{answered}},
		"more requests":   {claims: []claim{answered, open}, demand: missing(3), want: outcome{create: 2}},
		"burst":           {claims: []claim{open}, demand: missing(1000), want: outcome{create: maxOpenClaims - 1}},
		"request is gone": {claims: []claim{open, open}, demand: missing(1), want: outcome{surplus: 1}},
		"released":        {claims: []claim{answered}, demand: ipam.Demand{Unused: sets.New(address)}, want: outcome{unused: 1}},
		"restore":         {claims: []claim{answered, open}, demand: ipam.Demand{Unused: sets.New(address), Paused: true}},
		"poolRef changed": {claims: []claim{outdated}, demand: missing(1), want: outcome{create: 1, surplus: 1}},
		"exhausted":       {claims: []claim{exhausted}, demand: missing(1), want: outcome{reason: clusterv1.ReasonPoolExhausted}},
		"no provider":     {claims: []claim{ignored}, demand: missing(1), want: outcome{reason: clusterv1.ReasonIPAMFailed}},
		"wrong family":    {claims: []claim{wrongFamily}, demand: missing(1), want: outcome{reason: clusterv1.ReasonIPAMFailed}},
		"duplicate":       {claims: []claim{answered, answered}, want: outcome{reason: v1alpha1.ReasonIPAMAddressConflict}},
		"exhausted for long": {
			claims: []claim{forgotten},
			demand: missing(1),
			want:   outcome{create: 1, surplus: 1, reason: clusterv1.ReasonPoolExhausted},
		},
		"collision": {
			claims:     []claim{answered},
			demand:     missing(1),
			collisions: map[netip.Addr]ipam.Collision{address: {With: "AddressPool other"}},
			want:       outcome{reason: v1alpha1.ReasonIPAMAddressConflict},
		},
		"address of a Machine": {
			claims:     []claim{answered},
			demand:     missing(1),
			collisions: map[netip.Addr]ipam.Collision{address: {With: "a Machine", WithHost: true}},
			want:       outcome{create: 1},
		},
		"only the address of a Machine": {
			claims:     []claim{answered, exhausted},
			demand:     missing(1),
			collisions: map[netip.Addr]ipam.Collision{address: {With: "a Machine", WithHost: true}},
			want:       outcome{reason: v1alpha1.ReasonIPAMAddressConflict},
		},
		"collision after allocation": {
			claims:     []claim{answered},
			collisions: map[netip.Addr]ipam.Collision{address: {With: "AddressPool other", Allocated: true}},
			want:       outcome{reason: v1alpha1.ReasonIPAMAddressConflict},
		},
		"claim in use lost its status": {
			claims: []claim{open},
			demand: ipam.Demand{Unclaimed: []netip.Addr{address}},
			want:   outcome{reason: v1alpha1.ReasonIPAMClaimLost},
		},
	} {
		p := makePlan(snapshot{
			source:     &v1alpha1.IPAMSource{Namespace: "ipam", IPv4PoolRef: &ref},
			claims:     c.claims,
			collisions: c.collisions,
			demand:     c.demand,
		})

		got := outcome{len(p.create), len(p.unused), len(p.surplus), cmp.Or(p.status.Unprotected.Reason, p.status.IPv4.Reason)}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestParseClaimIgnoresAddressOfEarlierClaim(t *testing.T) {
	object := &unstructured.Unstructured{}
	object.SetUID("new")
	address := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"address": "192.0.2.7"}}}

	address.SetOwnerReferences([]metav1.OwnerReference{{Kind: claimKind, UID: "old"}})
	if got := parseClaim(object, address).answer; got != "" {
		t.Errorf("got answer %q from the earlier claim", got)
	}

	address.SetOwnerReferences([]metav1.OwnerReference{{Kind: claimKind, UID: "new"}})
	if got := parseClaim(object, address).answer; got != "192.0.2.7" {
		t.Errorf("got answer %q, want 192.0.2.7", got)
	}
}

func TestRefusalIsReadFromEitherAPIVersion(t *testing.T) {
	for _, path := range []string{"status.conditions", "status.v1beta2.conditions", "status.deprecated.v1beta1.conditions"} {
		object := &unstructured.Unstructured{Object: map[string]any{}}
		conditions := []any{map[string]any{"type": "Ready", "status": "False", "reason": reasonExhausted}}
		if err := unstructured.SetNestedSlice(object.Object, conditions, strings.Split(path, ".")...); err != nil {
			t.Fatal(err)
		}

		if got := refusalOf(object).Reason; got != reasonExhausted {
			t.Errorf("%s: got reason %q, want %s", path, got, reasonExhausted)
		}
	}
}
