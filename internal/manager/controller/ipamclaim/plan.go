package ipamclaim

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// answerTimeout is how long a provider can ignore a claim before the pool reports it.
	answerTimeout = 30 * time.Second
	// exhaustedTimeout is how long a claim waits for an exhausted pool before it is replaced. Some
	// providers do not retry a claim when addresses become free.
	exhaustedTimeout = 5 * time.Minute
	// maxOpenClaims limits a pool's claims without a usable address, for each IP family.
	maxOpenClaims = 32
	// reasonExhausted is the IPAM contract's reason for a pool without free addresses.
	reasonExhausted = "PoolExhausted"
)

// snapshot is the state of one pool.
type snapshot struct {
	source *v1alpha1.IPAMSource
	// claims is sorted oldest first.
	claims     []claim
	collisions map[netip.Addr]ipam.Collision
	demand     ipam.Demand
}

// plan lists the changes that make a pool's claims match its demand.
type plan struct {
	// create has the IP family of each claim to create.
	create []ipam.Family
	// unused lists the claims whose address is in the pool but not needed.
	unused []claim
	// surplus lists the claims that have no usable address, and are replaced or have no waiting request.
	surplus []claim
	// open is the number of claims without a usable address, including the surplus ones.
	open   int
	status ipam.SupplyStatus
}

// answers returns the valid addresses of claims.
func answers(claims []claim) []netip.Addr {
	var out []netip.Addr
	for _, c := range claims {
		if address, valid := c.address(); valid {
			out = append(out, address)
		}
	}
	return out
}

// makePlan decides which claims to create and delete, so that each waiting request has one claim. A claim with
// an unusable address is not replaced while a request waits for it, because endless replacements could exhaust
// the provider's pool.
//
// A claim that got the address of a Node or Machine is kept too, so that the provider does not offer that
// address again. In this case another claim is added. Otherwise a tenant could stall the pool by reporting a
// Node with that address.
func makePlan(s snapshot) plan {
	var p plan
	awaited := map[ipam.Family]int{}
	conflicts := map[ipam.Family]*diagnostic.Problem{}
	seen := sets.New[netip.Addr]()
	for _, c := range s.claims {
		address, valid := c.address()
		duplicate := valid && seen.Has(address)
		if valid {
			seen.Insert(address)
		}

		collision, collides := s.collisions[address]
		if valid && !duplicate && (!collides || collision.Allocated) {
			if collides {
				p.status.Unprotected = s.allocatedCollision(c, collision)
			}
			if s.demand.Unused.Has(address) && !s.demand.Paused {
				p.unused = append(p.unused, c)
			}
			continue
		}

		p.open++
		if duplicate {
			collision = ipam.Collision{With: "another IPAddressClaim"}
		}
		ref := poolRefFor(s.source, c.family)
		current := ref != nil && *ref == c.poolRef
		if current && collision.WithHost && s.demand.Missing[c.family] > 0 {
			conflicts[c.family] = s.problemOf(c, collision)
			continue
		}
		if current {
			p.report(c.family, s.problemOf(c, collision))
		}

		// Deleting a duplicate could release the address of the other claim. While an allocation lacks
		// its claim, a claim that looks unanswered may be that one, for example after a restore.
		deletable := !duplicate && !s.demand.Paused && len(s.demand.Unclaimed) == 0
		expired := deletable && c.answer == "" && c.refusal.Reason == reasonExhausted && c.age >= exhaustedTimeout
		if current && !expired && awaited[c.family] < s.demand.Missing[c.family] {
			awaited[c.family]++
		} else if deletable {
			p.surplus = append(p.surplus, c)
		}
	}

	for _, family := range []ipam.Family{ipam.IPv4, ipam.IPv6} {
		if poolRefFor(s.source, family) == nil {
			continue
		}
		for range min(s.demand.Missing[family], maxOpenClaims) - awaited[family] {
			p.create = append(p.create, family)
		}

		// A skipped address matters only if the provider supplies no other.
		if first := p.problemFor(family); conflicts[family] != nil && first.Reason != "" {
			first.Message = strings.TrimSpace(conflicts[family].Message + " " + first.Message)
			first.Reason = conflicts[family].Reason
		}
	}

	if len(s.demand.Unclaimed) > 0 {
		p.status.Unprotected = unclaimedProblem(s.demand.Unclaimed)
	}
	return p
}

// problemFor returns the field of the status for an IP family.
func (p *plan) problemFor(family ipam.Family) *diagnostic.Problem {
	if family == ipam.IPv4 {
		return &p.status.IPv4
	}
	return &p.status.IPv6
}

// report records the first problem of an IP family.
func (p *plan) report(family ipam.Family, problem *diagnostic.Problem) {
	if first := p.problemFor(family); problem != nil && first.Reason == "" {
		*first = *problem
	}
}

// problemOf says why an IPAddressClaim, which asks an IPAM provider for an address, has no usable address. It
// returns nil if an answer can still be expected.
func (s snapshot) problemOf(c claim, collision ipam.Collision) *diagnostic.Problem {
	name := s.describe(c)
	pool := c.poolRef.Kind + " " + c.poolRef.Name
	switch {
	case collision.With != "":
		return diagnostic.Problemf(v1alpha1.ReasonIPAMAddressConflict,
			"%s got the address %s, which collides with %s and is not used. Exclude the address from %s and delete the claim, "+
				"or end the other use.", name, c.answer, collision.With, pool)
	case c.answer != "":
		return diagnostic.Problemf(clusterv1.ReasonIPAMFailed,
			"%s got %q, which is not a unicast %s address. Correct spec.ipam, or correct %s and delete the claim.",
			name, diagnostic.Truncate(c.answer, maxQuoted), c.family, pool)
	case c.refusal.Reason == reasonExhausted:
		return diagnostic.Problemf(clusterv1.ReasonPoolExhausted,
			"%s has no free address for %s. Add addresses to it, or delete unused load balancers.", pool, name)
	case c.refusal.Reason != "" || c.refusal.Message != "":
		return diagnostic.Problemf(clusterv1.ReasonIPAMFailed,
			"The IPAM provider refused %s with reason %s: %q. Check %s and the provider's logs.",
			name, diagnostic.Truncate(c.refusal.Reason, maxQuoted), diagnostic.Truncate(c.refusal.Message, maxQuoted), pool)
	case c.age >= answerTimeout:
		return diagnostic.Problemf(clusterv1.ReasonIPAMFailed,
			"No IPAM provider has answered %s within %s. Check that %s exists and has free addresses, and that its provider is running.",
			name, answerTimeout, pool)
	}
	return nil
}

func (s snapshot) describe(c claim) string {
	return fmt.Sprintf("%s %s/%s", claimKind, s.source.Namespace, c.name)
}

func (s snapshot) allocatedCollision(c claim, collision ipam.Collision) diagnostic.Problem {
	return *diagnostic.Problemf(v1alpha1.ReasonIPAMAddressConflict,
		"The allocated address %s of %s collides with %s. Its load balancers keep it. End the other use.",
		c.answer, s.describe(c), collision.With)
}

func unclaimedProblem(addresses []netip.Addr) diagnostic.Problem {
	var names []string
	for _, address := range addresses {
		names = append(names, address.String())
	}
	return *diagnostic.Problemf(v1alpha1.ReasonIPAMClaimLost,
		"Addresses are in use without an answered IPAddressClaim, so the IPAM provider may assign them to others: %s. "+
			"Restore the claims, or recreate the load balancers to give them new addresses.", diagnostic.List(names, 3))
}
