//go:build long

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// These scripts run on the hub's control plane node. They do what Kubernetes' documentation says about restoring etcd.
const (
	stopControlPlane = `mkdir /run/stopped
		mv /etc/kubernetes/manifests/* /run/stopped
		while pgrep -x 'etcd-server|kube-apiserver'; do sleep 1; done`
	restoreEtcd = `rm -r /var/lib/etcd
		etcdutl snapshot restore hub.db --data-dir /var/lib/etcd --bump-revision 1000000000 --mark-compacted`
	startControlPlane = "mv /run/stopped/* /etc/kubernetes/manifests"
)

// TestRestoreHubFromSnapshot follows the production checklist to back up and restore a hub. The snapshot lacks the
// address of one Service, and another Service waits for an address meanwhile.
func TestRestoreHubFromSnapshot(t *testing.T) {
	hub, tenant := setup(t)
	text, err := os.ReadFile("docs/guides/production.md")
	kubetest.Must(t, err)
	programs, err := filepath.Abs("bin/etcd")
	kubetest.Must(t, err)
	backup := commandsBelow(t, string(text), "### Back up etcd", 1)
	steps := commandsBelow(t, string(text), "### Restore", 4)
	stopManagers, pauseAllocation, listFrozen, resumeAllocation := steps[0], steps[1], steps[2], steps[3]

	controlPlane := hub.Nodes[0]
	onNode := fmt.Sprintf("cd /run\nPATH=%s:$PATH\n", programs)
	onClient := gettingStarted(hub, tenant).variables + "cd " + t.TempDir() + "\n"

	before := tenant.expose("before", "")
	hub.on(controlPlane, onNode+backup[0])
	after := tenant.expose("after", "")
	hub.awaitCheckpoints(after.Address.Addr().String(), controlPlane)

	const held, minRequests = 10, 3000
	report := tenant.measure(after, held, minRequests, func() {
		hub.on(client, onClient+stopManagers)
		hub.on(controlPlane, stopControlPlane)
		// This name sorts first, so that the agent may well write its LoadBalancer first.
		tenant.kubectl("create service loadbalancer a-new --tcp=20001:8080")
		t.Cleanup(func() { tenant.kubectl("delete service a-new --timeout=1m") })
		hub.on(controlPlane, onNode+restoreEtcd)

		paused := make(chan error, 1)
		go func() {
			_, err := shell(client, onClient+pauseAllocation)
			paused <- err
		}()
		hub.on(controlPlane, startControlPlane)
		kubetest.Must(t, <-paused)

		hub.eventually("the proxy is listed and not frozen", func() error {
			out, err := shell(client, onClient+listFrozen)
			if err == nil && (!strings.Contains(out, controlPlane.Name()) || strings.Contains(out, "True")) {
				return fmt.Errorf("got the proxies:\n%s", out)
			}
			return err
		})
		// The last command is "status", which fails until the waiting Service has its address.
		hub.eventually("status shows no problem", func() error {
			_, err := shell(client, onClient+resumeAllocation)
			return err
		})
	})
	for _, problem := range []string{report.CheckFailures(), report.CheckConnections()} {
		if problem != "" {
			t.Error(problem)
		}
	}

	for _, route := range []traffic.Route{before, after} {
		want := route.Address.Addr().String()
		if got := tenant.addressOf(route.Name); got != want {
			t.Errorf("the Service %s has the address %s, want %s as before", route.Name, got, want)
		}
		if tenant.addressOf("a-new") == want {
			t.Errorf("the new Service got the address %s of the Service %s", want, route.Name)
		}
		kubetest.Must(t, tenant.request(route))
	}
}

// commandsBelow returns the shell blocks between a heading and the next one. It ends the test unless there are count.
func commandsBelow(t *testing.T, page, heading string, count int) (blocks []string) {
	t.Helper()
	_, section, _ := strings.Cut(page, "\n"+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, match := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != count {
		t.Fatalf("the page has %d blocks of commands under %q, want %d", len(blocks), heading, count)
	}
	return blocks
}
