package feature

import (
	"errors"
	"net/netip"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Name identifies a Feature in the status of a Proxy.
type Name string

// The features that other packages adapt to.
const (
	SocketLookup Name = "SocketLookup"
	Relay        Name = "Relay"
	SYNProxy     Name = "SYNProxy"
	IdleTimeouts Name = "IdleTimeouts"
)

const (
	nothingWorks   = "the proxy cannot install its rules, so load balancers fail"
	wrongInterface = "on a host with several NICs, replies can leave through the wrong one"
)

// table lists the kernel features that a proxy uses and a distribution can omit. Each has a test, the modules
// that provide it, and what fails without it, so that Missing can tell the administrator what a host lacks.
// Add none that Linux 5.14 cannot have.
func table() []Feature {
	return []Feature{
		{
			Name:     "NAT",
			Needs:    "nf_tables, nft_chain_nat, nft_ct and nft_nat",
			Effect:   nothingWorks,
			Required: true,
			rules:    natRules,
		},
		{
			Name:     "Reject",
			Needs:    "nft_reject_inet",
			Effect:   nothingWorks,
			Required: true,
			rules:    inetRule(nft.RejectAsUnreachable()),
		},
		{
			Name:     "RouteLookup",
			Needs:    "nft_fib_inet",
			Effect:   nothingWorks,
			Required: true,
			rules:    inetRule(nft.DestinationIsLocal()),
		},
		{
			Name:     "RateLimit",
			Needs:    "nft_limit",
			Effect:   nothingWorks,
			Required: true,
			rules:    inetRule(nft.WithinRate(1)),
		},
		{
			Name:     "ConntrackAccess",
			Needs:    "nf_conntrack_netlink",
			Effect:   "drains and connection limits fail, and UDP flows stay on removed targets",
			Required: true,
			request:  lookUpConnection,
		},
		{
			Name:     SocketLookup,
			Needs:    "nft_socket, or nft_compat and xt_socket",
			Effect:   "the proxy adds no addresses to its host and opens no listeners, so Ingresses and Gateways fail",
			Required: true,
			rules:    inetRule(nft.ReachesWildcardSocket()),
			xtables:  ruleInBothFamilies(func(netip.Addr) nft.Rule { return nft.XTReachesBoundSocket() }),
		},
		{
			Name:     "Hash",
			Needs:    "nft_hash",
			Effect:   nothingWorks,
			Required: true,
			usedBy:   NFTablesDataplane,
			rules:    inetRule(nft.SetPacketMark(nft.Hash{Modulus: 2}.Of(nft.PacketMark()))),
		},
		{
			Name:     "Masquerade",
			Needs:    "nft_masq",
			Effect:   nothingWorks,
			Required: true,
			usedBy:   NFTablesDataplane,
			rules:    inetRule(nft.Masquerade()),
		},
		{
			Name:     "Counters",
			Needs:    "nft_counter and nft_objref",
			Effect:   nothingWorks,
			Required: true,
			usedBy:   NFTablesDataplane,
			rules:    counterRules,
		},
		{
			Name:    Relay,
			Needs:   "nft_dup_ipv4 and nft_dup_ipv6, or nft_compat and xt_TEE",
			Effect:  "open connections are reset when an address moves, also in a drain",
			usedBy:  Announcement,
			rules:   ruleInBothFamilies(duplicate),
			xtables: ruleInBothFamilies(func(to netip.Addr) nft.Rule { return nft.XTDuplicate("lo", to) }),
		},
		{
			Name:   SYNProxy,
			Needs:  "nft_synproxy",
			Effect: "a fast SYN flood can make Services that use NAT unreachable",
			usedBy: NFTablesDataplane,
			rules:  inetRule(nft.SYNProxy(0)),
		},
		{
			Name:   "DirectForwarding",
			Needs:  "nft_fwd_netdev",
			Effect: "direct forwarding is unavailable",
			usedBy: NFTablesDataplane,
			rules:  forwardRules,
		},
		{
			Name:   IdleTimeouts,
			Needs:  "CONFIG_NF_CONNTRACK_TIMEOUT",
			Effect: "idle timeouts are ignored, and UDP flows can expire after 30 seconds",
			usedBy: NFTablesDataplane,
			rules:  timeoutRules,
		},
		{
			Name:   "ConntrackLabels",
			Needs:  "CONFIG_NF_CONNTRACK_LABELS",
			Effect: wrongInterface,
			usedBy: ReplyRouting,
			rules:  inetRule(nft.HasLabel(0)),
		},
		{
			Name:    "PolicyRouting",
			Needs:   "CONFIG_IP_MULTIPLE_TABLES",
			Effect:  wrongInterface,
			usedBy:  ReplyRouting,
			request: listRoutingRules,
		},
		{
			Name:         "SocketListing",
			Needs:        "tcp_diag",
			Effect:       "drains and connection limits cannot count HTTP connections",
			unprivileged: true,
			request:      listSockets,
		},
		{
			Name:    "SocketReset",
			Needs:   "CONFIG_INET_DIAG_DESTROY",
			Effect:  "drain timeouts and connection limits cannot reset HTTP connections",
			request: resetSocket,
		},
	}
}

// testName names the tables, chains and objects of the tests, which are never committed.
const testName = "fairlead_feature_test"

func addTable(b *nl.Batch, family uint8) nft.Table {
	t := nft.Table{Family: family, Name: testName}
	t.Add(b, "")
	return t
}

// addRule uses a chain without a hook, in which every expression is valid.
func addRule(b *nl.Batch, family uint8, rule nft.Rule) {
	addTable(b, family).AddChains(b, nft.Chain{Name: testName, Rules: []nft.Rule{rule}})
}

func inetRule(rule nft.Rule) func(*nl.Batch) {
	return func(b *nl.Batch) { addRule(b, unix.NFPROTO_INET, rule) }
}

func ruleInBothFamilies(rule func(example netip.Addr) nft.Rule) func(*nl.Batch) {
	return func(b *nl.Batch) {
		addRule(b, unix.NFPROTO_IPV4, rule(netip.MustParseAddr("192.0.2.1")))
		addRule(b, unix.NFPROTO_IPV6, rule(netip.MustParseAddr("2001:db8::1")))
	}
}

func duplicate(to netip.Addr) nft.Rule {
	return nft.Duplicate(nft.InputInterface(), nft.Constant(to.AsSlice()...))
}

func natRules(b *nl.Batch) {
	ip := nft.IPv4()
	addTable(b, unix.NFPROTO_INET).AddChains(b, nft.NATChain("nat", unix.NF_INET_LOCAL_OUT, 0))
	addRule(b, unix.NFPROTO_INET, ip.DNAT(ip.OriginalDestination()))
}

func counterRules(b *nl.Batch) {
	addTable(b, unix.NFPROTO_INET).AddObject(b, testName, nft.ObjectCounter, nil)
	addRule(b, unix.NFPROTO_INET, nft.Count(testName))
}

func forwardRules(b *nl.Batch) {
	ip := nft.IPv4()
	addRule(b, unix.NFPROTO_NETDEV, ip.Forward(nft.InputInterface(), ip.Destination()))
}

func timeoutRules(b *nl.Batch) {
	addTable(b, unix.NFPROTO_INET).AddIdleTimeout(b, testName, unix.IPPROTO_UDP, 1)
}

func withSocket(family int, use func(*nl.Conn) error) error {
	c, err := nl.Dial(family)
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

// ignoreNotFound is for requests that name a connection which cannot exist.
func ignoreNotFound(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

func lookUpConnection() error {
	return withSocket(unix.NETLINK_NETFILTER, func(c *nl.Conn) error {
		nowhere := netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
		_, err := c.TCPEntry(nowhere, nowhere)
		return ignoreNotFound(err)
	})
}

func dump(family int, kind uint16, request []byte) error {
	return withSocket(family, func(c *nl.Conn) error {
		return nl.IgnoreInterrupted(c.Dump(kind, request, nil, 0, func([]byte, nl.Attrs) error { return nil }))
	})
}

func listRoutingRules() error {
	request := [unix.SizeofRtMsg]byte{unix.AF_INET}
	return dump(unix.NETLINK_ROUTE, unix.RTM_GETRULE, request[:])
}

// noSocket returns a struct inet_diag_req_v2 that selects nothing.
func noSocket() []byte {
	request := [56]byte{unix.AF_INET, unix.IPPROTO_TCP}
	return request[:]
}

func listSockets() error { return dump(unix.NETLINK_SOCK_DIAG, unix.SOCK_DIAG_BY_FAMILY, noSocket()) }

func resetSocket() error {
	return withSocket(unix.NETLINK_SOCK_DIAG, func(c *nl.Conn) error {
		return ignoreNotFound(c.Do(unix.SOCK_DESTROY, 0, noSocket(), nil))
	})
}
