//go:build long

package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/browser"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

const (
	oauth2Manifest = "test/real/cluster/testdata/oauth2-proxy.yaml"

	// The provider signs everyone in as this user, who has no groups.
	oauth2User  = "1234567890"
	oauth2Email = "jane.doe@example.com"
)

// TestOAuth2Proxy signs in with Chromium through the real oauth2-proxy, once for each form of auth-url.
// The name of this file places the test before TestIngress.
func TestOAuth2Proxy(t *testing.T) {
	hub, tenant := setup(t)
	// Each is the name of an Ingress, and the first label of its host.
	apps := []string{"by-service", "by-host", "same-host"}
	c := appClient{address: startOAuth2Proxy(hub, tenant, apps)}

	t.Log("Anonymous clients are redirected, whichever identity they claim.")
	ready := []appCall{
		{url: "https://provider/oidc/authorize"},
		{url: "https://signin/oauth2/start", status: http.StatusFound},
		{url: "https://same-host/oauth2/start", status: http.StatusFound},
	}
	for _, app := range apps {
		ready = append(ready, anonymousCalls(app)...)
	}
	poll.Every(t, 500*time.Millisecond, time.Minute, "the redirects", func(ctx context.Context) error {
		return popularApp{calls: ready}.verify(ctx, c)
	})

	rules := fmt.Sprintf("--host-resolver-rules=MAP *%s %s, MAP * ~NOTFOUND", appDomain, c.address)
	b := browser.Start(t, client.Command(context.Background(), "chromium", "--ignore-certificate-errors", rules))
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	sessions := map[string]string{}
	for _, app := range apps {
		t.Logf("A user signs in to %s.", app)
		sessions[app] = signInWithBrowser(t, b, app)
		for _, call := range append(signedInCalls(app, sessions[app]), anonymousCalls(app)...) {
			if _, err := c.do(ctx, call); err != nil {
				t.Error(err)
			}
		}
	}
	if t.Failed() {
		return // Scaling down would discard the logs.
	}

	t.Log("Without oauth2-proxy, even a valid session is denied.")
	tenant.kubectl("scale deployment/oauth2-proxy --replicas=0")
	tenant.kubectl("wait pods -l app=oauth2-proxy --for=delete --timeout=1m")
	for _, app := range apps {
		for _, call := range signedInCalls(app, sessions[app]) {
			result, err := c.do(ctx, call)
			if result.status < http.StatusInternalServerError || result.pod != "" {
				t.Errorf("%s: got status %d from Pod %q, want a server error from the proxy; details: %v", call.url, result.status, result.pod, err)
			}
		}
	}
}

// startOAuth2Proxy applies the manifest until the test ends, and returns the address of its Ingresses.
func startOAuth2Proxy(hub, tenant env, apps []string) (address string) {
	t := tenant.t
	image, err := filepath.Abs("bin/oauth2-proxy/image.tar")
	kubetest.Must(t, err)
	for _, node := range tenant.Nodes {
		tenant.on(node, "ctr -n k8s.io images import "+image)
	}
	serveIngressesWithEnvoy(hub, tenant)

	ingresses := append([]string{"signin"}, apps...)
	t.Cleanup(func() {
		tenant.kubectl("delete --ignore-not-found --timeout=2m -f %s", oauth2Manifest)
		tenant.kubectl("delete --ignore-not-found secret site-tls")
	})
	t.Cleanup(func() {
		if t.Failed() {
			logIngressState(hub, tenant, ingresses)
			t.Log(tenant.kubectl("describe pods -l app=oauth2-proxy"))
			t.Log(tenant.kubectl("logs -l app=oauth2-proxy --all-containers --prefix --tail=80 || true"))
		}
	})
	tenant.createAppCertificate("default", "site-tls")

	// The address of an Ingress waits for kube-proxy only if the Pods are already ready.
	tenant.kubectl("create -f %s -l stage=pods", oauth2Manifest)
	tenant.kubectl("wait deployment/oauth2-proxy deployment/protected --for=condition=Available --timeout=1m")
	tenant.kubectl("create -f %s -l stage!=pods", oauth2Manifest)

	const ip = "jsonpath='{.status.loadBalancer.ingress[0].ip}'"
	tenant.kubectl("wait ingress %s --for=%s --timeout=1m", strings.Join(ingresses, " "), ip)
	return tenant.kubectl("get ingress signin -o %s", ip)
}

// signInWithBrowser visits an application without cookies, signs in, and returns the Cookie header.
func signInWithBrowser(t *testing.T, b *browser.Browser, app string) string {
	t.Helper()
	page := "https://" + app + appDomain + "/alerts/a%20b?filter=x%26y+z&page=2"
	b.Do("Network.clearBrowserCookies", browser.Params{})
	b.Open(page)
	b.Await(fmt.Sprintf(`location.host === %q && text("button") === "Sign in"`, "provider"+appDomain))
	b.Run(`document.querySelector("button").click()`)
	b.Await(fmt.Sprintf(`location.href === %q && text("body").includes(%q)`, page, oauth2Email))

	var reply struct {
		Cookies []struct{ Name, Value string }
	}
	kubetest.Must(t, b.Call("Network.getCookies", browser.Params{"urls": []string{page}}, &reply))
	var pairs []string
	for _, cookie := range reply.Cookies {
		pairs = append(pairs, cookie.Name+"="+cookie.Value)
	}
	return strings.Join(pairs, "; ")
}

func forgedIdentity(cookie string) appHeaders {
	return appHeaders{
		"Cookie":                cookie,
		"X-Auth-Request-User":   "admin",
		"X-Auth-Request-Email":  "admin@example.com",
		"X-Auth-Request-Groups": "admins",
	}
}

func anonymousCalls(app string) []appCall {
	url := "https://" + app + "/alerts"
	signIn := appHeaders{"Location": appDomain + "/oauth2/start?rd="}
	return []appCall{
		{url: url, status: http.StatusFound, gets: signIn},
		{url: url, header: forgedIdentity("_oauth2_proxy=forged"), status: http.StatusFound, gets: signIn},
		{url: url, upgrade: "websocket", status: http.StatusFound, gets: signIn},
	}
}

func signedInCalls(app, cookie string) []appCall {
	url := "https://" + app + "/alerts"
	identity := appHeaders{"X-Auth-Request-User": oauth2User, "X-Auth-Request-Email": oauth2Email, "X-Auth-Request-Groups": ""}
	return []appCall{
		{url: url, header: forgedIdentity(cookie), service: "web", sees: identity},
		{url: url, header: forgedIdentity(cookie), upgrade: "websocket", service: "web", sees: identity},
	}
}
