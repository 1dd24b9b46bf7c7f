//go:build long

package install_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// localContainer is a container that runs as a local process.
type localContainer struct {
	name      string
	container corev1.Container
	at        netip.Addr // The local address that stands in for the Pod IP.
	log       string
}

// runContainer runs a Pod's only container as a local process that listens on the given address.
// replace lists substitutions for the container's arguments, as in strings.NewReplacer.
func runContainer(t *testing.T, name string, p corev1.PodTemplateSpec, at netip.Addr, env []string, replace ...string) *localContainer {
	t.Helper()
	if len(p.Spec.Containers) != 1 {
		t.Fatalf("%s has %d containers, want 1", name, len(p.Spec.Containers))
	}
	c := p.Spec.Containers[0]
	arguments := make([]string, len(c.Args))
	for i, a := range c.Args {
		a = strings.NewReplacer(append(replace, "address=:", "address="+at.String()+":")...).Replace(a)
		if strings.Contains(a, "$(") {
			t.Fatalf("%s: unresolved variable in %s", name, a)
		}
		arguments[i] = a
	}
	log := filepath.Join(t.TempDir(), name+".log")
	kubetest.StartProcess(t, testkit.Command{Name: name, Path: fairlead, Args: arguments, Env: env, Log: log})
	return &localContainer{name: name, container: c, at: at, log: log}
}

// probe checks that the liveness and readiness probes succeed and all container ports are open.
func (p *localContainer) probe(t *testing.T) {
	t.Helper()
	for what, probe := range map[string]*corev1.Probe{"alive": p.container.LivenessProbe, "ready": p.container.ReadinessProbe} {
		if probe == nil || probe.HTTPGet == nil {
			t.Fatalf("%s has no HTTP probe to check that it is %s", p.name, what)
		}
		get := probe.HTTPGet
		url := fmt.Sprintf("%s://%s%s", strings.ToLower(string(get.Scheme)), netip.AddrPortFrom(p.at, p.port(t, get.Port)), get.Path)
		if get.Scheme == "" {
			url = "http" + url
		}
		poll.Eventually(t, waitTimeout, p.name+" to be "+what, func(ctx context.Context) error {
			code, body, err := httpGet(ctx, url, "")
			if err == nil && code != http.StatusOK {
				err = fmt.Errorf("%s returned status %d: %s", url, code, body)
			}
			return err
		})
	}
	for _, port := range p.container.Ports {
		c, err := net.Dial("tcp", netip.AddrPortFrom(p.at, uint16(port.ContainerPort)).String())
		if err != nil {
			t.Errorf("%s: port %s: %v", p.name, port.Name, err)
			continue
		}
		_ = c.Close()
	}
}

func (p *localContainer) port(t *testing.T, port intstr.IntOrString) uint16 {
	t.Helper()
	if port.Type == intstr.Int {
		return uint16(port.IntVal)
	}
	for _, named := range p.container.Ports {
		if named.Name == port.StrVal {
			return uint16(named.ContainerPort)
		}
	}
	t.Fatalf("%s has no port named %q", p.name, port.StrVal)
	return 0
}

// metrics scrapes the container with the reader token. It also checks that anonymous and
// unauthorized requests are rejected.
func (p *localContainer) metrics(t *testing.T, reader, unauthorized string) []byte {
	t.Helper()
	port := ""
	for _, a := range p.container.Args {
		if address, ok := strings.CutPrefix(a, "--metrics-address="); ok {
			port = address[strings.LastIndexByte(address, ':')+1:]
		}
	}
	url := "https://" + net.JoinHostPort(p.at.String(), port) + "/metrics"
	for token, want := range map[string]int{"": http.StatusUnauthorized, unauthorized: http.StatusForbidden} {
		if code, body, err := httpGet(t.Context(), url, token); err != nil || code != want || bytes.Contains(body, []byte("fairlead_")) {
			t.Errorf("unauthorized scrape of %s: got status %d, want %d and no metrics (error: %v)", p.name, code, want, err)
		}
	}
	code, body, err := httpGet(t.Context(), url, reader)
	if err != nil || code != http.StatusOK {
		t.Fatalf("scraping %s: status %d, body %s, error %v", p.name, code, body, err)
	}
	return body
}

// checkNoRBACErrors fails the test if the container logged an authorization error.
func (p *localContainer) checkNoRBACErrors(t *testing.T) {
	t.Helper()
	output, err := os.ReadFile(p.log)
	kubetest.Must(t, err)
	for line := range strings.Lines(string(output)) {
		if strings.Contains(line, "forbidden") || strings.Contains(line, `" cannot `) { // Matches RBAC errors such as `User "x" cannot list pods`.
			t.Errorf("%s lacks an RBAC permission: %s", p.name, line)
		}
	}
}

// httpGet sends a GET request with an optional bearer token. It skips certificate verification.
func httpGet(ctx context.Context, url, token string) (code int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	res, err := c.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

func token(t *testing.T, kubeconfig string) string {
	t.Helper()
	return kubetest.Config(t, kubeconfig).BearerToken
}
