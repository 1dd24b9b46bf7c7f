// Package dns publishes address records without overwriting the records of others. A TXT record
// beside each name marks its owner. Subpackages implement the protocols of DNS servers.
//
// Start at Publish.
package dns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

var (
	// ErrNotOwned means that a name has records that belong to another owner, or to none.
	ErrNotOwned = errors.New("the name has records that Fairlead does not own")
	// ErrPending means that a change was accepted but has not taken effect.
	ErrPending = errors.New("the change is pending")
)

// Record is the address data of one name. Names are in lower case and have no final dot.
type Record struct {
	// Name can start with "*.".
	Name string
	// Targets lists IP addresses, or one hostname. It is empty if the name has no address data.
	Targets []string
	// TTL is in seconds.
	TTL uint32
	// Owner is empty if the name has no owner record.
	Owner string
}

// Publisher reads and writes the records of one zone. Its errors say how to fix their cause.
type Publisher interface {
	// Get returns the record of a name. For a name without an owner, it may omit the targets if Set
	// checks that there are none.
	Get(ctx context.Context, name string) (Record, error)
	// Set atomically replaces current, which Get returned, with desired. If the server has no
	// transactions, Set creates the owner record first and deletes it last.
	Set(ctx context.Context, current, desired Record) error
}

// Publish makes the server's record equal to desired, and removes it if desired has no targets. It
// returns an error that wraps ErrNotOwned if others' records are in the way. Removing a record that
// desired.Owner does not own does nothing.
func Publish(ctx context.Context, p Publisher, desired Record) error {
	current, err := p.Get(ctx, desired.Name)
	if err != nil {
		return err
	}
	owned := current.Owner == desired.Owner

	if len(desired.Targets) == 0 {
		if !owned {
			return nil
		}
		desired.Owner = ""
		return p.Set(ctx, current, desired)
	}

	if !owned && current.Owner != "" {
		return fmt.Errorf("%w (their owner is %s)", ErrNotOwned, current.Owner)
	}
	if !owned && len(current.Targets) > 0 {
		return ErrNotOwned
	}
	if current.TTL == desired.TTL && sameTargets(current, desired) {
		return nil
	}
	return p.Set(ctx, current, desired)
}

func sameTargets(a, b Record) bool {
	return slices.Equal(slices.Sorted(slices.Values(a.Targets)), slices.Sorted(slices.Values(b.Targets)))
}

// UnusedChecker is a Publisher whose Get omits the targets of a name without an owner.
type UnusedChecker interface {
	// CheckUnused returns ErrNotOwned if a name has targets.
	CheckUnused(ctx context.Context, name string) error
}

// DryRun returns a Publisher that writes nothing. If p's Get omits targets, p must implement
// UnusedChecker.
func DryRun(p Publisher) Publisher { return dryRun{p} }

type dryRun struct{ Publisher }

func (d dryRun) Set(ctx context.Context, current, _ Record) error {
	checker, ok := d.Publisher.(UnusedChecker)
	if ok && current.Owner == "" {
		return checker.CheckUnused(ctx, current.Name)
	}
	return nil
}

// Resolver returns a resolver that asks server, which is a host and a port. If server is empty, it
// asks the system's name servers.
func Resolver(server string) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, cmp.Or(server, address))
	}}
}

// RRSet holds the resource records of one name and type in presentation format: names end with a
// dot, and text is quoted.
type RRSet struct {
	Name, Type string
	TTL        uint32
	Values     []string
}

// AddressTypes returns the record types that hold the targets of a Record.
func AddressTypes() []string { return []string{"A", "AAAA", "CNAME"} }

const ownerPrefix = `"fairlead-owner=`

// OwnerName returns the name of the TXT record that marks the owner of name. It differs from name
// because no other record can stand beside a CNAME (RFC 1034, section 3.6.2).
func OwnerName(name string) string {
	if parent, ok := strings.CutPrefix(name, "*."); ok {
		return "_fairlead-wildcard." + parent
	}
	return "_fairlead." + name
}

// RRSets returns the resource records of r: A and AAAA records for addresses, or a CNAME for a hostname. If r
// has an owner, it adds the TXT record that marks the name as that owner's, by which Publish avoids
// overwriting the records of others.
func (r Record) RRSets() []RRSet {
	values := map[string][]string{}
	for _, target := range r.Targets {
		address, err := netip.ParseAddr(target)
		switch {
		case err != nil:
			values["CNAME"] = append(values["CNAME"], target+".")
		case address.Is4():
			values["A"] = append(values["A"], target)
		default:
			values["AAAA"] = append(values["AAAA"], target)
		}
	}

	var sets []RRSet
	for _, kind := range AddressTypes() {
		if len(values[kind]) > 0 {
			sets = append(sets, RRSet{Name: r.Name + ".", Type: kind, TTL: r.TTL, Values: values[kind]})
		}
	}
	if r.Owner != "" {
		mark := ownerPrefix + r.Owner + `"`
		sets = append(sets, RRSet{Name: OwnerName(r.Name) + ".", Type: "TXT", TTL: r.TTL, Values: []string{mark}})
	}
	return sets
}

// FromRRSets is the inverse of [Record.RRSets]. It ignores other names and types.
func FromRRSets(name string, sets []RRSet) Record {
	r := Record{Name: name}
	for _, set := range sets {
		setName := normalize(set.Name)
		for _, value := range set.Values {
			switch {
			case setName == name && slices.Contains(AddressTypes(), set.Type):
				r.Targets = append(r.Targets, normalize(value))
				r.TTL = set.TTL
			case setName == OwnerName(name) && set.Type == "TXT" && strings.HasPrefix(value, ownerPrefix):
				r.Owner = strings.TrimSuffix(strings.TrimPrefix(value, ownerPrefix), `"`)
			}
		}
	}
	return r
}

// normalize converts a name from presentation format to the format of a Record.
func normalize(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
