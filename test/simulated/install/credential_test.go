//go:build long

package install_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
)

func runFairlead(stdin string, args ...string) (stdout, stderr string, err error) {
	var problems strings.Builder
	cmd := exec.Command(fairlead, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &problems
	out, err := cmd.Output()
	return string(out), problems.String(), err
}

// TestCredentialRenewal runs an agent and a proxy until their join tokens and their first renewed
// tokens have expired. The API server issues no token for less than ten minutes.
func TestCredentialRenewal(t *testing.T) {
	t.Parallel()
	hub, tenant, dir := start(t, "hub"), start(t, "tenant"), t.TempDir()
	hub.Install(t, crd.Install, rbac.InstallHub)
	tenant.Install(t, rbac.InstallTenant)
	kubetest.StartNodes(t, tenant.ControlPlane, "node-1")
	tenant.create(t, webDeployment)
	run := func(name string, args ...string) *testkit.Process {
		return kubetest.StartProcess(t, testkit.Command{Name: name, Path: fairlead, Args: append([]string{name}, args...)})
	}
	admin := func(args ...string) string {
		t.Helper()
		out, problems, err := runFairlead("", append(args, "--kubeconfig="+hub.Kubeconfig())...)
		if err != nil {
			t.Fatalf("%v: %v\n%s%s", args, err, out, problems)
		}
		return out
	}
	hub.StartManager(t)
	hub.create(t, fmt.Sprintf(`{apiVersion: fairlead.dev/v1alpha1, kind: AddressPool, metadata: {name: public}, spec: {ranges: [%s-%s]}}`, hub.Address(100), hub.Address(110)))
	hub.create(t, `{apiVersion: fairlead.dev/v1alpha1, kind: LoadBalancerClass, metadata: {name: edge, annotations: {fairlead.dev/is-default-class: "true"}}, spec: {proxy: {pool: edge, announce: None}, addressPools: [public]}}`)

	agentFile, proxyFile, server := filepath.Join(dir, "agent"), filepath.Join(dir, "proxy"), "--server="+hub.RESTConfig().Host
	joinProxy := func(token string) (string, error) {
		_, problems, err := runFairlead(token, "proxy", "join", "--name="+proxyName, "--kubeconfig="+proxyFile)
		return problems, err
	}
	join := func() (proxyToken string) {
		kubeconfig, err := base64.StdEncoding.DecodeString(admin("token", "create", "tenant", tenantName, server, "--ttl=10m", "--target-cidr="+tenant.Subnet().String()))
		kubetest.Must(t, err)
		kubetest.Must(t, os.WriteFile(agentFile, kubeconfig, 0o600))
		proxyToken = admin("token", "create", "proxy", proxyName, server, "--pool=edge", "--ttl=10m")
		if problems, err := joinProxy(proxyToken); err != nil {
			t.Fatal(problems)
		}
		return proxyToken
	}
	agentInTenant := tenant.KubeconfigFor(t, v1alpha1.SystemNamespace, "fairlead-agent")
	startBoth := func() []*testkit.Process {
		return []*testkit.Process{
			run("agent", "--token-lifetime=10m", "--hub-kubeconfig="+agentFile, "--kubeconfig="+agentInTenant),
			run("proxy", "--dataplane=builtin", "--http-dataplane=builtin",
				"--token-lifetime=10m", "--kubeconfig="+proxyFile, "--name="+proxyName, "--pool=edge", "--announce=false", "--state-dir="+dir),
		}
	}
	// A Service is programmed only if the agent and the proxy can both write to the hub.
	serves := func(name string) {
		tenant.create(t, service(name))
		tenant.waitForServicePort(t, name, 8080)
	}

	proxyToken := join()
	processes := startBoth()
	serves("first")
	t.Log("waiting for the tokens to expire")
	time.Sleep(credential.MinLifetime + time.Minute + 10*time.Second) // The API server allows a minute of clock skew.
	if problems, err := joinProxy(proxyToken); err == nil || !strings.Contains(problems, "token expired at") {
		t.Fatalf("joining with the original token: got %q, want it to have expired", problems)
	}
	serves("after-expiry")
	if out, _, _ := runFairlead("", "check", "--kubeconfig="+hub.Kubeconfig()); strings.Count(out, "the token expires in") != 2 {
		t.Errorf("check does not warn about both short-lived tokens:\n%s", out)
	}

	for _, p := range processes {
		kubetest.Must(t, p.Stop(t.Context()))
	}
	processes = startBoth()
	serves("after-restart")

	admin("token", "revoke", "tenant", tenantName)
	admin("token", "revoke", "proxy", proxyName)
	for _, p := range processes {
		poll.Eventually(t, 2*waitTimeout, p.Name()+" to notice the revocation", func(context.Context) error {
			if !strings.Contains(p.LogTail(), "was revoked") {
				return fmt.Errorf("its log ends with %s", p.LogTail())
			}
			return nil
		})
	}
	join()
	serves("after-rejoin")
}
