package app

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/cache"
	authenticationclient "k8s.io/client-go/kubernetes/typed/authentication/v1"
	authorizationclient "k8s.io/client-go/kubernetes/typed/authorization/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/controller-runtime/pkg/certwatcher"
)

// MetricsOptions say where and to whom a process shows its metrics. The zero value: nowhere.
type MetricsOptions struct {
	// Address serves /metrics, /healthz and /readyz; empty: none.
	Address string
	// Secure serves by TLS, and /metrics to those alone whose bearer token the process's API server knows (TokenReview) and
	// allows to get the non-resource URL /metrics (SubjectAccessReview). Access is cached for a minute. The API
	// server is asked seldom: while somebody floods the address with tokens, readers may have to wait or be refused.
	// Health is shown to everybody: kubelets bring no token.
	Secure bool
	// CertDir has tls.crt and tls.key, which are read again when they change. Empty: a certificate that the process makes and
	// signs itself, which lasts for a year. Only where Secure.
	CertDir string
}

// check says what no later attempt can mend.
func (o MetricsOptions) check() error {
	if o.CertDir != "" && !o.Secure {
		return errors.New("--metrics-cert-dir: set --metrics-secure too, without which nothing is served by TLS")
	}
	return nil
}

// Reviews of one kind that a process asks for. A reader costs one of each in some minutes, but so does each token that an
// outsider makes up; they have the process's seats at the API server, where its own word must not wait behind them.
const (
	reviewsPerSecond = 2
	reviewBurst      = 10
)

// requireAuthorization serves next only to clients whose bearer token may access the URL, according
// to the API server. It replaces controller-runtime's metrics filter, which links k8s.io/apiserver,
// gRPC and CEL, and so prevents the linker from removing unused methods.
func requireAuthorization(next http.Handler, api *rest.Config, log *slog.Logger) (http.Handler, error) {
	api = rest.CopyConfig(api)
	api.UserAgent += "/metrics-review"
	api.RateLimiter, api.QPS, api.Burst = nil, reviewsPerSecond, reviewBurst
	authn, authnErr := authenticationclient.NewForConfig(api)
	authz, authzErr := authorizationclient.NewForConfig(api)
	if err := errors.Join(authnErr, authzErr); err != nil {
		return nil, fmt.Errorf("creating the clients that authorize metrics requests: %w", err)
	}
	review := func(r *http.Request, token string) (status int, err error) {
		ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
		defer cancel()
		identity, err := authn.TokenReviews().Create(ctx, &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}, metav1.CreateOptions{})
		if err != nil || !identity.Status.Authenticated {
			return http.StatusUnauthorized, err
		}
		user := identity.Status.User
		spec := authorizationv1.SubjectAccessReviewSpec{
			User: user.Username, UID: user.UID, Groups: user.Groups, Extra: map[string]authorizationv1.ExtraValue{},
			NonResourceAttributes: &authorizationv1.NonResourceAttributes{Path: "/metrics", Verb: "get"},
		}
		for key, values := range user.Extra {
			spec.Extra[key] = authorizationv1.ExtraValue(values)
		}
		access, err := authz.SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
		if err != nil || !access.Status.Allowed {
			return http.StatusForbidden, err
		}
		return http.StatusOK, nil
	}
	log = slog.New(newLogSampler(log.Handler()))
	allowed := cache.NewExpiring()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		if !strings.EqualFold(scheme, "Bearer") || token == "" {
			http.Error(w, "Unauthorized", http.StatusUnauthorized)
			return
		}
		key := sha256.Sum256([]byte(token))
		if _, ok := allowed.Get(key); !ok {
			status, err := review(r, token)
			if err != nil {
				log.Error("failed to authorize a metrics request", "err", err)
				status = http.StatusInternalServerError
			}
			if status != http.StatusOK {
				http.Error(w, http.StatusText(status), status)
				return
			}
			allowed.Set(key, nil, time.Minute)
		}
		next.ServeHTTP(w, r)
	}), nil
}

// certificates are what the server shows, until forget is called.
func (o MetricsOptions) certificates(log *slog.Logger) (c *tls.Config, forget func(), err error) {
	c = &tls.Config{MinVersion: tls.VersionTLS12}
	if o.CertDir == "" {
		pem, key, err := cert.GenerateSelfSignedCertKey("localhost", []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}, nil)
		if err != nil {
			return nil, nil, fmt.Errorf("making a certificate: %w", err)
		}
		pair, err := tls.X509KeyPair(pem, key)
		if err != nil {
			return nil, nil, fmt.Errorf("making a certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
		return c, func() {}, nil
	}
	files, err := certwatcher.New(filepath.Join(o.CertDir, "tls.crt"), filepath.Join(o.CertDir, "tls.key"))
	if err != nil {
		return nil, nil, fmt.Errorf("--metrics-cert-dir: %w", err)
	}
	c.GetCertificate = files.GetCertificate
	ctx, forget := context.WithCancel(context.Background())
	go func() {
		if err := files.Start(ctx); err != nil {
			log.Error("the certificate of metrics isn't read again", "dir", o.CertDir, "err", err)
		}
	}()
	return c, forget, nil
}
