// Package credential keeps the ServiceAccount token of an agent or proxy valid.
//
// The token in the component's kubeconfig can be short-lived. The component exchanges it for a
// long-lived token of the same ServiceAccount, saves that, and renews it early, so that most of its
// lifetime is left when a hub outage begins. Deleting the ServiceAccount revokes all of its tokens.
//
// A printed join token belongs to another ServiceAccount, and the hub lets only one party exchange it.
// See JoinAccount.
//
// The component also follows a rotation of the hub's CA, from its kubeconfig and from the hub itself.
//
// Start at New and Renewer.Run.
package credential

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/prometheus/client_golang/prometheus"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

const (
	// MinLifetime is the shortest lifetime that the API server accepts for a token.
	MinLifetime = 10 * time.Minute
	// MaxLifetime is the longest lifetime that the hub's admission policy fairlead-tokens accepts.
	MaxLifetime = 30 * 24 * time.Hour
	// renewalsPerLifetime makes a token due for renewal after this fraction of its lifetime.
	renewalsPerLifetime = 10
	// pollInterval is the time between reads of the kubeconfig, and between failed renewals.
	pollInterval = 10 * time.Second
	// stepTimeout allows for all requests that exchange and save a token, on slow API servers.
	stepTimeout = 45 * time.Second
	// publishInterval repeats Options.Publish, in case the hub was restored from a backup.
	publishInterval = time.Hour
	// learnInterval is the time between reads of the hub's CA bundle, and learnRetry that after a failure.
	learnInterval = 5 * time.Minute
	learnRetry    = time.Minute
)

// Token is a ServiceAccount token and its unverified claims.
type Token struct {
	Text            string
	Namespace, Name string
	Issued, Expires time.Time
	// Join is zero except in a join token. Namespace and Name then identify the ServiceAccount that
	// the token can be exchanged for.
	Join JoinAccount
}

// IsJoinToken reports whether t must be exchanged before it gives any access.
func (t Token) IsJoinToken() bool { return t.Join.Name != "" }

// Parse reads the ServiceAccount and lifetime from a token, without verifying its signature. For a join token,
// Namespace and Name are those of the agent or proxy that it can be exchanged for. Parse returns the zero Token
// unless text is a ServiceAccount token that expires.
func Parse(text string) Token {
	var claims struct {
		Subject string `json:"sub"`
		Issued  int64  `json:"iat"`
		Expires int64  `json:"exp"`
		Private struct {
			Account struct {
				UID types.UID `json:"uid"`
			} `json:"serviceaccount"`
		} `json:"kubernetes.io"`
	}
	parts := strings.Split(text, ".")
	if len(parts) != 3 {
		return Token{}
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil || claims.Expires == 0 {
		return Token{}
	}
	account, ok := strings.CutPrefix(claims.Subject, "system:serviceaccount:")
	if !ok {
		return Token{}
	}
	namespace, name, _ := strings.Cut(account, ":")
	token := Token{
		Text:      text,
		Namespace: namespace,
		Name:      name,
		Issued:    time.Unix(claims.Issued, 0),
		Expires:   time.Unix(claims.Expires, 0),
	}

	subject := JoinAccount{Namespace: namespace, Name: name, UID: claims.Private.Account.UID}
	if target, ok := subject.target(); ok {
		token.Join = subject
		token.Namespace = target.Namespace
		token.Name = target.Name
	}
	return token
}

// Request returns a new token for a ServiceAccount. The API server can shorten the lifetime.
func Request(ctx context.Context, hub *rest.Config, namespace, name string, lifetime time.Duration) (Token, error) {
	return requestAnnotated(ctx, hub, namespace, name, lifetime, nil)
}

// requestAnnotated is like Request, with annotations on the TokenRequest. The exchange of a join token uses them to
// present its nonce to the hub's admission policy.
func requestAnnotated(
	ctx context.Context, hub *rest.Config, namespace, name string, lifetime time.Duration, annotations map[string]string,
) (Token, error) {
	core, err := corev1client.NewForConfig(hub)
	if err != nil {
		return Token{}, err
	}

	request := &authenticationv1.TokenRequest{
		ObjectMeta: metav1.ObjectMeta{Annotations: annotations},
		Spec:       authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(lifetime.Seconds()))},
	}
	response, err := core.ServiceAccounts(namespace).CreateToken(ctx, name, request, metav1.CreateOptions{})
	if err != nil {
		return Token{}, fmt.Errorf("requesting a token for ServiceAccount %s/%s: %w", namespace, name, err)
	}
	return Parse(response.Status.Token), nil
}

// Store keeps the renewed token and the hub's CAs across restarts.
type Store interface {
	// Load returns "" if no token was saved.
	Load(context.Context) (string, error)
	Save(ctx context.Context, token string) error
	// LoadTrust returns "" if no CAs were saved.
	LoadTrust(context.Context) (string, error)
	SaveTrust(ctx context.Context, text string) error
	// Nonce returns the random value with which to claim the token of a join account. It saves the
	// value first, and returns the same one to every process that shares the store.
	Nonce(ctx context.Context, account types.UID) (string, error)
}

// Options configures a Renewer.
type Options struct {
	// Load reads the hub's kubeconfig. It is called periodically, to pick up a replaced token, CA or proxy.
	Load  func() (*rest.Config, error)
	Store Store
	// Lifetime is the lifetime of renewed tokens.
	Lifetime time.Duration
	// Publish records the token's expiry in the hub, for "fairlead check".
	Publish func(ctx context.Context, hub *rest.Config, expires time.Time) error
	Logger  *slog.Logger
	// Interval shortens the time between reads of the kubeconfig and the hub's CA bundle in tests.
	Interval time.Duration
}

// Renewer supplies and renews a token. It is a prometheus.Collector for the token's expiry.
type Renewer struct {
	prometheus.GaugeFunc
	o       Options
	config  *rest.Config
	current atomic.Pointer[Token]
	// initial has the token that New was given. Unlike config, it can carry another one.
	initial    *rest.Config
	connection *connection

	// The remaining fields belong to Run.
	saved       Token
	published   time.Time
	publishedAt time.Time
	nextLearn   time.Time
	// given is the token in the kubeconfig, and exchanged is the last join token that was exchanged.
	given, exchanged Token
}

// New returns a Renewer and a copy of hub that always uses the Renewer's token. If hub has another
// kind of credential, such as a client certificate, New returns nil and hub.
func New(ctx context.Context, hub *rest.Config, o Options) (*Renewer, *rest.Config) {
	token := Parse(hub.BearerToken)
	if token.Text == "" || hub.BearerTokenFile != "" {
		return nil, hub
	}
	conn, initial := newConnection(hub, o.Store, o.Logger)
	r := &Renewer{o: o, config: rest.CopyConfig(initial), initial: initial, connection: conn}
	r.current.Store(&token)
	r.config.BearerToken = ""
	r.config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &transport{next, r} })
	r.GaugeFunc = prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_hub_token_expiration_timestamp_seconds", Help: "Unix time at which this process's token for the hub expires. Absent for other kinds of credentials.",
	}, func() float64 { return float64(r.current.Load().Expires.Unix()) })
	if err := r.reload(ctx, time.Now()); err != nil {
		o.Logger.Warn("failed to read the saved hub token; retrying", "err", err)
	}
	return r, r.config
}

// Join tries to exchange the join token if there is no other token, so that the component's first
// requests succeed. Call it before Run, which retries after a failure.
func (r *Renewer) Join(ctx context.Context) error {
	if !r.current.Load().IsJoinToken() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	return r.exchangeJoinToken(ctx, time.Now())
}

// Run renews the token until ctx is done.
func (r *Renewer) Run(ctx context.Context) {
	for {
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		err := r.step(step, time.Now())
		if cancel(); err != nil && ctx.Err() == nil {
			r.o.Logger.Error("failed to renew the hub token", "expires", r.current.Load().Expires, "err", err)
		}
		r.learnCAs(ctx, time.Now())
		if !backoff.Sleep(ctx, backoff.Jitter(cmp.Or(r.o.Interval, pollInterval), 0.75, 1)) {
			return
		}
	}
}

// learnCAs reads the hub's CA bundle if that is due, from a namespace that no other tenant can write to. This
// lets an agent or proxy follow a rotation of the hub's CA without a new kubeconfig.
func (r *Renewer) learnCAs(ctx context.Context, now time.Time) {
	token := r.current.Load()
	if token.IsJoinToken() || now.Before(r.nextLearn) {
		return
	}
	namespace := token.Namespace
	if namespace == v1alpha1.ProxyNamespace {
		namespace = v1alpha1.SystemNamespace
	}

	step, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	wait := learnInterval
	if err := r.connection.learn(step, r.config, namespace); err != nil && ctx.Err() == nil {
		r.o.Logger.Warn("failed to update the hub's CA certificates; retrying", "err", err)
		wait = learnRetry
	}
	r.nextLearn = now.Add(backoff.Jitter(cmp.Or(r.o.Interval, wait), 0.75, 1))
}

// reload picks up changes from outside the process: an administrator may have replaced the kubeconfig, or another
// replica may have saved a renewed token. It uses the best of those tokens and the current one (see better). A
// kubeconfig for another ServiceAccount always replaces the current token.
func (r *Renewer) reload(ctx context.Context, now time.Time) error {
	best := *r.current.Load()
	cfg, err := r.o.Load()
	if err == nil {
		err = r.connection.reload(ctx, cfg)
		r.given = Parse(cfg.BearerToken)
		if r.given.Text != "" && (!sameAccount(r.given, best) || better(r.given, best, now)) {
			best = r.given
		}
	}
	// Read the store only when necessary. Another replica may have renewed the token.
	if best != r.saved || due(best, now) {
		text, loadErr := r.o.Store.Load(ctx)
		err = errors.Join(err, loadErr)
		if loadErr == nil {
			r.saved = Parse(text)
		}
		if sameAccount(r.saved, best) && !better(best, r.saved, now) {
			best = r.saved
		}
	}
	r.current.Store(&best)
	return err
}

func sameAccount(a, b Token) bool { return a.Namespace == b.Namespace && a.Name == b.Name }

// better reports whether a should replace b. The newer token wins, because b may have been revoked.
// A join token gives no access, so it is the last resort.
func better(a, b Token, now time.Time) bool {
	if a.IsJoinToken() != b.IsJoinToken() {
		return b.IsJoinToken()
	}
	if valid := now.Before(a.Expires); valid != now.Before(b.Expires) {
		return valid
	}
	return a.Issued.After(b.Issued)
}

func due(t Token, now time.Time) bool {
	return now.Sub(t.Issued) >= t.Expires.Sub(t.Issued)/renewalsPerLifetime
}

// step runs one round of Run: it rereads the kubeconfig, exchanges a join token if there is one, and renews the
// token if that is due.
func (r *Renewer) step(ctx context.Context, now time.Time) error {
	reloadErr := r.reload(ctx, now)
	joinErr := r.exchangeJoinToken(ctx, now)
	if r.current.Load().IsJoinToken() {
		return errors.Join(joinErr, reloadErr)
	}

	// A join token that cannot be exchanged must not keep a working token from being renewed.
	return errors.Join(joinErr, r.renew(ctx, now), reloadErr)
}

// exchangeJoinToken trades the single-use join token for a token of the agent or proxy, and saves that. It does so
// even if another token works, so that no other client can use the join token. The hub accepts only the first nonce (a
// random value) that claims the token, so the nonce is saved first, and a restart can repeat the exchange.
func (r *Renewer) exchangeJoinToken(ctx context.Context, now time.Time) error {
	join := *r.current.Load()
	if !join.IsJoinToken() {
		join = r.given
		if !join.IsJoinToken() || join == r.exchanged || now.After(join.Expires) {
			return nil
		}
	}

	nonce, err := r.o.Store.Nonce(ctx, join.Join.UID)
	if err != nil {
		return fmt.Errorf("saving the nonce for the join token: %w", err)
	}

	hub := rest.CopyConfig(r.initial)
	hub.BearerToken = join.Text
	token, err := exchange(ctx, hub, join, nonce, r.o.Lifetime)
	if err != nil {
		return Explain(err, join, hub.Host)
	}
	r.exchanged = join
	return r.adopt(ctx, token)
}

// renew replaces the token with which an agent or proxy authenticates to the hub, if that is due or the token
// has not been saved yet. It also records the token's expiry in the hub, for "fairlead check".
func (r *Renewer) renew(ctx context.Context, now time.Time) error {
	token := *r.current.Load()
	if token != r.saved || due(token, now) {
		next, err := Request(ctx, r.config, token.Namespace, token.Name, r.o.Lifetime)
		if err != nil {
			return Explain(err, token, r.config.Host)
		}
		if err := r.adopt(ctx, next); err != nil {
			return err
		}
		token = next
	}

	if !token.Expires.Equal(r.published) || now.Sub(r.publishedAt) > publishInterval {
		switch err := r.o.Publish(ctx, r.config, token.Expires); {
		case err == nil:
			r.published, r.publishedAt = token.Expires, now
		case !apierrors.IsNotFound(err): // The component has not registered yet.
			return Explain(err, token, r.config.Host)
		}
	}
	return nil
}

// adopt uses and saves a token that the hub has just issued.
func (r *Renewer) adopt(ctx context.Context, token Token) error {
	r.current.Store(&token)
	if err := r.o.Store.Save(ctx, token.Text); err != nil {
		return fmt.Errorf("saving the new token, which will be lost in a restart: %w", err)
	}
	r.saved = token
	r.o.Logger.Info("renewed the hub token", "expires", token.Expires)
	return nil
}

type transport struct {
	next    http.RoundTripper
	renewer *Renewer
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+t.renewer.current.Load().Text)
	return t.next.RoundTrip(r)
}

// WrappedRoundTripper gives client-go access to the underlying transport.
func (t *transport) WrappedRoundTripper() http.RoundTripper { return t.next }
