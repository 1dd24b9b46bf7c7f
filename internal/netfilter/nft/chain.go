package nft

import (
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	"slices"
)

// Rule is a rule, or a part of one. It ends at the first match that fails.
type Rule []expr.Any

// Join concatenates the parts of a rule.
func Join(parts ...Rule) Rule { return slices.Concat(parts...) }

// ReadsNetworkHeader reports whether the rule uses the IP header.
func (r Rule) ReadsNetworkHeader() bool {
	return slices.ContainsFunc(r, func(e expr.Any) bool {
		payload, ok := e.(*expr.Payload)
		return ok && payload.Base == expr.PayloadBaseNetworkHeader
	})
}

// Chain describes a chain. It is a base chain, with the policy accept, if Kind is set.
type Chain struct {
	Name string
	// Kind is "filter", "nat" or "route".
	Kind     string
	Hook     uint32
	Priority int32
	// Device is the interface of a base chain in the netdev family.
	Device string
	Rules  []Rule
}

// FilterChain returns a base chain that sees every packet. Package netfilter defines the priorities.
func FilterChain(name string, hook uint32, priority int32) Chain {
	return Chain{Name: name, Kind: "filter", Hook: hook, Priority: priority}
}

// NATChain returns a base chain that sees only the first packet of a connection.
func NATChain(name string, hook uint32, priority int32) Chain {
	return Chain{Name: name, Kind: "nat", Hook: hook, Priority: priority}
}

// Add appends one rule that consists of the given parts.
func (c *Chain) Add(parts ...Rule) { c.Rules = append(c.Rules, Join(parts...)) }

// AddChains creates chains and their rules. The rules can refer to any of the chains.
func (t Table) AddChains(b *nl.Batch, chains ...Chain) {
	for _, c := range chains {
		t.addChain(b, c)
	}
	for _, c := range chains {
		for _, rule := range c.Rules {
			t.addRule(b, c.Name, rule)
		}
	}
}

// ReplaceChain creates a chain, or replaces its rules if it exists.
func (t Table) ReplaceChain(b *nl.Batch, c Chain) {
	t.addChain(b, c)
	b.Add(unix.NFT_MSG_DELRULE, 0, t.Family, t.ruleAttrs(c.Name))
	for _, rule := range c.Rules {
		t.addRule(b, c.Name, rule)
	}
}

// DeleteChains deletes chains that no other chain refers to.
func (t Table) DeleteChains(b *nl.Batch, chains ...Chain) {
	for _, c := range chains {
		b.Add(unix.NFT_MSG_DELRULE, 0, t.Family, t.ruleAttrs(c.Name))
	}
	for _, c := range chains {
		b.Add(unix.NFT_MSG_DELCHAIN, 0, t.Family, t.chainAttrs(c.Name))
	}
}

func (t Table) chainAttrs(name string) (a nl.Attrs) {
	a.String(unix.NFTA_CHAIN_TABLE, t.Name)
	a.String(unix.NFTA_CHAIN_NAME, name)
	return a
}

// addChain adds the creation of an empty chain to the batch. A chain with a Kind is attached to a kernel hook,
// and accepts packets by default.
func (t Table) addChain(b *nl.Batch, c Chain) {
	const policyAccept = 1
	a := t.chainAttrs(c.Name)
	if c.Kind != "" {
		hook := a.Begin(unix.NFTA_CHAIN_HOOK)
		a.U32(unix.NFTA_HOOK_HOOKNUM, c.Hook)
		a.U32(unix.NFTA_HOOK_PRIORITY, uint32(c.Priority))
		if c.Device != "" {
			a.String(unix.NFTA_HOOK_DEV, c.Device)
		}
		a.End(hook)
		a.U32(unix.NFTA_CHAIN_POLICY, policyAccept)
		a.String(unix.NFTA_CHAIN_TYPE, c.Kind)
	}
	b.Add(unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE, t.Family, a)
}

func (t Table) ruleAttrs(chain string) (a nl.Attrs) {
	a.String(unix.NFTA_RULE_TABLE, t.Name)
	a.String(unix.NFTA_RULE_CHAIN, chain)
	return a
}

func (t Table) addRule(b *nl.Batch, chain string, rule Rule) {
	a := t.ruleAttrs(chain)
	list := a.Begin(unix.NFTA_RULE_EXPRESSIONS)
	for _, e := range rule {
		encoded, err := t.marshal(e)
		if err != nil { // Rules do not depend on input, so this is a programming error.
			panic(err)
		}
		a.Bytes(unix.NFTA_LIST_ELEM|unix.NLA_F_NESTED, encoded)
	}
	a.End(list)
	b.Add(unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, t.Family, a)
}

// rawExpr is an expression with attributes that package expr cannot encode.
type rawExpr struct {
	expr.Any // always nil; embedded only to satisfy expr.Any, which has unexported methods
	name     string
	attrs    nl.Attrs
}

// marshal encodes one expression of a rule for netlink. It also handles rawExpr, which stands for the
// expressions that package expr cannot encode.
func (t Table) marshal(e expr.Any) ([]byte, error) {
	raw, ok := e.(rawExpr)
	if !ok {
		return expr.Marshal(t.Family, e)
	}

	var a nl.Attrs
	a.String(unix.NFTA_EXPR_NAME, raw.name)
	a.Bytes(unix.NFTA_EXPR_DATA|unix.NLA_F_NESTED, raw.attrs)
	return a, nil
}
