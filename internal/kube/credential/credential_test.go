package credential

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

const day = 24 * time.Hour

// issue returns an unsigned token. The times are relative to now.
func issue(account string, issued, expires time.Duration) string {
	claims := fmt.Sprintf(`{"sub": "system:serviceaccount:%s:agent", "iat": %d, "exp": %d}`, account, time.Now().Add(issued).Unix(), time.Now().Add(expires).Unix())
	return "header." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".signature"
}

func TestRenewerChoosesToken(t *testing.T) {
	saved := issue("prod", -2*day, 28*day)
	for name, c := range map[string]struct {
		given     string
		wantSaved bool
	}{
		"the saved token outlives the join token":      {issue("prod", -9*day, -8*day), true},
		"a new join token replaces a revoked one":      {issue("prod", -time.Minute, time.Hour), false},
		"a newer join token has expired":               {issue("prod", -day, -time.Hour), true},
		"the saved token belongs to a previous tenant": {issue("other", -3*day, day), false},
	} {
		t.Run(name, func(t *testing.T) {
			hub, store := &rest.Config{BearerToken: c.given}, File(filepath.Join(t.TempDir(), "token"))
			if err := store.Save(t.Context(), saved); err != nil {
				t.Fatal(err)
			}
			r, _ := New(t.Context(), hub, Options{Load: func() (*rest.Config, error) { return hub, nil }, Store: store, Logger: slog.Default()})
			if got := r.current.Load().Text == saved; got != c.wantSaved {
				t.Errorf("uses the saved token: got %t, want %t", got, c.wantSaved)
			}
		})
	}
}

func TestRenewerSurvivesWeekLongOutage(t *testing.T) {
	var elapsed time.Duration
	down, start := false, time.Now()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := Parse(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		if down || start.Add(elapsed).After(token.Expires) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "status": {"token": %q}}`, issue("prod", elapsed, elapsed+30*day))
	}))
	defer server.Close()
	hub := &rest.Config{Host: server.URL, BearerToken: issue("prod", 0, time.Hour)}
	r, _ := New(t.Context(), hub, Options{
		Load: func() (*rest.Config, error) { return hub, nil }, Store: File(filepath.Join(t.TempDir(), "token")), Lifetime: 30 * day, Logger: slog.New(slog.DiscardHandler),
		Publish: func(context.Context, *rest.Config, time.Time) error { return nil },
	})
	// The hub is down on days 25 to 32, when the first renewed token expires.
	for ; elapsed < 40*day; elapsed += day {
		down = elapsed >= 25*day && elapsed <= 32*day
		if err := r.step(t.Context(), start.Add(elapsed)); err != nil && !down {
			t.Fatalf("day %d: %v", elapsed/day, err)
		}
	}
}

func TestRedeemExplainsFailures(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	joinToken := func(address string) string {
		kubeconfig, err := Kubeconfig(&rest.Config{}, address, nil, Parse(issueJoinToken("1")))
		if err != nil {
			t.Fatal(err)
		}
		return base64.StdEncoding.EncodeToString(kubeconfig)
	}
	for token, want := range map[string]string{
		"":                               "is empty",
		"abc":                            "malformed",
		joinToken(server.URL):            "is not trusted",
		joinToken("https://127.0.0.1:1"): "is unreachable",
	} {
		if _, _, err := Redeem(t.Context(), token); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}
