//go:build e2e || long

package cluster_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"k8s.io/client-go/util/keyutil"
)

// serveIngressesWithEnvoy enables Ingresses unless an earlier test has, and waits for Envoy.
func serveIngressesWithEnvoy(hub, tenant env) {
	if tenant.kubectl("get ingressclass fairlead --ignore-not-found -o name") == "" {
		hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/real/cluster/testdata/enable-ingress.sh", hub.Kubeconfig, tenant.Kubeconfig))
	}
	hub.kubectl("-n fairlead-hosts wait daemonset/fairlead-envoy --for=jsonpath='{.status.numberReady}'=1 --timeout=2m")
}

// logIngressState logs what explains the responses of the tenant's Ingresses.
func logIngressState(hub, tenant env, ingresses []string) {
	t := tenant.t
	t.Log(tenant.kubectl("get ingresses,services,endpointslices,pods -o wide"))
	t.Log(strings.Join(tenant.eventsOfIngresses(ingresses), "\n"))
	t.Log(hub.kubectl(`get routes -A -o jsonpath='{range .items[*]}{.metadata.name} {.spec} {.status}{"\n"}{end}'`))
	t.Log(tenant.kubectl("-n fairlead-system logs deployment/fairlead-agent --tail=40 || true"))
	t.Log(hub.kubectl("-n fairlead-hosts logs daemonset/fairlead-envoy --tail=40 || true"))
}

// createAppCertificate creates a TLS Secret for all applications. Its name is also the common name.
func (e env) createAppCertificate(namespace, name string) {
	e.t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	kubetest.Must(e.t, err)
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name},
		DNSNames:  []string{"*" + appDomain},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().AddDate(1, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	kubetest.Must(e.t, err)
	key, err := keyutil.MarshalPrivateKeyToPEM(private)
	kubetest.Must(e.t, err)

	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	e.kubectl("-n %s create secret tls %s --cert <(echo '%s') --key <(echo '%s')", namespace, name, chain, key)
}

// eventsOfIngresses returns events in the form "NAME TYPE REASON: MESSAGE".
func (e env) eventsOfIngresses(names []string) []string {
	e.t.Helper()
	const format = `{range .items[*]}{.involvedObject.name} {.type} {.reason}: {.message}{"\n"}{end}`
	var events []string
	for line := range strings.Lines(e.kubectl("get events --field-selector involvedObject.kind=Ingress -o jsonpath='%s'", format)) {
		if name, _, _ := strings.Cut(line, " "); slices.Contains(names, name) {
			events = append(events, strings.TrimSpace(line))
		}
	}
	return events
}

const classKinds = "ingressclasses,ingressclassparameters.ingress.fairlead.dev"

// migrationGuide returns the guide, whose commands trust a certificate and write to a temporary directory.
func migrationGuide(tenant env, certificate string) guide {
	text, err := os.ReadFile("docs/guides/migrate-ingress-nginx.md")
	kubetest.Must(tenant.t, err)
	variables := fmt.Sprintf("export KUBECONFIG=%s CURL_CA_BUNDLE=%s\ncd %s\n", tenant.Kubeconfig, certificate, tenant.t.TempDir())
	return guide{env: tenant, text: string(text), variables: variables}
}

// firstCommand returns the check of the migration guide, and the beginnings of the lines of its abridged output.
func (g guide) firstCommand() (script string, lines []string) {
	first := regexp.MustCompile("(?s)```sh\n(.*?)```.*?```text\n(.*?)\n```").FindStringSubmatch(g.text)
	if first == nil || !strings.Contains(first[1], "migrate check") {
		g.t.Fatal("the guide does not start with migrate check and its output")
	}
	return first[1], strings.Split(strings.ReplaceAll(first[2], " ...", ""), "\n")
}

const (
	popularDir = "test/real/cluster/testdata/popular"
	// popularHash is the output of `openssl passwd -apr1 -salt fairlead secret`.
	popularHash = "$apr1$fairlead$t6vvlCQ7SxpycJ3UcbhX50"
)

// popularApp holds the checks for the "Must hold" line of a manifest.
type popularApp struct {
	manifest   string
	podTargets bool
	calls      []appCall
	// check runs after the calls.
	check func(context.Context, appClient) error
	// warning is a part of the only warning events that the Ingresses may have, besides NodePortBypass.
	warning string
}

func (a popularApp) file() string { return filepath.Join(popularDir, a.manifest+".yaml") }

func (a popularApp) ingresses(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(a.file())
	kubetest.Must(t, err)

	var names []string
	for _, match := range regexp.MustCompile(`(?m)^  name: (\S+)$`).FindAllStringSubmatch(string(text), -1) {
		names = append(names, match[1])
	}
	return names
}

func (a popularApp) verify(ctx context.Context, c appClient) error {
	for _, call := range a.calls {
		if _, err := c.do(ctx, call); err != nil {
			return err
		}
	}
	if a.check != nil {
		return a.check(ctx, c)
	}
	return nil
}

// answers returns an error unless one of the cluster's Pods answers on the route.
func (e env) answers(route traffic.Route, pods string) error {
	answer, err := route.Request(e.t.Context(), "/")
	if err != nil {
		return err
	}
	return contains("the Pods of "+e.Name, pods, answer.Pod)
}
