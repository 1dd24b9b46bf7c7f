package dns

import (
	"context"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const testName = "shop.example.com"

func record(owner string, ttl uint32, targets ...string) Record {
	return Record{Name: testName, Targets: targets, TTL: ttl, Owner: owner}
}

// fakePublisher holds the record of one name.
type fakePublisher struct {
	current Record
	getErr  error
	written []Record
}

func (p *fakePublisher) Get(context.Context, string) (Record, error) { return p.current, p.getErr }

func (p *fakePublisher) Set(_ context.Context, _, desired Record) error {
	p.written = append(p.written, desired)
	return nil
}

// hidingPublisher omits the targets of a name without an owner, like package rfc2136.
type hidingPublisher struct{ *fakePublisher }

func (p hidingPublisher) Get(context.Context, string) (Record, error) {
	if p.current.Owner == "" {
		return Record{Name: testName}, nil
	}
	return p.current, nil
}

func (p hidingPublisher) CheckUnused(context.Context, string) error {
	if len(p.current.Targets) > 0 {
		return ErrNotOwned
	}
	return nil
}

type publishCase struct {
	current, desired Record
	wantWritten      []Record
	wantErr          error
}

func publishCases() map[string]publishCase {
	ours := record("hub-1", 60, "192.0.2.1")
	removal := record("hub-1", 60)
	return map[string]publishCase{
		"an unused name is taken": {
			current:     record("", 0),
			desired:     ours,
			wantWritten: []Record{ours},
		},
		"changed targets are repaired": {
			current:     record("hub-1", 60, "192.0.2.9"),
			desired:     ours,
			wantWritten: []Record{ours},
		},
		"deleted targets are repaired": {
			current:     record("hub-1", 0),
			desired:     ours,
			wantWritten: []Record{ours},
		},
		"a changed TTL is repaired": {
			current:     record("hub-1", 300, "192.0.2.1"),
			desired:     ours,
			wantWritten: []Record{ours},
		},
		"the order of targets does not matter": {
			current: record("hub-1", 60, "192.0.2.2", "192.0.2.1"),
			desired: record("hub-1", 60, "192.0.2.1", "192.0.2.2"),
		},
		"addresses without an owner are kept, even if they match": {
			current: record("", 60, "192.0.2.1"),
			desired: ours,
			wantErr: ErrNotOwned,
		},
		"another owner's addresses are kept": {
			current: record("hub-2", 60, "192.0.2.9"),
			desired: ours,
			wantErr: ErrNotOwned,
		},
		"another owner's mark reserves a name without addresses": {
			current: record("hub-2", 0),
			desired: ours,
			wantErr: ErrNotOwned,
		},
		"a removal includes the owner record": {
			current:     ours,
			desired:     removal,
			wantWritten: []Record{record("", 60)},
		},
		"a removal keeps another owner's records":    {current: record("hub-2", 60, "192.0.2.1"), desired: removal},
		"a removal keeps addresses without an owner": {current: record("", 60, "192.0.2.1"), desired: removal},
		"a removal of an unused name writes nothing": {current: record("", 0), desired: removal},
	}
}

func TestPublishChangesOnlyOwnedAndUnusedNames(t *testing.T) {
	for name, c := range publishCases() {
		t.Run(name, func(t *testing.T) {
			server := &fakePublisher{current: c.current}

			if err := Publish(t.Context(), server, c.desired); !errors.Is(err, c.wantErr) {
				t.Errorf("got error %v, want %v", err, c.wantErr)
			}
			if diff := cmp.Diff(c.wantWritten, server.written); diff != "" {
				t.Errorf("writes (-want +got):\n%s", diff)
			}
		})
	}
}

func TestPublishWritesNothingIfReadingFails(t *testing.T) {
	server := &fakePublisher{getErr: errors.New("unreachable")}

	err := Publish(t.Context(), server, record("hub-1", 60, "192.0.2.1"))
	if !errors.Is(err, server.getErr) || len(server.written) > 0 {
		t.Errorf("got error %v and writes %v, want the read error and no writes", err, server.written)
	}
}

func TestDryRunReportsConflictsWithoutWriting(t *testing.T) {
	for name, c := range publishCases() {
		t.Run(name, func(t *testing.T) {
			server := &fakePublisher{current: c.current}

			for _, p := range []Publisher{server, hidingPublisher{server}} {
				if err := Publish(t.Context(), DryRun(p), c.desired); !errors.Is(err, c.wantErr) {
					t.Errorf("%T: got error %v, want %v", p, err, c.wantErr)
				}
			}
			if len(server.written) > 0 {
				t.Errorf("got writes %v, want none", server.written)
			}
		})
	}
}

func TestRecordConvertsToAndFromRRSets(t *testing.T) {
	mark := []string{`"fairlead-owner=hub-1"`}
	for name, c := range map[string]struct {
		record Record
		sets   []RRSet
	}{
		"addresses of both families": {
			record: record("hub-1", 60, "192.0.2.1", "192.0.2.2", "2001:db8::1"),
			sets: []RRSet{
				{"shop.example.com.", "A", 60, []string{"192.0.2.1", "192.0.2.2"}},
				{"shop.example.com.", "AAAA", 60, []string{"2001:db8::1"}},
				{"_fairlead.shop.example.com.", "TXT", 60, mark},
			},
		},
		"a wildcard with a hostname as its target": {
			record: Record{Name: "*.example.com", Targets: []string{"lb.example.net"}, TTL: 60, Owner: "hub-1"},
			sets: []RRSet{
				{"*.example.com.", "CNAME", 60, []string{"lb.example.net."}},
				{"_fairlead-wildcard.example.com.", "TXT", 60, mark},
			},
		},
		"an unused name": {record: record("", 0)},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(c.sets, c.record.RRSets()); diff != "" {
				t.Errorf("RRSets (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.record, FromRRSets(c.record.Name, c.sets)); diff != "" {
				t.Errorf("FromRRSets (-want +got):\n%s", diff)
			}
		})
	}
}

func TestFromRRSetsIgnoresCaseAndUnrelatedRecords(t *testing.T) {
	got := FromRRSets(testName, []RRSet{
		{"Shop.Example.com.", "CNAME", 60, []string{"LB.example.net."}},
		{"other.example.com.", "A", 300, []string{"192.0.2.9"}},
		{"shop.example.com.", "TXT", 300, []string{`"fairlead-owner=hub-2"`}},
		{"_fairlead.shop.example.com.", "TXT", 300, []string{`"a note"`}},
	})
	if diff := cmp.Diff(record("", 60, "lb.example.net"), got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
