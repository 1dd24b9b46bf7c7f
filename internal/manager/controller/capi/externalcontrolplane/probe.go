package externalcontrolplane

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"syscall"
	"time"

	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/rest"
)

const (
	// probeTimeout is the timeout for all of a probe's requests to the control plane together.
	probeTimeout = 5 * time.Second
	// maxResponseBytes limits the size of a response body. It is enough for the kube-system Namespace
	// object, which the probe reads, even with large annotations.
	maxResponseBytes = 1 << 20
	// maxVersionLength limits the length of the Kubernetes version string that is copied to the
	// status.
	maxVersionLength = 256
	// maxUIDLength and maxServerLength limit the cluster UID and server URL, which appear in the
	// status.
	maxUIDLength, maxServerLength = 128, 1024
	// idleTimeout closes idle HTTP connections. It is only a safeguard, because each probe closes its
	// own.
	idleTimeout = time.Minute
)

// ProbeResult is the outcome of probing a control plane.
type ProbeResult struct {
	// Reason and Message explain the result in the ExternalControlPlane's Available condition.
	// Message must not vary between probes, or each probe would cause a status update.
	Reason, Message string
	// Version and ClusterUID identify the server. Version is empty if it is not a semantic version.
	Version, ClusterUID string
}

// available reports whether an API server responded, even if it belongs to an unexpected cluster.
func (f ProbeResult) available() bool { return f.Reason == controlplanev1.ReasonAvailable }

func failure(reason, format string, args ...any) ProbeResult {
	return ProbeResult{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// probeAPIServer gets an API server's version and the UID of its kube-system namespace. Reading the
// namespace also shows that the credentials and the server's storage work.
func probeAPIServer(ctx context.Context, cfg *rest.Config) ProbeResult {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	server, client, connections, err := clientFor(cfg)
	if err != nil {
		return failure(controlplanev1.ReasonKubeconfigInvalid, "cannot parse the kubeconfig's certificates or key: replace them with valid PEM data")
	}
	defer connections.CloseIdleConnections() // client.CloseIdleConnections would do nothing, because client-go wraps the transport.
	var info struct {
		GitVersion string `json:"gitVersion"`
	}
	if f := get(ctx, client, server.JoinPath("version"), &info); f != nil {
		return *f
	}
	n := metav1.PartialObjectMetadata{}
	if f := get(ctx, client, server.JoinPath("api", "v1", "namespaces", metav1.NamespaceSystem), &n); f != nil {
		return *f
	}
	if n.UID == "" || len(n.UID) > maxUIDLength {
		return invalidResponse(server)
	}
	out := ProbeResult{Reason: controlplanev1.ReasonAvailable, ClusterUID: string(n.UID)}
	if _, err := version.ParseSemantic(info.GitVersion); err == nil && len(info.GitVersion) <= maxVersionLength {
		out.Version = info.GitVersion
	}
	return out
}

// clientFor returns the API server's URL, a client that does not follow redirects, and the client's
// dedicated transport, with which the caller can close connections and abort pending dials. HTTP
// proxy settings come from this process's environment, never from the kubeconfig.
func clientFor(cfg *rest.Config) (*url.URL, *http.Client, *http.Transport, error) {
	server, err := url.Parse(cfg.Host)
	if err != nil {
		return nil, nil, nil, err
	}
	trust, err := rest.TLSConfigFor(cfg)
	if err != nil {
		return nil, nil, nil, err
	}
	connections := &http.Transport{
		TLSClientConfig: trust, Proxy: http.ProxyFromEnvironment, MaxResponseHeaderBytes: 64 << 10, DisableCompression: true,
		TLSHandshakeTimeout: probeTimeout, IdleConnTimeout: idleTimeout,
	}
	// An HTTP proxy is the administrator's choice, so cfg.Dial restricts only direct connections.
	if proxy, err := connections.Proxy(&http.Request{URL: server}); err != nil || proxy == nil {
		connections.DialContext = cfg.Dial
	}
	wrapped, err := rest.HTTPWrappersForConfig(cfg, connections)
	if err != nil {
		return nil, nil, nil, err
	}
	client := &http.Client{Transport: wrapped, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return server, client, connections, nil
}

var errLocalAddress = errors.New("loopback or link-local address")

// refuseLocal is a dialer's Control function that keeps a kubeconfig's author from probing this
// host or a cloud metadata service. It sees resolved addresses, so a DNS name cannot bypass it.
func refuseLocal(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if a := to.Addr().Unmap().WithZone(""); err != nil || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsUnspecified() {
		return errLocalAddress
	}
	return nil
}

// get requests the URL and decodes the JSON response into out. It returns nil on success, or else a
// ProbeResult that describes the failure.
func get(ctx context.Context, client *http.Client, from *url.URL, out any) *ProbeResult {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from.String(), nil)
	if err != nil {
		f := failure(controlplanev1.ReasonKubeconfigInvalid, "the kubeconfig's cluster.server must be https://host:port")
		return &f
	}
	req.Header.Set("Accept", "application/json")
	response, err := client.Do(req)
	if err != nil {
		f := failure(controlplanev1.ReasonUnreachable, "%s %s.", from.Host, describeError(err))
		return &f
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if closing := response.Body.Close(); err == nil {
		err = closing
	}
	var f ProbeResult
	switch {
	case err != nil:
		f = failure(controlplanev1.ReasonUnreachable, "%s %s.", from.Host, describeError(err))
	case response.StatusCode == http.StatusUnauthorized:
		f = failure(controlplanev1.ReasonUnauthorized, "API server %s rejected the kubeconfig's user: renew its credentials.", from.Host)
	case response.StatusCode == http.StatusForbidden:
		f = failure(controlplanev1.ReasonUnauthorized, "API server %s does not allow the kubeconfig's user to get %s: grant the RBAC permission.", from.Host, from.Path)
	case response.StatusCode != http.StatusOK:
		f = failure(controlplanev1.ReasonNotReady, "%s returned HTTP %d for %s: check that it is a healthy Kubernetes API server.", from.Host, response.StatusCode, from.Path)
	case json.Unmarshal(body, out) != nil:
		f = invalidResponse(from)
	default:
		return nil
	}
	return &f
}

func invalidResponse(from *url.URL) ProbeResult {
	return failure(controlplanev1.ReasonNotReady, "%s did not return a valid Kubernetes API response: check cluster.server in the kubeconfig.", from.Host)
}

// describeError describes a connection error. It omits source ports and timestamps, so that
// repeated failures do not cause status updates.
func describeError(err error) string {
	var (
		lookup    *net.DNSError
		hostname  x509.HostnameError
		authority x509.UnknownAuthorityError
		invalid   x509.CertificateInvalidError
		untrusted *tls.CertificateVerificationError
		record    tls.RecordHeaderError
		op        *net.OpError
	)
	switch {
	case errors.Is(err, errLocalAddress):
		return "is a loopback or link-local address: correct cluster.server in the kubeconfig, or start Fairlead with --allow-local-control-planes"
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("did not respond within %s", probeTimeout)
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refuses connections"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return "is unreachable: no route to host"
	case errors.As(err, &lookup) && lookup.IsNotFound:
		return "is unreachable: DNS name not found"
	case errors.As(err, &lookup):
		return "is unreachable: DNS lookup failed"
	case errors.As(err, &authority):
		return "is not trusted: its certificate is not signed by the kubeconfig's CA"
	case errors.As(err, &hostname):
		return "is not trusted: its certificate does not match the hostname"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "is not trusted: its certificate has expired or is not yet valid"
	case errors.As(err, &untrusted):
		return "is not trusted: its certificate is not a valid server certificate"
	case errors.As(err, &record), errors.Is(err, http.ErrSchemeMismatch):
		return "does not use TLS"
	case errors.As(err, &op) && op.Op == "remote error":
		return "aborted the TLS handshake: check that it accepts the kubeconfig's client certificate"
	}
	return "closed the connection unexpectedly"
}
