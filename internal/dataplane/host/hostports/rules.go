package hostports

import (
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

const (
	chainRefuse    = "refuse"
	chainRedirect  = "to_private_port"
	chainTranslate = "translate"
	chainClose     = "close"
	chainDeliver   = "deliver"
)

// family holds the sets for IPv4 or IPv6.
type family struct {
	nft.IP
	// redirects maps public sockets to private ones. public and private hold its keys and values, because
	// a rule cannot test whether a map has a key before Linux 6.5. public also has the held sockets.
	redirects, public, private *nft.Set
	// external holds the keys of redirects that belong to external load balancers, and their held sockets.
	external *nft.Set
	// addresses holds the closed addresses.
	addresses *nft.Set
}

// newFamily describes the nftables sets of the ports table for IPv4 or IPv6. They hold the redirects from load
// balancer ports to private ports, and the added addresses whose other ports are blocked. It creates nothing
// in the kernel.
func newFamily(ip nft.IP) *family {
	sockets := func(name string) *nft.Set {
		return &nft.Set{Name: name + ip.Suffix, KeyType: ip.SocketType(), KeyLen: ip.SocketLen()}
	}
	f := &family{
		IP:        ip,
		redirects: sockets("redirects"),
		public:    sockets("public"),
		private:   sockets("private"),
		external:  sockets("external"),
		addresses: ip.AddressSet("addresses" + ip.Suffix),
	}
	f.redirects.DataType = nft.Concat(ip.AddressType, nft.TypePort)
	f.redirects.DataLen = ip.AddressLen + 4
	return f
}

func (k *kernel) sets() (sets []*nft.Set) {
	for _, f := range k.families() {
		sets = append(sets, f.redirects, f.public, f.private, f.external, f.addresses)
	}
	return sets
}

// chains returns all chains of the ports table. They redirect clients from load balancer ports to the
// listeners' private ports, and refuse other connections to the addresses that the proxy has added, which
// would reach the host's daemons. The output chains do the same for clients on this host.
func (k *kernel) chains() []nft.Chain {
	chains := []nft.Chain{
		refuseChain(),
		k.redirectChain(),
		k.closeChain(),
		k.deliverChain(),

		natChain("prerouting_redirect", unix.NF_INET_PRE_ROUTING, netfilter.PriorityPortsRedirect, chainRedirect),
		natChain("output_redirect", unix.NF_INET_LOCAL_OUT, netfilter.PriorityPortsRedirect, chainRedirect),
		natChain("prerouting_close", unix.NF_INET_PRE_ROUTING, netfilter.PriorityPortsClose, chainClose),
		natChain("output_close", unix.NF_INET_LOCAL_OUT, netfilter.PriorityPortsClose, chainClose),
		inputChain(netfilter.PriorityPortsDeliver, slices.Concat(k.v4.toDeliver(k.v4.Match()), k.v6.toDeliver(k.v6.Match()))),
	}
	for _, f := range k.families() {
		chains = append(chains, k.translateChain(f))
		chains = append(chains, k.handshakes.For(f.IP).Chains()...)
	}
	return chains
}

func refuseChain() nft.Chain {
	c := nft.Chain{Name: chainRefuse}
	c.Add(nft.IsTCP(), nft.RejectWithReset())
	c.Add(nft.RejectAsUnreachable())
	return c
}

func natChain(name string, hook uint32, priority int32, target string) nft.Chain {
	c := nft.NATChain(name, hook, priority)
	// The resets that reject a client on this host must reach it unchanged.
	c.Add(nft.HasTCPFlag(nft.RST), nft.Accept())
	c.Add(nft.Goto(target))
	return c
}

// redirectChain skips an address that has left the host, because other hosts have other private ports.
func (k *kernel) redirectChain() nft.Chain {
	c := nft.Chain{Name: chainRedirect}
	for _, f := range k.families() {
		c.Add(f.SocketIn(f.public), nft.DestinationIsLocal(), nft.Goto(chainTranslate+f.Suffix))
		c.Add(f.SocketIn(f.external), nft.Goto(chainTranslate+f.Suffix))
	}
	return c
}

// translateChain drops the packets for a held socket, which has no redirect.
func (k *kernel) translateChain(f *family) nft.Chain {
	c := nft.Chain{Name: chainTranslate + f.Suffix}
	if !k.disableHandshakes {
		c.Add(k.handshakes.For(f.IP).Sample())
	}
	c.Add(f.Match(), f.DNAT(f.redirects.Lookup(f.Socket())))
	c.Add(nft.Drop())
	return c
}

// closeChain refuses the connections to an added address that no listener or load balancer has taken. They would
// otherwise reach the host's daemons or kube-proxy's node ports.
func (k *kernel) closeChain() nft.Chain {
	c := nft.Chain{Name: chainClose}
	// The nftables data plane may have chosen a listener on this host as the target.
	c.Add(nft.Jump(chainRedirect))
	acceptICMP(&c)
	for _, f := range k.families() {
		c.Add(f.DestinationIn(f.addresses), nft.DestinationIsLocal(), nft.Goto(chainRefuse))
	}
	return c
}

func inputChain(priority int32, toDeliver []nft.Rule) nft.Chain {
	c := nft.FilterChain("input", unix.NF_INET_LOCAL_IN, priority)
	c.Add(nft.LacksTCPFlag(nft.SYN), nft.HasState(nft.StateEstablished), nft.Accept())
	c.Rules = append(c.Rules, toDeliver...)
	return c
}

// toDeliver selects the packets for the deliver chain. isFamily must be nil in an ip or ip6 table, because
// such a match makes `nft list` crash there.
func (f *family) toDeliver(isFamily nft.Rule) []nft.Rule {
	return []nft.Rule{
		nft.Join(isFamily, f.Destination().In(f.addresses), nft.Goto(chainDeliver)),
		nft.Join(isFamily, f.Socket().In(f.private), nft.Goto(chainDeliver)),
		nft.Join(isFamily, f.Socket().In(f.public), nft.Goto(chainDeliver)),
	}
}

// deliverChain keeps the host's daemons unreachable through load balancer addresses and ports. Apart from
// ICMP and replies, it accepts only packets that NAT has translated. It refuses even those if they would
// reach a socket that is bound to all addresses, which can happen while no listener holds a private port.
func (k *kernel) deliverChain() nft.Chain {
	c := nft.Chain{Name: chainDeliver}
	acceptICMP(&c)
	// NAT skips an invalid packet, so the host would answer it with a reset of the whole connection.
	c.Add(nft.HasState(nft.StateInvalid), nft.Drop())
	c.Add(nft.IsReply(), nft.Accept())
	if k.socketLookup != feature.XTables {
		c.Add(nft.ReachesWildcardSocket(), nft.Goto(chainRefuse))
	}
	c.Add(nft.HasStatus(nft.StatusDNAT), nft.Accept())
	c.Add(nft.Goto(chainRefuse))
	return c
}

func acceptICMP(c *nft.Chain) {
	c.Add(nft.IsProtocol(unix.IPPROTO_ICMP), nft.Accept())
	c.Add(nft.IsProtocol(unix.IPPROTO_ICMPV6), nft.Accept())
}
