package powerdns

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/internal/dns"
	"github.com/google/go-cmp/cmp"
)

// serve returns a Publisher for the zone example.com that trusts a TLS server with the given handler.
func serve(t *testing.T, handler http.Handler) *Publisher {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)

	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return &Publisher{Zone: "example.com", URL: server.URL + "/", APIKey: "key", CABundle: string(certificate)}
}

// fakeAPI returns the whole zone for every query, like versions before 4.6, and records the changes.
type fakeAPI struct {
	existing []rrset

	mu      sync.Mutex
	changes []string
}

func (a *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("X-API-Key") != "key":
		w.WriteHeader(http.StatusUnauthorized)
	case r.URL.Path != "/api/v1/servers/localhost/zones/example.com.":
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodPatch:
		a.patch(w, r)
	default:
		_ = json.NewEncoder(w).Encode(zone{RRSets: a.existing})
	}
}

func (a *fakeAPI) patch(w http.ResponseWriter, r *http.Request) {
	var patch zone
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, set := range patch.RRSets {
		a.changes = append(a.changes, fmt.Sprintf("%s %s %s %d %v", set.ChangeType, set.Name, set.Type, set.TTL, set.Records))
	}
	w.WriteHeader(http.StatusNoContent)
}

func TestPublishPatchesOnlyOwnedRRSets(t *testing.T) {
	address := rrset{Name: "shop.example.com.", Type: "A", TTL: 60, Records: []record{{"192.0.2.1"}}}
	mark := rrset{Name: "_fairlead.shop.example.com.", Type: "TXT", TTL: 60, Records: []record{{`"fairlead-owner=hub-1"`}}}
	mail := rrset{Name: "shop.example.com.", Type: "MX", TTL: 60, Records: []record{{"10 mail.example.com."}}}
	neighbor := rrset{Name: "www.example.com.", Type: "A", TTL: 60, Records: []record{{"192.0.2.9"}}}
	const writeMark = `REPLACE _fairlead.shop.example.com. TXT 60 [{"fairlead-owner=hub-1"}]`

	for name, c := range map[string]struct {
		existing    []rrset
		targets     []string
		wantChanges []string
		wantErr     error
	}{
		"a new name": {
			existing:    []rrset{mail, neighbor},
			targets:     []string{"192.0.2.1"},
			wantChanges: []string{"REPLACE shop.example.com. A 60 [{192.0.2.1}]", writeMark},
		},
		"no change": {
			existing: []rrset{address, mark, neighbor},
			targets:  []string{"192.0.2.1"},
		},
		"a hostname replaces an address": {
			existing: []rrset{address, mark},
			targets:  []string{"lb.example.net"},
			wantChanges: []string{
				"DELETE shop.example.com. A 0 []",
				"REPLACE shop.example.com. CNAME 60 [{lb.example.net.}]",
				writeMark,
			},
		},
		"a removal": {
			existing:    []rrset{address, mark, mail},
			wantChanges: []string{"DELETE shop.example.com. A 0 []", "DELETE _fairlead.shop.example.com. TXT 0 []"},
		},
		"an address without an owner": {
			existing: []rrset{address},
			targets:  []string{"192.0.2.2"},
			wantErr:  dns.ErrNotOwned,
		},
	} {
		t.Run(name, func(t *testing.T) {
			api := &fakeAPI{existing: c.existing}
			desired := dns.Record{Name: "shop.example.com", Targets: c.targets, TTL: 60, Owner: "hub-1"}

			if err := dns.Publish(t.Context(), serve(t, api), desired); !errors.Is(err, c.wantErr) {
				t.Errorf("got error %v, want %v", err, c.wantErr)
			}

			api.mu.Lock()
			defer api.mu.Unlock()
			if diff := cmp.Diff(c.wantChanges, api.changes); diff != "" {
				t.Errorf("changes (-want +got):\n%s", diff)
			}
		})
	}
}

func TestErrorsNameTheWrongSetting(t *testing.T) {
	for want, change := range map[string]func(*Publisher){
		"the API key was refused":         func(p *Publisher) { p.APIKey = "wrong" },
		"zone example.net was not found":  func(p *Publisher) { p.Zone = "example.net" },
		"check the URL and the CA bundle": func(p *Publisher) { p.CABundle = "" },
		"has no PEM certificate":          func(p *Publisher) { p.CABundle = "text" },
		"invalid PowerDNS URL":            func(p *Publisher) { p.URL = "://" },
	} {
		t.Run(want, func(t *testing.T) {
			p := serve(t, &fakeAPI{})
			change(p)

			if _, err := p.Get(t.Context(), "shop.example.com"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got error %v, want %q", err, want)
			}
		})
	}
}

func TestRedirectDoesNotReceiveAPIKey(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the redirect was followed")
	}))
	defer other.Close()
	p := serve(t, http.RedirectHandler(other.URL, http.StatusFound))

	if _, err := p.Get(t.Context(), "shop.example.com"); err == nil || !strings.Contains(err.Error(), "302 Found") {
		t.Errorf("got error %v, want the status of the redirect", err)
	}
}
