package proxytracker

import (
	"encoding/json"
	"strconv"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
)

// FuzzLease checks that only a valid Lease can raise the applied resource versions in a proxy's
// status, and that no Lease can lower them.
func FuzzLease(f *testing.F) {
	for _, s := range [][3]string{
		{"b", `{"addresses":"9"}`, ""}, {"b", `{"addresses":"9"}`, "7"}, {"b", `{"addresses":"9"}`, "8"}, {"b", `{"addresses":"9"}`, "x"}, {"c", `{"addresses":"9"}`, "7"},
		{"b", `{"addresses":9}`, "7"}, {"b", `{"addresses":"9","loadBalancers":{}}`, "7"}, {"b", `{"addresses":"-9"}`, "7"}, {"b", `{"addresses":"99999999999999999999"}`, "7"},
		{"b", `null`, "-7"}, {"", `{"addresses":"9"}`, "7"}, {"b", `{"addresses":"9"`, "7"}, {"b", `{"addresses":"0x9"}`, "+7"},
	} {
		f.Add(s[0], s[1], s[2])
	}
	f.Fuzz(func(t *testing.T, boot, through, seq string) {
		fleet := newFleet(nil)
		p := proxyAt("", "5")
		p.Status.Seq = 7
		fleet.SetProxy(p)
		l := leaseOf(boot, through, 1)
		l.Annotations[v1alpha1.AnnotationSeq] = seq
		fleet.ListLease(l)
		got := one(t, fleet).Through
		most := ack.Vector{ack.Addresses: 5}
		var said v1alpha1.ResourceVersions
		n, err := strconv.ParseInt(seq, 10, 64)
		if boot == p.Status.Boot && json.Unmarshal([]byte(through), &said) == nil && (seq == "" || err == nil && n <= p.Status.Seq) {
			most = most.Max(ack.ParseVector(said))
		}
		if !most.Reaches(got) || !got.Reaches(ack.Vector{ack.Addresses: 5}) {
			t.Fatalf("got applied versions %+v, want between those of the status and %+v", got, most)
		}
	})
}
