//go:build e2e

package recorded

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/migrate"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// minEqualPercent is the share of requests that must have no differences but harmless ones.
	minEqualPercent = 95

	// minReadyPercent keeps the check from being right by warning about everything.
	minReadyPercent = 80
)

func TestRecordedAnswers(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	check(t, err)
	cases := readRecording(t)

	var objects []client.Object
	var reports []migrate.Report
	ingresses := map[string][]*networkingv1.Ingress{}
	for _, c := range cases {
		own := c.objects(t, scheme)
		reports = append(reports, migrateCheck(own))
		objects = append(objects, own...)
		for _, object := range own {
			if ing, ok := object.(*networkingv1.Ingress); ok {
				ingresses[c.ID] = append(ingresses[c.ID], ing)
			}
		}
	}

	// All reports have the same class.
	backends := startBackends(t)
	serve(t, runAgent(t, scheme, reports[0], objects), backends)

	var ready, requests, equal int
	explained := map[ingressnginx.DifferenceID]int{}
	for i, c := range cases {
		switch worstState(reports[i]) {
		case migrate.Ready:
			ready++
		case migrate.Blocked:
			t.Errorf("%s is blocked: %+v", c.ID, reports[i].Hosts)
		default:
			t.Logf("%s has changes: %v", c.ID, sets.List(namedFor(reports[i], "")))
		}

		for number, r := range c.Requests {
			name := fmt.Sprintf("%s#%d %s %s://%s%s", c.ID, number, r.Method, r.Scheme, r.Host, r.URI)
			requests++
			x := exchange{request: r, ingresses: ingresses[c.ID], want: r.Answer, got: r.replay(t, c.ID, backends)}
			named := namedFor(reports[i], r.Host)
			if x.streams() || x.Chunked && named.Has(ingressnginx.DifferenceLostLength) {
				// Both proxies forward the start of a body that turns out to be too large. The recording omits that.
				x.got.Seen = slices.DeleteFunc(x.got.Seen, func(seen seenRequest) bool { return seen.isPartial })
			}
			if checkAnswer(t, name, x, named, explained) {
				equal++
			}
		}
	}

	t.Logf("%d of %d requests are equal apart from harmless differences, and %d of %d cases are ready", equal, requests, ready, len(cases))
	t.Logf("requests with each deliberate difference: %v", explained)
	if equal*100 < requests*minEqualPercent || ready*100 < len(cases)*minReadyPercent {
		t.Errorf("want %d%% of the requests to be equal, and %d%% of the cases to be ready", minEqualPercent, minReadyPercent)
	}
}

func worstState(report migrate.Report) migrate.State {
	state := migrate.Ready
	for _, host := range report.Hosts {
		if state != migrate.Blocked && host.State != migrate.Ready {
			state = host.State
		}
	}
	return state
}

// namedFor returns the differences that report names for the host that serves a Host header. For "", it returns all.
func namedFor(report migrate.Report, header string) sets.Set[ingressnginx.DifferenceID] {
	name, _, _ := strings.Cut(strings.ToLower(header), ":")
	_, parent, _ := strings.Cut(name, ".")
	for _, fallback := range []string{"*." + parent, "*"} {
		if !slices.ContainsFunc(report.Hosts, func(host migrate.Result) bool { return host.Name == name }) {
			name = fallback
		}
	}

	named := sets.New[ingressnginx.DifferenceID]()
	for _, host := range report.Hosts {
		for _, finding := range host.Findings {
			if header == "" || host.Name == name {
				named.Insert(finding.Difference)
			}
		}
	}
	return named
}

// checkAnswer fails the test for each mismatch that is neither harmless nor named. It counts the others in explained,
// and reports whether all are harmless.
func checkAnswer(
	t *testing.T, name string, x exchange, named sets.Set[ingressnginx.DifferenceID], explained map[ingressnginx.DifferenceID]int,
) (equal bool) {
	// No row of the table can excuse these two.
	wanted, reached := x.want.application(), x.got.application()
	if reached != "" && wanted == "" && x.want.Status >= http.StatusBadRequest {
		t.Errorf("%s: was refused with status %d, but now reaches %s", name, x.want.Status, reached)
	}
	if reached != "" && wanted != "" && reached != wanted {
		t.Errorf("%s: reached %s, but now reaches %s", name, wanted, reached)
	}

	equal = true
	found := sets.New[ingressnginx.DifferenceID]()
	for _, m := range x.mismatches() {
		row := explain(m, named)
		if row.ID == "" {
			t.Errorf("%s: %s %s: got %q, want %q", name, m.party, m.field, m.gotValue, m.wantValue)
		}
		equal = equal && row.Impact == ingressnginx.ImpactHarmless
		found.Insert(row.ID)
	}
	for id := range found {
		explained[id]++
	}
	return equal
}

// application returns the backend of an Ingress's path that got the request, or "".
func (a answer) application() string {
	for _, seen := range a.Seen {
		if seen.Service != roleAuth && seen.Service != roleErrors {
			return seen.Service
		}
	}
	return ""
}

// exchange is a request with the answers of ingress-nginx and of Fairlead.
type exchange struct {
	request
	want, got answer

	// ingresses holds those of the case.
	ingresses []*networkingv1.Ingress
}

// These are the parties that can see a mismatch, besides roleAuth and roleErrors.
const (
	partyClient  = "client"
	partyBackend = "backend"
)

// These are the fields of a mismatch, besides the names of headers.
const (
	fieldOutcome  = ":outcome"
	fieldServices = ":services"
	fieldMethod   = ":method"
	fieldURI      = ":uri"
	fieldBody     = ":body"
)

// mismatch is one value in which the two answers of an exchange differ.
type mismatch struct {
	exchange
	party, field        string
	wantValue, gotValue string
}

// mismatches compares the answers. Another status or Service hides the mismatches that follow from it.
func (x exchange) mismatches() (found []mismatch) {
	compare := func(party, field, want, got string) bool {
		if want != got {
			found = append(found, mismatch{exchange: x, party: party, field: field, wantValue: want, gotValue: got})
		}
		return want == got
	}
	compareHeaders := func(party string, want, got map[string]string) {
		for _, name := range sets.List(sets.KeySet(want).Insert(slices.Collect(maps.Keys(got))...)) {
			compare(party, name, want[name], got[name])
		}
	}

	if !compare(partyClient, fieldOutcome, x.want.outcome(), x.got.outcome()) {
		return found
	}
	compare(partyClient, ":certificate", x.want.Certificate, x.got.Certificate)
	compare(partyClient, fieldBody, x.want.Body, x.got.Body)
	compareHeaders(partyClient, x.want.Headers, x.got.Headers)

	if !compare(partyClient, fieldServices, x.want.services(), x.got.services()) {
		return found
	}
	for i, want := range x.want.Seen {
		got, party := x.got.Seen[i], partyBackend
		if want.Service == roleAuth || want.Service == roleErrors {
			party = want.Service
		}
		compare(party, fieldMethod, want.Method, got.Method)
		compare(party, fieldURI, want.URI, got.URI)
		compare(party, fieldBody, fmt.Sprint(want.Framing, " ", want.Length), fmt.Sprint(got.Framing, " ", got.Length))
		compareHeaders(party, want.Headers, got.Headers)
	}
	return found
}

func (a answer) outcome() string { return strings.TrimSpace(fmt.Sprint(a.Status, " ", a.Service)) }

func (a answer) services() string {
	var names []string
	for _, seen := range a.Seen {
		names = append(names, seen.Service)
	}
	return strings.Join(names, " ")
}
