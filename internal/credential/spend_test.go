package credential

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

// joinHub accepts every token, except one that is bound to a deleted Secret.
type joinHub struct {
	config        *rest.Config
	secretDeleted atomic.Bool
}

func newJoinHub(t *testing.T) *joinHub {
	issued := time.Now().Add(-time.Minute)
	claims := fmt.Appendf(nil,
		`{"sub": "system:serviceaccount:prod:agent", "iat": %d, "exp": %d, "kubernetes.io": {"secret": {"name": "agent-join", "uid": "1"}}}`,
		issued.Unix(), issued.Add(time.Hour).Unix())
	joinToken := "header." + base64.RawURLEncoding.EncodeToString(claims) + ".signature"

	h := &joinHub{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case h.secretDeleted.Load() && strings.HasSuffix(r.Header.Get("Authorization"), joinToken):
			w.WriteHeader(http.StatusUnauthorized)
		case r.Method == http.MethodDelete && r.URL.Path == "/api/v1/namespaces/prod/secrets/agent-join":
			h.secretDeleted.Store(true)
			fmt.Fprint(w, `{"apiVersion": "v1", "kind": "Status", "status": "Success"}`)
		default:
			fmt.Fprintf(w, `{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "status": {"token": %q}}`,
				issue("prod", 0, 30*day))
		}
	}))
	t.Cleanup(server.Close)

	h.config = &rest.Config{Host: server.URL, BearerToken: joinToken}
	return h
}

// start returns the Renewer of a new process that has the join token in its kubeconfig.
func (h *joinHub) start(t *testing.T, store Store) *Renewer {
	r, _ := New(t.Context(), h.config, Options{
		Load:     func() (*rest.Config, error) { return h.config, nil },
		Store:    store,
		Lifetime: 30 * day,
		Publish:  func(context.Context, *rest.Config, time.Time) error { return nil },
		Logger:   slog.New(slog.DiscardHandler),
	})
	return r
}

type unwritable struct{ Store }

func (unwritable) Save(context.Context, string) error { return errors.New("the disk is full") }

func TestJoinTokenIsSpentOnlyAfterItsSuccessorIsSaved(t *testing.T) {
	hub := newJoinHub(t)
	store := File(filepath.Join(t.TempDir(), "token"))
	secondReplica := hub.start(t, store)

	err := hub.start(t, unwritable{store}).step(t.Context(), time.Now())
	if err == nil || hub.secretDeleted.Load() {
		t.Fatalf("got error %v and spent %t, want an error and a usable join token", err, hub.secretDeleted.Load())
	}

	err = hub.start(t, store).step(t.Context(), time.Now())
	if err != nil || !hub.secretDeleted.Load() {
		t.Fatalf("got error %v and spent %t, want a spent join token", err, hub.secretDeleted.Load())
	}

	for name, r := range map[string]*Renewer{"second replica": secondReplica, "restarted process": hub.start(t, store)} {
		if err := r.step(t.Context(), time.Now()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	elsewhere := File(filepath.Join(t.TempDir(), "token"))
	err = hub.start(t, elsewhere).step(t.Context(), time.Now())
	if err == nil || !strings.Contains(err.Error(), "has been used") {
		t.Errorf("joining from another host: got error %v, want the token to have been used", err)
	}
}

func TestJoinTokenIsSpentAfterCrashThatFollowsSaving(t *testing.T) {
	hub := newJoinHub(t)
	store := File(filepath.Join(t.TempDir(), "token"))
	if err := store.Save(t.Context(), issue("prod", 0, 30*day)); err != nil {
		t.Fatal(err)
	}

	err := hub.start(t, store).step(t.Context(), time.Now())
	if err != nil || !hub.secretDeleted.Load() {
		t.Errorf("got error %v and spent %t, want a spent join token", err, hub.secretDeleted.Load())
	}
}

func TestUnusableJoinTokenDoesNotDisplaceSavedToken(t *testing.T) {
	hub := newJoinHub(t)
	hub.secretDeleted.Store(true)
	store := File(filepath.Join(t.TempDir(), "token"))
	if err := store.Save(t.Context(), issue("prod", -day, 29*day)); err != nil {
		t.Fatal(err)
	}

	r := hub.start(t, store)
	if err := r.step(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if r.current.Load().Text == hub.config.BearerToken {
		t.Error("the process uses the join token")
	}
}
