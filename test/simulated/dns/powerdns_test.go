//go:build long

package dns_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	capi "fairlead.dev/fairlead/internal/manager/controller/capi"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestPowerDNS publishes names in a real server. TestClusterOnVSphere in test/real/capi adds cert-manager.
func TestPowerDNS(t *testing.T) {
	t.Parallel()
	const host = "my-cluster.default.example.com"
	dir, port, apiPort := t.TempDir(), freePort(t, 21000), freePort(t, 21100)
	server, url := "127.0.0.1:"+port, "http://127.0.0.1:"+apiPort
	write(t, dir, "pdns.conf", fmt.Sprintf("launch=gsqlite3\ngsqlite3-database=%s/db\nsocket-dir=%[1]s\nlocal-address=%s\napi=yes\napi-key=right\nwebserver-port=%s\n"+
		"security-poll-suffix=\ncache-ttl=0\nquery-cache-ttl=0\nnegquery-cache-ttl=0\n", dir, server, apiPort))
	shell(t, dir, `sqlite3 db </usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql
		pdnsutil --config-dir=. create-zone example.com ns.example.com
		pdnsutil --config-dir=. add-record example.com taken.default A 192.0.2.1`)
	run(t, "pdns_server", "--config-dir="+dir)

	h := startHubWithoutManager(t)
	managerConfig := h.ConfigFor(t, v1alpha1.SystemNamespace, "fairlead-manager")
	kubetest.Run(t, "manager", func(ctx context.Context) error {
		return app.RunManagerWith(ctx, managerConfig, app.ManagerOptions{
			Logger:      slog.New(slog.NewTextHandler(os.Stderr, nil)),
			DNSResolver: server,
			// Without the route controller, the test can write the status of Routes.
			Controllers: append([]string{"loadbalancer", "dns"}, capi.Names()...),
		})
	})

	addMachine(t, h.API, "a", h.Address(240).String())
	l := loadBalancer("my-cluster-api")
	// retryNow saves the wait for the next poll.
	retryNow := func(t *testing.T, name string) {
		kubetest.Update(t, h.API, record(name), func(r *v1alpha1.DNSRecord) { r.Annotations = map[string]string{"retry": t.Name()} })
	}

	step(t, "wrong key", func(t *testing.T) {
		setSecret(t, h.API, "powerdns", "wrong")
		apply(t, h.API, example(t, "dns/powerdns.yaml", "http://pdns.example.com:8081", url))
		waitFor(t, h.API, record(host), "Published=False/DNSUpdateFailed", "api-key")
		waitFor(t, h.API, zone("example"), "Ready=False/DNSZoneUnavailable", "api-key")
		waitFor(t, h.API, l, "Ready=True/Ready", "")
		setSecret(t, h.API, "powerdns", "right\n")
		waitFor(t, h.API, zone("example"), "Ready=True/Ready", "")
		waitForAnswer(t, server, host, l.Status.Addresses[0].Value)
	})
	step(t, "certificate", func(t *testing.T) {
		waitFor(t, h.API, record(host), "CertificateReady=False/WriteFailed", "install cert-manager")
		installCRD(t, h, "github.com/cert-manager/cert-manager@v1.20.0", "deploy/crds/cert-manager.io_certificates.yaml")
		certificate := kubetest.Parse(t, `{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {namespace: default, name: `+host+`-tls}}`)
		kubetest.Wait(t, h.API, certificate, "to exist", func(*unstructured.Unstructured) error { return nil })
		kubetest.Must(t, h.API.Status().Patch(t.Context(), certificate, client.RawPatch("application/merge-patch+json", []byte(`{"status":{"conditions":[{"type":"Ready","status":"True"}]}}`))))
		retryNow(t, host)
		waitFor(t, h.API, record(host), "CertificateReady=True/Ready", "")
	})
	step(t, "names of others", func(t *testing.T) {
		kubetest.Update(t, h.API, l, func(l *clusterv1.LoadBalancer) {
			l.Spec.AlternateEndpoints = []clusterv1.Endpoint{{Host: "api.prod-eu.example.com", Port: 6443}, {Host: "taken.default.example.com", Port: 6443}}
		})
		taken := record("taken.default.example.com")
		waitFor(t, h.API, taken, "Published=False/DNSRecordNotOwned", "")
		waitForAnswer(t, server, host)
		kubetest.Must(t, h.API.Get(t.Context(), client.ObjectKeyFromObject(taken), taken))
		if meta.FindStatusCondition(taken.Status.Conditions, v1alpha1.ConditionCertificateReady) != nil {
			t.Errorf("a certificate was requested for another owner's name: %+v", taken.Status.Conditions)
		}
		h.Delete(t, l)
		h.WaitDeleted(t, record("taken.default.example.com"))
		waitForAnswer(t, server, "taken.default.example.com", "192.0.2.1")
		waitForAnswer(t, server, "api.prod-eu.example.com")
	})
	route := `{apiVersion: fairlead.dev/v1alpha1, kind: Route, metadata: {name: shop, namespace: prod-eu},
  spec: {className: edge, virtualHosts: [{hostnames: ["*.prod-eu.example.com", shop.apps.example.com]}]}, status: {addresses: [%s]}}`
	step(t, "Ingress hostnames", func(t *testing.T) {
		h.Create(t, kubetest.Namespace("prod-eu"))
		apply(t, h.API, example(t, "dns/external-dns.yaml"))
		for address, want := range map[string]string{"192.0.2.7": "192.0.2.7", "taken.default.example.com": "192.0.2.1"} {
			apply(t, h.API, fmt.Sprintf(route, address))
			waitForAnswer(t, server, "web.prod-eu.example.com", want)
		}
	})
	step(t, "external-dns", func(t *testing.T) {
		installCRD(t, h, "sigs.k8s.io/external-dns@v0.22.0", "config/crd/standard/dnsendpoints.externaldns.k8s.io.yaml")
		o := apply(t, h.API, fmt.Sprintf(route, "192.0.2.8"))
		endpoint := kubetest.Parse(t, `{apiVersion: externaldns.k8s.io/v1alpha1, kind: DNSEndpoint, metadata: {namespace: fairlead-system, name: shop.apps.example.com}}`)
		kubetest.Wait(t, h.API, endpoint, "to have the address", func(u *unstructured.Unstructured) error {
			if got := fmt.Sprint(u.Object["spec"]); got != "map[endpoints:[map[dnsName:shop.apps.example.com recordTTL:60 recordType:A targets:[192.0.2.8]]]]" {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
		waitFor(t, h.API, record(endpoint.GetName()), "Published=False/Pending", "--source=crd")
		endpoint.Object["status"] = map[string]any{"observedGeneration": endpoint.GetGeneration()}
		kubetest.Must(t, h.API.Status().Update(t.Context(), endpoint))
		retryNow(t, endpoint.GetName())
		waitFor(t, h.API, record(endpoint.GetName()), "Published=True/Published", "")
		h.Delete(t, o)
		h.WaitDeleted(t, endpoint)
		waitForAnswer(t, server, "web.prod-eu.example.com")
	})
}

func installCRD(t *testing.T, h *kubetest.Cluster, module, path string) {
	definition, err := testkit.ModuleManifest(t.Context(), module, path)
	kubetest.Must(t, err)
	h.Create(t, definition)
}
