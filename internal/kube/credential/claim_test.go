package credential

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
)

func unsignedToken(account, uid string, issued, expires time.Duration) string {
	claims := fmt.Appendf(nil,
		`{"sub": "system:serviceaccount:prod:%s", "iat": %d, "exp": %d, "kubernetes.io": {"serviceaccount": {"uid": %q}}}`,
		account, time.Now().Add(issued).Unix(), time.Now().Add(expires).Unix(), uid)
	return "header." + base64.RawURLEncoding.EncodeToString(claims) + ".signature"
}

func issueJoinToken(uid string) string {
	return unsignedToken("fairlead-join", uid, -time.Minute, time.Hour)
}

// joinHub keeps the first nonce of one join token, and grants every token request.
type joinHub struct {
	config *rest.Config
	mu     sync.Mutex
	nonce  string
}

func newJoinHub(t *testing.T) *joinHub {
	h := &joinHub{}
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)

	h.config = &rest.Config{Host: server.URL, BearerToken: issueJoinToken("1")}
	h.config.ContentType = "application/json"
	return h
}

func (h *joinHub) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if r.Method == http.MethodPost {
		fmt.Fprintf(w, `{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "status": {"token": %q}}`,
			unsignedToken("fairlead-agent", "2", 0, 30*day))
		return
	}

	var binding rbacv1.RoleBinding
	err := json.NewDecoder(r.Body).Decode(&binding)
	if err != nil || !h.claim(binding.Subjects[0].Name) {
		w.WriteHeader(http.StatusUnprocessableEntity)
		fmt.Fprint(w, `{"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "Invalid", "message": "already used"}`)
		return
	}
	fmt.Fprint(w, `{"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding"}`)
}

// claim reports whether nonce is the first one.
func (h *joinHub) claim(nonce string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.nonce == "" {
		h.nonce = nonce
	}
	return h.nonce == nonce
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

// storeWith returns a new Store that has saved token, which may be empty.
func storeWith(t *testing.T, token string) File {
	store := File(filepath.Join(t.TempDir(), "token"))
	if err := store.Save(t.Context(), token); err != nil {
		t.Fatal(err)
	}
	return store
}

var errDiskFull = errors.New("the disk is full")

type losesToken struct{ Store }

func (losesToken) Save(context.Context, string) error { return errDiskFull }

type losesNonce struct{ Store }

func (losesNonce) Nonce(context.Context, types.UID) (string, error) { return "lost", errDiskFull }

func TestJoinSurvivesFailedWrites(t *testing.T) {
	hub := newJoinHub(t)
	store := storeWith(t, "")
	for _, broken := range []Store{losesNonce{store}, losesToken{store}} {
		if err := hub.start(t, broken).Join(t.Context()); !errors.Is(err, errDiskFull) {
			t.Fatalf("%T: got error %v, want %v", broken, err, errDiskFull)
		}
	}

	for _, name := range []string{"first start that can write", "restart"} {
		r := hub.start(t, store)
		if err := r.step(t.Context(), time.Now()); err != nil || r.current.Load().IsJoinToken() {
			t.Errorf("%s: got error %v, want the agent's own token", name, err)
		}
	}

	err := hub.start(t, storeWith(t, "")).Join(t.Context())
	if err == nil || !strings.Contains(err.Error(), "already used") {
		t.Errorf("joining from another host: got error %v, want the token to have been used", err)
	}
}

func TestJoinTokenIsClaimedAlthoughSavedTokenWorks(t *testing.T) {
	hub := newJoinHub(t)
	r := hub.start(t, storeWith(t, unsignedToken("fairlead-agent", "2", 0, 30*day)))
	if err := r.step(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if hub.claim("thief") {
		t.Error("the join token was left unused")
	}
}

func TestStolenJoinTokenIsReportedAndDoesNotStopRenewal(t *testing.T) {
	hub := newJoinHub(t)
	hub.claim("thief")
	saved := unsignedToken("fairlead-agent", "2", -10*day, 20*day)

	r := hub.start(t, storeWith(t, saved))
	err := r.step(t.Context(), time.Now())
	if err == nil || !strings.Contains(err.Error(), "already used") {
		t.Errorf("got error %v, want the token to have been used", err)
	}
	if current := r.current.Load(); current.IsJoinToken() || current.Text == saved {
		t.Error("the saved token was not renewed")
	}

	if err := r.step(t.Context(), time.Now().Add(day)); err != nil {
		t.Errorf("after the join token has expired: %v", err)
	}
}
