package nftables

import (
	"cmp"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// idleTimeout is a conntrack timeout. The zero value leaves the host's timeouts in effect.
//
// Each value has a ct timeout object and a chain that applies it, because nft 1.0.6 cannot load a
// saved map of such objects. They are never deleted, since that would affect open connections.
type idleTimeout struct {
	protocol byte
	seconds  uint32
}

// maxIdleTimeout stays below 2^31 ticks at 1000 Hz. An entry with a longer timeout expires at once.
const maxIdleTimeout = 24 * 24 * time.Hour

const idleChainFormat = "idle_%d_%ds"

func (t idleTimeout) chain() string { return fmt.Sprintf(idleChainFormat, t.protocol, t.seconds) }

// parseIdleChain is the inverse of chain. For other names it returns a value that no port uses.
func parseIdleChain(name string) (t idleTimeout) {
	if _, err := fmt.Sscanf(name, idleChainFormat, &t.protocol, &t.seconds); err != nil {
		return idleTimeout{seconds: 1}
	}
	return t
}

// idleTimeoutOf returns the conntrack timeout for a frontend's idle connections, or zero if the host's default
// applies. Each distinct value needs a chain, so it rounds up to two significant digits: 1234 s becomes 1300 s.
func (l *layout) idleTimeoutOf(f *lb.Frontend) idleTimeout {
	timeout := min(f.IdleTimeout, maxIdleTimeout)
	if f.ID.Protocol == lb.UDP {
		timeout = cmp.Or(timeout, lb.DefaultUDPIdleTimeout)
	}
	if timeout <= 0 || !l.hasTimeouts || f.ID.Protocol == lb.SCTP {
		return idleTimeout{}
	}
	unit := time.Second
	for timeout > 100*unit {
		unit *= 10
	}
	return idleTimeout{nft.ProtocolNumber(f.ID.Protocol), uint32((timeout + unit - 1).Truncate(unit) / time.Second)}
}

// addTo creates the object and the chain. Both may already exist.
func (t idleTimeout) addTo(b *nl.Batch, table nft.Table) {
	table.AddIdleTimeout(b, t.chain(), t.protocol, t.seconds)
	table.ReplaceChain(b, nft.Chain{Name: t.chain(), Rules: []nft.Rule{nft.UseObject(t.chain(), nft.ObjectTimeout)}})
}
