//go:build e2e

package cluster_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/real/cluster"
)

const popularPods = `-f - <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: backend}
spec:
  replicas: 2
  selector: {matchLabels: {app: backend}}
  template:
    metadata: {labels: {app: backend}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: backend
        image: ` + cluster.EchoImage + `
        command: [/bin/testpod, apps]
        resources: {requests: {cpu: 100m}}
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
END`

// TestPopularIngresses applies the Ingresses that popular applications publish for ingress-nginx, and
// checks the first line of each manifest. A rule without a host needs an address that tenants do not
// share, so the name of this file places the test before TestIngress.
func TestPopularIngresses(t *testing.T) {
	hub, tenant := setup(t)
	apps := popularApps()
	files, err := filepath.Glob(popularDir + "/*.yaml")
	kubetest.Must(t, err)
	if manifests := len(files) - 1; manifests != len(apps) {
		t.Fatalf("%s has %d manifests besides the Services, but %d have checks", popularDir, manifests, len(apps))
	}

	preparePopularApps(hub, tenant)
	c := appClient{address: applyPopularApps(hub, tenant, apps)}

	for _, app := range apps {
		t.Run(app.manifest, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			err := poll.Until(ctx, 500*time.Millisecond, "the expected responses", func(ctx context.Context) error { return app.verify(ctx, c) })
			if err != nil {
				t.Error(err)
			}

			events := env{tenant.Cluster, t, tenant.hub}.eventsOfIngresses(app.ingresses(t))
			for _, event := range events {
				expected := app.warning != "" && strings.Contains(event, app.warning)
				bypass := !app.podTargets && strings.Contains(event, feedback.ReasonNodePortBypass)
				if strings.Contains(event, " Warning ") && !expected && !bypass {
					t.Errorf("unexpected event: %s", event)
				}
			}
			if t.Failed() {
				t.Logf("events:\n%s", strings.Join(events, "\n"))
			}
		})
	}
}

// preparePopularApps creates everything that the Ingresses refer to, so that they have no cause for a
// temporary warning. It leaves Envoy installed.
func preparePopularApps(hub, tenant env) {
	t := tenant.t
	t.Cleanup(func() {
		tenant.kubectl("delete --ignore-not-found deployment/backend secret/site-tls secret/loki-users secret/viz-users")
		hub.kubectl("-n fairlead-system delete --ignore-not-found secret fairlead-default-certificate")
	})
	t.Cleanup(func() { tenant.kubectl("delete --ignore-not-found --timeout=2m -f %s/00-services.yaml", popularDir) })
	tenant.kubectl("apply -f %s/00-services.yaml %s", popularDir, popularPods)

	if tenant.kubectl("get ingressclass fairlead --ignore-not-found -o name") == "" {
		hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/real/cluster/testdata/enable-ingress.sh", hub.Kubeconfig, tenant.Kubeconfig))
	}

	// Only delegated hostnames get the default certificate.
	hub.patchTenant(tenant.Name, `{"hostnames": ["vcluster`+appDomain+`"]}`, `{"hostnames": null}`)
	hub.createAppCertificate("fairlead-system", "fairlead-default-certificate")
	tenant.createAppCertificate("default", "site-tls")
	tenant.kubectl("create secret generic loki-users --from-literal 'alice=%s'", popularHash)
	tenant.kubectl("create secret generic viz-users --from-literal 'auth=alice:%s'", popularHash)

	hub.kubectl("-n fairlead-hosts wait daemonset/fairlead-envoy --for=jsonpath='{.status.numberReady}'=1 --timeout=2m")
	tenant.kubectl("rollout status deployment/backend --timeout=2m")
}

// applyPopularApps creates the Ingresses, waits until they are served, and returns their address.
func applyPopularApps(hub, tenant env, apps []popularApp) (address string) {
	t := tenant.t
	var files, unchanged, names []string
	for _, app := range apps {
		files = append(files, app.file())
		names = append(names, app.ingresses(t)...)
		if !app.podTargets {
			unchanged = append(unchanged, app.file())
		}
	}

	t.Cleanup(func() { tenant.kubectl("delete --ignore-not-found --timeout=2m -f %s", strings.Join(files, ",")) })
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(tenant.kubectl("get ingresses,services,pods -o wide"))
			t.Log(tenant.kubectl("-n fairlead-system logs deployment/fairlead-agent --tail=40 || true"))
			t.Log(hub.kubectl("-n fairlead-hosts logs daemonset/fairlead-envoy --tail=40 || true"))
		}
	})
	tenant.kubectl("create -f %s", strings.Join(unchanged, ","))
	for _, app := range apps {
		if app.podTargets {
			tenant.kubectl("annotate --local -f %s fairlead.dev/target-type=Pod -o yaml | kubectl create -f -", app.file())
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	err := poll.Until(ctx, 500*time.Millisecond, "the addresses of the Ingresses", func(context.Context) error {
		waiting := slices.Clone(names)
		list := tenant.kubectl(`get ingresses -o jsonpath='{range .items[*]}{.metadata.name}={.status.loadBalancer.ingress[*].ip}{"\n"}{end}'`)
		for line := range strings.Lines(list) {
			name, ips, _ := strings.Cut(strings.TrimSpace(line), "=")
			if i := slices.Index(waiting, name); i >= 0 && ips != "" {
				address = strings.Fields(ips)[0]
				waiting = slices.Delete(waiting, i, i+1)
			}
		}
		if len(waiting) > 0 {
			return fmt.Errorf("no address for %v", waiting)
		}
		return nil
	})
	// One Ingress without an address must not hide the results of the others.
	if err != nil {
		t.Error(err)
	}
	if address == "" {
		t.Fatalf("events:\n%s", strings.Join(tenant.eventsOfIngresses(names), "\n"))
	}
	return address
}

func popularApps() []popularApp {
	const (
		mib = 1 << 20
		// large is above the default limit of ingress-nginx, which is 1 MiB.
		large     = 16 * mib
		websocket = "websocket"
		spdy      = "SPDY/3.1"
	)
	basic := func(credentials string) string {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(credentials))
	}
	password := appHeaders{"Authorization": basic("alice:secret")}
	wrongPassword := appHeaders{"Authorization": basic("alice:guess")}
	events := appHeaders{"Accept": "text/event-stream"}
	redirectsToHTTPS := func(host string) appCall {
		return appCall{url: "http://" + host + "/x", status: http.StatusPermanentRedirect, gets: appHeaders{"Location": "https://" + host + appDomain + "/x"}}
	}

	return []popularApp{
		{manifest: "01-argocd-passthrough", calls: []appCall{
			redirectsToHTTPS("argocd"),
			{url: "https://argocd/", service: "tls", certificate: "backend", proto: "HTTP/1.1"},
			{url: "https://argocd/", http2: true, service: "tls", certificate: "backend", proto: "HTTP/2.0"},
		}},
		{manifest: "02-argocd-two-hosts", calls: []appCall{
			{url: "https://argocd-ui/", http2: true, service: "web", proto: "HTTP/1.1"},
			{url: "https://argocd-grpc/application.Service/Watch", grpc: true, service: "grpc", proto: "HTTP/2.0"},
		}},
		{manifest: "03-grafana-subpath", calls: []appCall{
			{url: "http://grafana/grafana", service: "web", uri: "/"},
			{url: "http://grafana/grafana/x?y=1", service: "web", uri: "/x?y=1"},
			{url: "http://grafana/grafana/x?y=1", upgrade: websocket, service: "web", uri: "/x?y=1"},
		}},
		{manifest: "04-prometheus", calls: []appCall{
			{url: "http://prometheus/api/v1/query?query=" + strings.Repeat("up%7Bjob%3D%22a%22%7D+or+", 240), service: "web"},
		}},
		{manifest: "05-loki-basic-auth", calls: []appCall{
			{url: "https://loki/loki/api/v1/push", status: http.StatusUnauthorized},
			{url: "https://loki/loki/api/v1/push", header: wrongPassword, status: http.StatusUnauthorized},
			{url: "https://loki/loki/api/v1/tail", upgrade: websocket, status: http.StatusUnauthorized},
			{url: "https://loki/loki/api/v1/push", header: password, upload: 1024, service: "api", sees: appHeaders{"X-Scope-OrgID": "alice"}},
			{url: "https://loki/loki/api/v1/tail", header: password, upgrade: websocket, service: "aux", sees: appHeaders{"X-Scope-OrgID": "alice"}},
			{
				url:     "https://loki/loki/api/v1/labels",
				header:  appHeaders{"Authorization": basic("alice:secret"), "X-Scope-OrgID": "forged"},
				service: "web",
				sees:    appHeaders{"X-Scope-OrgID": "alice"},
			},
		}},
		{manifest: "06-oauth2-proxy", calls: []appCall{
			{url: "https://alertmanager/alerts", status: http.StatusFound, gets: appHeaders{"Location": "https://signin" + appDomain + "/oauth2/start?rd="}},
			{url: "https://signin/oauth2/start", service: "aux"},
			{
				url:     "https://alertmanager/alerts",
				header:  appHeaders{"Cookie": "session=alice", "X-Auth-Request-User": "forged"},
				service: "web",
				sees:    appHeaders{"X-Auth-Request-User": "alice", "X-Auth-Request-Email": "alice@example.com"},
			},
		}},
		// Passthrough leaves the certificate in spec.tls unused.
		{manifest: "07-kubernetes-dashboard", warning: "passthrough", calls: []appCall{
			redirectsToHTTPS("dashboard"),
			{url: "https://dashboard/", service: "tls", certificate: "backend"},
		}},
		{manifest: "10-gitlab", calls: []appCall{
			{url: "https://gitlab/api/v4/projects/group%2Fname", service: "web"},
			{url: "https://kas/", upgrade: websocket, service: "aux"},
			{url: "https://kas/k8s-proxy/api", upgrade: websocket, service: "api"},
			{url: "https://registry/v2/app/blobs/uploads/1", method: http.MethodPatch, upload: large, chunked: true, service: "api"},
		}},
		{manifest: "11-nextcloud", calls: []appCall{
			{url: "https://nextcloud/remote.php/dav/files/", method: "PROPFIND", upload: 100, service: "web"},
			{url: "https://nextcloud/remote.php/dav/files/new", method: "MKCOL", service: "web"},
			{url: "https://nextcloud/remote.php/dav/files/a%20b", method: http.MethodPut, upload: large, service: "web"},
			{url: "https://nextcloud/.well-known/caldav", status: http.StatusMovedPermanently, gets: appHeaders{"Location": "/remote.php/dav"}},
			{url: "https://nextcloud/config/", status: http.StatusForbidden},
			{url: "https://nextcloud/config/config.php", status: http.StatusForbidden},
		}},
		{manifest: "12-keycloak", calls: []appCall{
			{url: "https://keycloak/auth/realms/main?large-cookies", service: "web", gets: appHeaders{"Set-Cookie": "part9="}},
			{url: "https://keycloak/auth/admin", status: http.StatusForbidden},
			{url: "https://keycloak/auth/admin/users", header: appHeaders{"X-Forwarded-For": "192.0.2.1"}, status: http.StatusForbidden},
		}},
		{manifest: "13-rancher", calls: []appCall{
			{url: "https://rancher/v3/connect", upgrade: websocket, service: "web"},
			{url: "https://rancher/k8s/clusters/local/exec", method: http.MethodPost, upgrade: spdy, service: "web"},
		}},
		{manifest: "14-minio", calls: []appCall{
			{
				url:     "https://minio/bucket/a%20b%2Bc%3D.txt?partNumber=1",
				method:  http.MethodPut,
				header:  appHeaders{"Authorization": "AWS4-HMAC-SHA256 Signature=abc"},
				upload:  large,
				service: "tls",
				host:    "minio" + appDomain,
				sees:    appHeaders{"Authorization": "AWS4-HMAC-SHA256 Signature=abc"},
			},
		}},
		{manifest: "15-jupyterhub", calls: []appCall{
			{url: "https://jupyter/user/alice%40example.com/api/kernels", upgrade: websocket, service: "web"},
			{url: "https://jupyter/hub/api/users/alice%40example.com/progress", header: events, service: "web"},
		}},
		{manifest: "16-airflow", calls: []appCall{
			{url: "http://airflow/airflow/home", service: "web"},
			{url: "http://airflow/airflow/flower/tasks", service: "api"},
		}},
		{manifest: "18-gitea", calls: []appCall{
			{url: "https://gitea/team/app.git/git-receive-pack", upload: large, chunked: true, service: "web"},
			{url: "https://gitea/api/packages/team/npm/@scope%2Fname", service: "web"},
		}},
		{manifest: "21-authentik", calls: []appCall{
			{url: "https://authentik-app/outpost.goauthentik.io/start", service: "aux"},
			{url: "https://authentik-app/page", status: http.StatusFound, gets: appHeaders{"Location": "/outpost.goauthentik.io/start?rd="}},
			{
				url:     "https://authentik-app/page",
				header:  appHeaders{"Cookie": "session=alice"},
				service: "web",
				sees:    appHeaders{"X-Authentik-Username": "alice@authentik-app" + appDomain},
			},
		}},
		{manifest: "22-mastodon", calls: []appCall{
			{url: "https://mastodon/api/v1/streaming", upgrade: websocket, service: "api"},
			{url: "https://mastodon/api/v2/media", upload: large, service: "web"},
			{url: "https://mastodon/api/v2/media", upload: 40*mib + 1, status: http.StatusRequestEntityTooLarge},
		}},
		{manifest: "24-sonarqube", calls: []appCall{
			{url: "https://sonarqube/api/ce/submit", upload: 64 * mib, service: "web"},
			{url: "https://sonarqube/api/ce/submit", upload: 64*mib + 1, status: http.StatusRequestEntityTooLarge},
		}},
		{manifest: "25-immich", calls: []appCall{
			{url: "https://immich/api/assets", upload: large, service: "web"},
			{url: "https://immich/api/socket.io/", upgrade: websocket, service: "web"},
		}},
		{manifest: "26-home-assistant", calls: []appCall{
			{url: "https://home/api/websocket", upgrade: websocket, service: "web"},
			{url: "http:///notify", service: "aux"},
		}},
		{manifest: "27-vaultwarden", check: limitsRate("https://vaultwarden/", 15), calls: []appCall{
			{
				url:     "https://vaultwarden/api/sync",
				header:  appHeaders{"Origin": "https://other.example.com", "X-Real-IP": "192.0.2.1"},
				service: "web",
				sees:    appHeaders{"X-Real-IP": client.IP().String()},
				gets:    appHeaders{"Access-Control-Allow-Origin": ""},
			},
		}},
		{manifest: "29-artifactory", calls: []appCall{
			{url: "https://artifactory/ui/", service: "web", sees: appHeaders{"X-JFrog-Override-Base-Url": "https://artifactory" + appDomain}},
			{url: "https://artifactory/artifactory/libs/app.jar", method: http.MethodPut, upload: large, service: "api"},
		}},
		{manifest: "31-jira", podTargets: true, check: keepsPod("https://jira/browse/", true)},
		{manifest: "32-matrix", calls: []appCall{
			{url: "https://matrix/_matrix/federation/v2/send_join/%21room%3Aexample.com/%24a%2Fb", service: "web"},
			{url: "https://matrix/_matrix/media/v3/upload", upload: 100 * mib, service: "web"},
			{url: "https://matrix-rtc/sfu/get", service: "api"},
			{url: "https://matrix-rtc/rtc", upgrade: websocket, service: "aux"},
		}},
		{manifest: "33-rocketchat", calls: []appCall{
			{url: "https://rocketchat/home", service: "web"},
			{url: "https://rocketchat/sockjs/1/websocket", upgrade: websocket, service: "api"},
			{url: "https://rocketchat/websocket", upgrade: websocket, service: "api"},
		}},
		{manifest: "34-zitadel", calls: []appCall{
			{url: "https://zitadel/ui/console", service: "grpc", proto: "HTTP/2.0"},
			{url: "https://zitadel/ui/console", http2: true, service: "grpc", proto: "HTTP/2.0"},
			{url: "https://zitadel/zitadel.Users/List", grpc: true, service: "grpc", proto: "HTTP/2.0"},
		}},
		{manifest: "35-portainer", calls: []appCall{
			{url: "https://portainer/", service: "tls"},
			{url: "https://portainer/api/websocket/exec", upgrade: websocket, service: "tls"},
		}},
		{manifest: "36-linkerd-viz", calls: []appCall{
			{url: "http://linkerd/", status: http.StatusUnauthorized, gets: appHeaders{"WWW-Authenticate": `realm="Mesh"`}},
			{url: "http://linkerd/", header: wrongPassword, status: http.StatusUnauthorized},
			{
				url:     "http://linkerd/",
				header:  appHeaders{"Authorization": basic("alice:secret"), "Origin": "http://linkerd" + appDomain},
				service: "web",
				host:    "web.default.svc.cluster.local:8084",
				sees:    appHeaders{"Origin": ""},
			},
		}},
		{manifest: "37-vcluster", calls: []appCall{
			redirectsToHTTPS("vcluster"),
			{url: "https://vcluster/version", service: "tls", certificate: "fairlead-default-certificate"},
			{url: "https://vcluster/exec", method: http.MethodPost, upgrade: spdy, service: "tls", certificate: "fairlead-default-certificate"},
		}},
		{manifest: "38-collabora", podTargets: true, check: keepsPod("https://collabora/cool/ws?WOPISrc=document", false)},
		{manifest: "39-open-webui", calls: []appCall{
			{url: "https://chat/api/chat/completions", header: events, service: "web"},
			{url: "https://chat/ws/socket.io/", upgrade: websocket, service: "web"},
		}},
		{manifest: "40-ingress-nginx-rewrite", calls: []appCall{
			{url: "http://rewrite/shop/new", service: "web", uri: "/new"},
			{url: "http://approot/", status: http.StatusFound, gets: appHeaders{"Location": "/app1"}},
			{url: "http://approot/app1", service: "web"},
		}},
	}
}
