package proxytracker

import (
	"encoding/json"
	"strconv"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// A proxy reports the resource versions that it has applied in both its status and its Lease.
// FuzzLease checks that the Lease overrides the status only if it is valid and has newer versions.
func FuzzLease(f *testing.F) {
	for _, s := range [][3]string{
		{"b", `{"addresses":"9"}`, ""}, {"b", `{"addresses":"9"}`, "7"}, {"b", `{"addresses":"9"}`, "8"}, {"b", `{"addresses":"9"}`, "x"}, {"c", `{"addresses":"9"}`, "7"},
		{"b", `{"addresses":9}`, "7"}, {"b", `{"addresses":"9","loadBalancers":{}}`, "7"}, {"b", `{"addresses":"-9"}`, "7"}, {"b", `{"addresses":"99999999999999999999"}`, "7"},
		{"b", `null`, "-7"}, {"", `{"addresses":"9"}`, "7"}, {"b", `{"addresses":"9"`, "7"}, {"b", `{"addresses":"0x9"}`, "+7"},
	} {
		f.Add(s[0], s[1], s[2])
	}
	f.Fuzz(func(t *testing.T, instanceID, applied, seq string) {
		tracker := newTracker(nil)
		p := proxyAt("", "5")
		p.Status.Sequence = 7
		tracker.SetProxy(p)
		l := leaseOf(instanceID, applied, 1)
		l.Annotations[v1alpha1.AnnotationSequence] = seq
		tracker.AddInitialLease(l)
		got := onlyProxy(t, tracker).Applied
		upperBound := proxystate.Vector{proxystate.Addresses: 5}
		var reported v1alpha1.ResourceVersions
		n, err := strconv.ParseInt(seq, 10, 64)
		if instanceID == p.Status.InstanceID && json.Unmarshal([]byte(applied), &reported) == nil && (seq == "" || err == nil && n <= p.Status.Sequence) {
			upperBound = upperBound.Max(proxystate.ParseVector(reported))
		}
		if !upperBound.Reaches(got) || !got.Reaches(proxystate.Vector{proxystate.Addresses: 5}) {
			t.Fatalf("got applied versions %+v, want between those of the status and %+v", got, upperBound)
		}
	})
}
