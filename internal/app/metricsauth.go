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

// MetricsOptions configures the metrics endpoint. The zero value disables it.
type MetricsOptions struct {
	// Address is the listen address for /metrics, /healthz and /readyz. If it is empty, nothing is
	// served.
	Address string
	// Secure enables TLS and requires a bearer token with permission to get the non-resource URL
	// /metrics. The API server checks each token, and successful results are cached for a minute. The
	// checks are rate limited, so a flood of invalid tokens can delay or fail valid requests. The
	// health endpoints need no token, because the kubelet sends none.
	Secure bool
	// CertDir contains tls.crt and tls.key, which are reloaded when they change. It requires Secure.
	// If it is empty, the process generates a self-signed certificate that is valid for a year.
	CertDir string
}

// validate returns an error if the options are inconsistent.
func (o MetricsOptions) validate() error {
	if o.CertDir != "" && !o.Secure {
		return errors.New("--metrics-cert-dir requires --metrics-secure")
	}
	return nil
}

// Rate limits for TokenReviews and, separately, SubjectAccessReviews. Any client can trigger a
// review with a made-up token, and those requests must not crowd out this process's other API
// requests.
const (
	reviewsPerSecond = 2
	reviewBurst      = 10
)

// requireAuthorization wraps next so that it serves only clients whose bearer token the API server
// authorizes to get /metrics. controller-runtime has such a filter, but its dependencies make the
// binary much larger.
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

// tlsConfig returns the server's TLS configuration and a function that stops watching the
// certificate files.
func (o MetricsOptions) tlsConfig(log *slog.Logger) (c *tls.Config, stopWatch func(), err error) {
	if o.CertDir == "" {
		c, err = selfSignedTLSConfig()
		return c, func() {}, err
	}
	files, err := certwatcher.New(filepath.Join(o.CertDir, "tls.crt"), filepath.Join(o.CertDir, "tls.key"))
	if err != nil {
		return nil, nil, fmt.Errorf("--metrics-cert-dir: %w", err)
	}
	c = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: files.GetCertificate}
	ctx, stopWatch := context.WithCancel(context.Background())
	go func() {
		if err := files.Start(ctx); err != nil {
			log.Error("failed to watch the metrics certificate; changes will not be reloaded", "dir", o.CertDir, "err", err)
		}
	}()
	return c, stopWatch, nil
}

// selfSignedTLSConfig generates a certificate in memory for servers whose clients do not verify it: the metrics
// endpoint if it has no certificate directory, and the traffic streams behind the API server's Service proxy.
func selfSignedTLSConfig() (*tls.Config, error) {
	pem, key, err := cert.GenerateSelfSignedCertKey("localhost", []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}, nil)
	if err != nil {
		return nil, fmt.Errorf("generating a self-signed certificate: %w", err)
	}
	pair, err := tls.X509KeyPair(pem, key)
	if err != nil {
		return nil, fmt.Errorf("generating a self-signed certificate: %w", err)
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}, nil
}
