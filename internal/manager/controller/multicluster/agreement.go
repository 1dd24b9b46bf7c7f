package multicluster

// All members that get requests must have the same rules. Otherwise a member could take traffic from the
// others with a more specific rule, or get requests that its own rules refuse. A member that changes its
// rules therefore loses its own share until the others follow, and never affects theirs.

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// candidate is a member that can get requests if its rules are chosen.
type candidate struct {
	*member
	route *v1alpha1.Route
	rules []v1alpha1.RouteRule
	// hash identifies the rules without their backends.
	hash string
}

// agreement holds hashes of rules. They are "" if there are none.
type agreement struct {
	// served identifies the rules to serve. agreed is the value for status.agreedRules.
	served, agreed string
}

func hashRules(rules []v1alpha1.RouteRule) string {
	hash := sha256.New()
	for _, rule := range rules {
		_ = json.NewEncoder(hash).Encode(withoutBackends(rule)) // API types always encode.
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// agree chooses which HTTP rules a MultiClusterService serves when its members, the Ingresses or HTTPRoutes
// in several tenant clusters, may have different ones. Members with other rules get no requests, so that none
// can take the others' traffic by changing its rules. previous is status.agreedRules. entitled is the number
// of members to which the hub administrator has given a share, whether or not they are candidates.
//
// Only candidates with a weight above 0 vote. If they all have the same rules, those are served. Otherwise the
// previously agreed rules stay while a voter has them, and chooseByWeight decides if none does. Rules become
// the agreed ones only if all entitled members, or members of several Tenants, have them.
func agree(previous string, candidates []candidate, entitled int) agreement {
	voters := slices.DeleteFunc(slices.Clone(candidates), func(c candidate) bool { return c.weight() == 0 })
	hashes := sets.New[string]()
	tenants := sets.New[string]()
	for _, c := range voters {
		hashes.Insert(c.hash)
		tenants.Insert(c.Tenant)
	}

	switch {
	case len(hashes) == 1 && (len(voters) == entitled || len(tenants) > 1):
		return agreement{served: voters[0].hash, agreed: voters[0].hash}
	case len(hashes) == 1:
		// One tenant's rules apply while it is alone, but must not exclude the others when they return.
		return agreement{served: voters[0].hash, agreed: previous}
	case hashes.Has(previous):
		return agreement{served: previous, agreed: previous}
	case len(voters) > 0:
		// No member has the agreed rules, so insisting on them would fail all requests.
		chosen := chooseByWeight(voters)
		chosen.agreed = cmp.Or(chosen.agreed, previous)
		return chosen
	case previous != "":
		return agreement{served: previous, agreed: previous}
	case len(candidates) > 0:
		return agreement{served: candidates[0].hash}
	}
	return agreement{}
}

// chooseByWeight chooses the HTTP rules of a MultiClusterService when its voters, the members with a weight
// above 0, differ and none has the previously agreed rules. Among the voters with the best priority, the
// rules with the highest total weight win. The order of spec.members breaks a tie.
func chooseByWeight(voters []candidate) agreement {
	best := slices.MinFunc(voters, func(a, b candidate) int { return cmp.Compare(a.priority(), b.priority()) }).priority()
	weights := map[string]int32{}
	for _, c := range voters {
		if c.priority() == best {
			weights[c.hash] += c.weight()
		}
	}
	chosen := slices.MaxFunc(voters, func(a, b candidate) int { return cmp.Compare(weights[a.hash], weights[b.hash]) })

	// Tenants that already agree must not be able to exclude each other later.
	result := agreement{served: chosen.hash}
	if slices.ContainsFunc(voters, func(c candidate) bool { return c.hash == chosen.hash && c.Tenant != chosen.Tenant }) {
		result.agreed = chosen.hash
	}
	return result
}
