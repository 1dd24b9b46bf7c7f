// Package rfc2136 publishes records with dynamic DNS updates, signed with TSIG or GSS-TSIG.
// Prerequisites make each update conditional on the name's owner, so no zone transfer is needed.
package rfc2136

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dns"
	"github.com/bodgit/tsig"
	"github.com/bodgit/tsig/gss"
	wire "github.com/miekg/dns"
)

const (
	timeout = 5 * time.Second
	// kerberosConfig is a krb5.conf for a realm and its KDC.
	kerberosConfig = "[libdefaults]\ndefault_realm = %s\nudp_preference_limit = 1\n[realms]\n%[1]s = {\nkdc = %s\n}\n"
	// fudge is the permitted clock difference in seconds that RFC 8945, section 10, recommends.
	fudge = 300
)

// Publisher implements dns.Publisher. It uses GSS-TSIG if Realm is set, and TSIG otherwise.
type Publisher struct {
	// Zone has no final dot. Server is a host and a port.
	Zone, Server string
	// Name and Secret are the name and base64 value of a TSIG key, or a Kerberos user and password.
	Name, Secret string
	// Algorithm is the TSIG algorithm. It defaults to hmac-sha256.
	Algorithm string
	// KDC is a host and a port. It defaults to port 88 of Server's host.
	Realm, KDC string
}

// Get implements dns.Publisher. It omits the targets of a name without an owner, because a query
// cannot tell them from the expansion of a wildcard.
func (p *Publisher) Get(ctx context.Context, name string) (dns.Record, error) {
	sets, err := p.query(ctx, dns.OwnerName(name), "TXT")
	if err != nil {
		return dns.Record{}, err
	}
	if dns.FromRRSets(name, sets).Owner == "" {
		return dns.Record{Name: name}, nil
	}

	for _, kind := range dns.AddressTypes() {
		more, err := p.query(ctx, name, kind)
		if err != nil {
			return dns.Record{}, err
		}
		sets = append(sets, more...)
	}
	return dns.FromRRSets(name, sets), nil
}

// query reads the records of one name and type. It requires an authoritative answer, because a cached one could show
// an outdated owner.
func (p *Publisher) query(ctx context.Context, name, kind string) (sets []dns.RRSet, err error) {
	m := new(wire.Msg).SetQuestion(name+".", wire.StringToType[kind])
	m.RecursionDesired = false
	reply, err := p.exchange(ctx, m)
	if err != nil {
		return nil, err
	}
	if !reply.Authoritative {
		return nil, fmt.Errorf("DNS server %s is not authoritative for %s (%s); "+
			"check the zone and the server, and that the server allows queries from Fairlead", p.Server, name, wire.RcodeToString[reply.Rcode])
	}

	for _, rr := range reply.Answer {
		if h := rr.Header(); h.Rrtype == m.Question[0].Qtype {
			value := strings.TrimPrefix(rr.String(), h.String())
			sets = append(sets, dns.RRSet{Name: h.Name, Type: kind, TTL: h.Ttl, Values: []string{value}})
		}
	}
	return sets, nil
}

// Set implements dns.Publisher. It sends a dynamic DNS update, which the server applies only if the name's
// owner is still that of current.
func (p *Publisher) Set(ctx context.Context, current, desired dns.Record) error {
	update, err := p.newUpdate(current, desired)
	if err != nil {
		return err
	}
	if err := p.sendUpdate(ctx, update); err != nil {
		return err
	}

	// Read the result instead of trusting the reply. Windows can sign the reply to a successful update
	// incorrectly, and servers silently ignore a CNAME for a name with other data.
	stored, err := p.Get(ctx, desired.Name)
	if err != nil {
		return err
	}
	missing := func(target string) bool { return !slices.Contains(stored.Targets, target) }
	if stored.Owner != desired.Owner || slices.ContainsFunc(desired.Targets, missing) {
		return fmt.Errorf("DNS server %s did not apply the update; if the target is a hostname, remove all other records of %s",
			p.Server, desired.Name)
	}
	return nil
}

// newUpdate returns an update that the server applies only if the name still has current's owner
// record. If current has no owner, the name must have neither an owner record nor addresses.
func (p *Publisher) newUpdate(current, desired dns.Record) (*wire.Msg, error) {
	additions, err := records(desired)
	if err != nil {
		return nil, err
	}
	ownerRecord, err := records(dns.Record{Name: current.Name, Owner: current.Owner})
	if err != nil {
		return nil, err
	}
	managed := []wire.RR{rrsetOf(dns.OwnerName(desired.Name), "TXT")}
	for _, kind := range dns.AddressTypes() {
		managed = append(managed, rrsetOf(desired.Name, kind))
	}

	update := new(wire.Msg).SetUpdate(p.Zone + ".")
	if current.Owner == "" {
		update.RRsetNotUsed(managed)
	} else {
		update.Used(ownerRecord)
		update.RemoveRRset(managed)
	}
	update.Insert(additions)
	return update, nil
}

// rrsetOf returns a record without data, which stands for all records of a name and type.
func rrsetOf(name, kind string) wire.RR {
	return &wire.ANY{Hdr: wire.RR_Header{Name: name + ".", Rrtype: wire.StringToType[kind]}}
}

// sendUpdate sends a dynamic update, and turns the server's response code into an error that says what to fix. A
// failed prerequisite becomes dns.ErrNotOwned. It accepts a success with an invalid signature, which Windows can
// send, because Set reads the result back.
func (p *Publisher) sendUpdate(ctx context.Context, update *wire.Msg) error {
	reply, err := p.exchange(ctx, update)
	if reply == nil {
		return err
	}

	switch reply.Rcode {
	case wire.RcodeSuccess:
		return nil
	case wire.RcodeYXRrset, wire.RcodeNXRrset:
		return dns.ErrNotOwned
	case wire.RcodeRefused:
		return fmt.Errorf("DNS server %s refused the update; allow %s to update A, AAAA, CNAME and TXT records in zone %s",
			p.Server, p.Name, p.Zone)
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("DNS server %s answered the update with %s; check that it is the primary server of zone %s",
		p.Server, wire.RcodeToString[reply.Rcode], p.Zone)
}

// CheckUnused implements dns.UnusedChecker. It sends an update without changes.
func (p *Publisher) CheckUnused(ctx context.Context, name string) error {
	return p.Set(ctx, dns.Record{Name: name}, dns.Record{Name: name})
}

// records converts a Record, including its owner's TXT record, to the DNS library's form for an update.
func records(r dns.Record) (out []wire.RR, err error) {
	for _, s := range r.RRSets() {
		for _, v := range s.Values {
			rr, err := wire.NewRR(fmt.Sprintf("%s %d %s %s", s.Name, s.TTL, s.Type, v))
			if err != nil {
				return nil, fmt.Errorf("invalid record for %s: %w", r.Name, err)
			}
			out = append(out, rr)
		}
	}
	return out, nil
}

// exchange signs and sends m. It returns a reply with an invalid signature together with an error.
// With TSIG it also signs queries, because the key can select a view of the zone.
func (p *Publisher) exchange(ctx context.Context, m *wire.Msg) (*wire.Msg, error) {
	client := &wire.Client{Net: "tcp", Timeout: timeout}
	now := time.Now().Unix() //wallclock: signatures carry the time of day

	switch {
	case p.Realm == "":
		if _, err := base64.StdEncoding.DecodeString(p.Secret); err != nil {
			return nil, fmt.Errorf("TSIG key %s is not in base64; use the value from the DNS server's configuration", p.Name)
		}
		key := wire.CanonicalName(p.Name)
		client.TsigSecret = map[string]string{key: p.Secret}
		m.SetTsig(key, cmp.Or(p.Algorithm, "hmac-sha256")+".", fudge, now)
	case m.Opcode == wire.OpcodeUpdate: // Updates are rare, so each gets its own security context.
		provider, key, err := p.negotiate(client)
		if err != nil {
			return nil, err
		}
		defer provider.Close()
		client.TsigProvider = provider
		m.SetTsig(key, tsig.GSS, fudge, now)
	}

	reply, _, err := client.ExchangeContext(ctx, m, p.Server)
	var network *net.OpError
	switch {
	case err == nil:
		return reply, nil
	case errors.As(err, &network): // Omit the source port, so that the message is stable.
		return nil, fmt.Errorf("DNS server %s is unreachable (%w); check its address, and that firewalls allow TCP", p.Server, network.Err)
	case reply != nil && reply.IsTsig() != nil:
		cause := wire.RcodeToString[int(reply.IsTsig().Error)]
		return reply, fmt.Errorf("DNS server %s did not accept the signature of %s (%s); "+
			"check the key's name, algorithm and value, and the clock", p.Server, p.Name, cause)
	}
	return nil, fmt.Errorf("DNS server %s: %w", p.Server, err)
}

// negotiate establishes a GSS-TSIG security context, and returns the name of its key. The caller must
// close provider.
func (p *Publisher) negotiate(client *wire.Client) (provider *gss.Client, key string, err error) {
	host, _, _ := net.SplitHostPort(p.Server)
	kdc := cmp.Or(p.KDC, net.JoinHostPort(host, "88"))
	provider, err = gss.NewClient(client, gss.WithConfig(fmt.Sprintf(kerberosConfig, p.Realm, kdc)))
	if err != nil {
		return nil, "", err
	}

	key, _, err = provider.NegotiateContextWithCredentials(p.Server, p.Realm, p.Name, p.Secret)
	if err != nil {
		provider.Close()
		return nil, "", fmt.Errorf("authenticating as %s@%s failed; check the password, the clock, that KDC %s is reachable, "+
			"and that the principal DNS/%s exists: %w", p.Name, p.Realm, kdc, host, err)
	}
	return provider, key, nil
}
