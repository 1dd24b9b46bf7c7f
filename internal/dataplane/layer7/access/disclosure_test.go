package access

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestUnknownUserTakesAsLongAsWrongPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		policy := f.passwords(blue, "ann:"+bcryptHash)
		f.equal("correct password", f.decide(policy, login("ann", "secret")).Status, 0)

		for _, attempt := range [][2]string{{"ann", "wrong"}, {"eve", "wrong"}, {"eve", "secret"}} {
			start := time.Now()
			f.checker.tenant(blue).passwords.notBefore = start.Add(time.Second) // Only hashing waits for this.
			f.equal(fmt.Sprint("status of ", attempt), f.decide(policy, login(attempt[0], attempt[1])).Status, http.StatusUnauthorized)
			f.equal(fmt.Sprint("time for ", attempt), time.Since(start), time.Second)
		}
	})
}

func TestLogOmitsQueryThatAuthenticatorRepeats(t *testing.T) {
	f := newFixture(t)
	var logged strings.Builder
	f.checker.log = slog.New(slog.NewTextHandler(&logged, nil))
	f.serve(lb.Backend{}, func(w http.ResponseWriter, r *http.Request) {
		if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
			fmt.Fprintf(c, "unknown %s\r\n", r.RequestURI)
			c.Close()
		}
	})

	f.ask(lb.ExternalAuth{Backend: authBackend, Path: "${uri}"}, Request{URI: "/cart?token=swordfish"})
	if text := logged.String(); !strings.Contains(text, "/cart") || strings.Contains(text, "swordfish") {
		t.Errorf("got the log %q, want the path without the query", text)
	}
}
