// Package channel connects the controller in the hub to the HAProxy hosts. It carries the provider
// webhook protocol over TLS, and both sides must present a certificate from the same CA.
//
// Start at Options for the controller's side, and at Serve for the host's.
package channel

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/providers/haproxy/api"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/webhook"
)

// The keys of a Secret with credentials, and the files of a directory with credentials.
const (
	caFile          = "ca.crt"
	certificateFile = "tls.crt"
	keyFile         = "tls.key"
)

const connectTimeout = 5 * time.Second

// ReadCredentials reads ca.crt, tls.crt and tls.key from a directory.
func ReadCredentials(dir string) (provider.Secret, error) {
	out := provider.Secret{}
	for _, name := range []string{caFile, certificateFile, keyFile} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		out[name] = data
	}
	return out, nil
}

// tlsConfig returns the configuration for either side. Go checks the extended key usage, so a host's
// server certificate does not let it configure other hosts.
func tlsConfig(credentials provider.Secret) (*tls.Config, error) {
	certificate, err := tls.X509KeyPair(credentials[certificateFile], credentials[keyFile])
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", certificateFile, keyFile, err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(credentials[caFile]) {
		return nil, fmt.Errorf("%s has no PEM certificate", caFile)
	}

	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{certificate},
		RootCAs:      authorities,
		ClientCAs:    authorities,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}, nil
}

// Serve serves host on an address until ctx ends. It reads the credentials in dir for each
// connection, so renewing them needs no restart.
func Serve(ctx context.Context, address, dir string, host provider.Provider) error {
	load := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		credentials, err := ReadCredentials(dir)
		if err != nil {
			return nil, err
		}
		return tlsConfig(credentials)
	}
	if _, err := load(nil); err != nil {
		return fmt.Errorf("loading the credentials in %s: %w", dir, err)
	}

	listener, err := tls.Listen("tcp", address, &tls.Config{GetConfigForClient: load})
	if err != nil {
		return err
	}
	server := &http.Server{Handler: webhook.Handler(host, nil), ReadHeaderTimeout: connectTimeout}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()

	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}

	// Let a running change finish.
	ctx, cancel := context.WithTimeout(context.Background(), provider.DefaultTimeout)
	defer cancel()
	return server.Shutdown(ctx)
}

// Options returns the options of the HAProxyLoadBalancer controller. dir holds the credentials for
// objects that have no credentialRef.
func Options(dir string) provider.Options {
	return provider.Options{
		Kind:     &api.HAProxyLoadBalancer{},
		Provider: client{dir: dir, backlogs: &sync.Map{}, hostAddresses: &sync.Map{}},
		Supports: provider.Supports{
			Address:        true,
			HealthCheck:    true,
			SourceRanges:   true,
			ClientAffinity: true,
			ProxyProtocol:  true,
		},
		// A weight applies at once, but a connection that was just accepted is not counted yet.
		Settle: 500 * time.Millisecond,
	}
}

// client forwards each call to the hosts in the object's spec.
type client struct {
	dir string
	// backlogs maps the Ref.Owner of each load balancer with several hosts to its *backlog.
	backlogs *sync.Map
	// hostAddresses is shared by all groups; see group.hostAddresses.
	hostAddresses *sync.Map
}

func (c client) Describe(ctx context.Context, ref provider.Ref) (provider.State, error) {
	host, err := c.hostOf(ref)
	if err != nil {
		return provider.State{}, err
	}
	state, err := host.Describe(ctx, ref)
	return state, explain(err)
}

func (c client) Ensure(ctx context.Context, desired provider.Desired) (provider.State, error) {
	host, err := c.hostOf(desired.Ref)
	if err != nil {
		return provider.State{}, err
	}
	state, err := host.Ensure(ctx, desired)
	return state, explain(err)
}

func (c client) SetTargets(ctx context.Context, ref provider.Ref, targets []provider.Target) error {
	host, err := c.hostOf(ref)
	if err != nil {
		return err
	}
	return explain(host.SetTargets(ctx, ref, targets))
}

// Delete asks the load balancer's HAProxy hosts to remove it. Once they report that it is gone, Delete also
// drops the state that the controller keeps for a load balancer with several hosts.
func (c client) Delete(ctx context.Context, ref provider.Ref) error {
	host, err := c.hostOf(ref)
	if err != nil {
		return err
	}
	err = host.Delete(ctx, ref)
	if errors.Is(err, provider.ErrNotFound) {
		c.backlogs.Delete(ref.Owner)
	}
	return explain(err)
}

// hostOf returns a Provider that forwards calls over mutual TLS to the HAProxy host in an HAProxyLoadBalancer's
// spec.url. With spec.additionalURLs, it returns a group, which calls all of the hosts.
func (c client) hostOf(ref provider.Ref) (provider.Provider, error) {
	object, ok := ref.Object.(*api.HAProxyLoadBalancer)
	if !ok {
		return nil, provider.Terminal("got %T instead of an HAProxyLoadBalancer", ref.Object)
	}
	if u, err := url.Parse(object.Spec.URL); err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, provider.Terminal("spec.url: %q is invalid; use a URL such as https://haproxy.example.com:5557", object.Spec.URL)
	}

	credentials, err := c.credentialsOf(ref)
	if err != nil {
		return nil, err
	}
	config, err := tlsConfig(credentials)
	if err != nil {
		return nil, provider.Terminal("the credentials are invalid: %w; correct the Secret in spec.credentialRef or the provider's own", err)
	}

	transport := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     config,
		TLSHandshakeTimeout: connectTimeout,
		DisableKeepAlives:   true, // The transport serves one call.
	}
	var members []member
	for _, address := range slices.Concat([]string{object.Spec.URL}, object.Spec.AdditionalURLs) {
		host, err := webhook.New(webhook.Options{URL: address, HTTP: &http.Client{Transport: transport}})
		if err != nil {
			return nil, provider.Terminal("spec.additionalURLs: %q is invalid; use a URL such as https://haproxy.example.com:5557", address)
		}
		members = append(members, member{Provider: host, url: address})
	}
	if len(members) == 1 {
		return members[0].Provider, nil
	}

	stored, _ := c.backlogs.LoadOrStore(ref.Owner, &backlog{})
	return group{members: members, backlog: stored.(*backlog), hostAddresses: c.hostAddresses}, nil
}

// credentialsOf returns the certificates for mutual TLS with an HAProxy host: the Secret in the object's
// spec.credentialRef, or else the controller's own from c.dir.
func (c client) credentialsOf(ref provider.Ref) (provider.Secret, error) {
	if ref.Credentials.Ref != nil {
		return ref.Credentials.Secret, nil
	}
	credentials, err := ReadCredentials(c.dir)
	if err != nil {
		return nil, provider.Terminal("the provider has no credentials: %w; create its Secret fairlead-haproxy, or set spec.credentialRef", err)
	}
	return credentials, nil
}

// explain adds the fix to an error of the connection. Errors from the host already have one.
func explain(err error) error {
	var failed *url.Error
	if !errors.As(err, &failed) {
		return err
	}
	return fmt.Errorf("the HAProxy host is unreachable: %w; check spec.url, that fairlead-haproxy host runs there, and that both sides have valid certificates from the same CA", failed)
}
