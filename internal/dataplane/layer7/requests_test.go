package layer7

import (
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// reportsAt updates a limiter with the load of the tenant "a", whose limit is 1,000.
func reportsAt(l *requestLimiter, now time.Time, load TenantLoad) bool {
	return l.update(Load{Tenants: map[lb.TenantID]TenantLoad{"a": load}}, map[lb.TenantID]dataplane.Usage{"a": {Limit: 1000}}, now)
}

func TestOnlyRefusalsAtRequestLimitStartInspection(t *testing.T) {
	for load, want := range map[TenantLoad]bool{
		{Requests: 1000}:             false,
		{Requests: 500, Refused: 1}:  false,
		{Requests: 1000, Refused: 1}: true,
	} {
		if got := reportsAt(newRequestLimiter(), time.Now(), load); got != want {
			t.Errorf("%+v: got %t, want %t", load, got, want)
		}
	}
}

func TestHeaviestClientLosesItsRequests(t *testing.T) {
	s, l := newBufferScene(), newRequestLimiter()
	s.add(700, "a", "web", "198.51.100.1", 0, 0)
	s.add(300, "a", "web", "198.51.100.2", 0, 0)
	s.add(2000, "b", "web", "198.51.100.3", 0, 0)
	reportsAt(l, s.now, TenantLoad{Requests: 1000, Refused: 1})

	lost := map[string]int{}
	for _, r := range l.decide(s.requests, s.now) {
		lost[r.Client.String()]++
	}
	if got, want := fmt.Sprint(lost), "map[198.51.100.1:200]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if !reportsAt(l, s.now.Add(2*inspectionTime), TenantLoad{Requests: 800, Refused: 1}) {
		t.Error("the reports end although the client can reconnect")
	}
}

func TestLightClientsKeepTheirRequestsAtLimit(t *testing.T) {
	s, l := newBufferScene(), newRequestLimiter()
	for i := range 10 {
		s.add(100, "a", "web", fmt.Sprint("198.51.100.", i), 0, 0)
	}
	reportsAt(l, s.now, TenantLoad{Requests: 1000, Refused: 1})

	if ended := l.decide(s.requests, s.now); len(ended) > 0 {
		t.Errorf("%d requests end", len(ended))
	}
	if reportsAt(l, s.now.Add(2*inspectionTime), TenantLoad{Requests: 1000, Refused: 2}) {
		t.Error("the reports continue without a heavy client")
	}
	if !reportsAt(l, s.now.Add(2*inspectionInterval), TenantLoad{Requests: 1000, Refused: 3}) {
		t.Error("no second inspection starts")
	}
}
