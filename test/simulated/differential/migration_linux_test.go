//go:build long

package differential_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestMigrationFromMetalLB runs the commands of the migration guide on Services that got their
// addresses from the real MetalLB controller.
func TestMigrationFromMetalLB(t *testing.T) {
	n, dir := newNetwork(t), t.TempDir()
	f := kubetest.StartFleet(t, fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Tenants: 1})
	tenant := f.Tenants[0]
	kubetest.Must(t, tenant.Agent.Stop(t.Context()))
	c := &cluster{t: t, Cluster: &kubetest.Cluster{ControlPlane: tenant.ControlPlane, API: tenant.API}}
	cidr := netip.PrefixFrom(f.Network.LargeRange().Addr(), 24)
	metalLB := startMetalLB(t, n, c, "production", []netip.Prefix{cidr})
	// The guide's commands need these objects. Their Pods match no Node.
	for name, kind := range map[string]string{"controller": "Deployment", "speaker": "DaemonSet"} {
		c.createYAML(fmt.Sprintf(`{apiVersion: apps/v1, kind: %s, metadata: {name: %s, namespace: metallb-system}, spec: {selector: {matchLabels: {app: %[2]s}},
  template: {metadata: {labels: {app: %[2]s}}, spec: {nodeSelector: {pool: none}, containers: [{name: main, image: any}]}}}}`, kind, name))
	}

	kubetest.Must(t, f.ApplyExample(t.Context(), tenant.Cluster, "web.yaml"))
	all := []*corev1.Service{fleet.WebService("web", "")}
	pinned := cidr.Addr().As4()
	pinned[3] = 77
	for i, annotations := range []map[string]string{
		{"metallb.io/address-pool": "production"},
		{"metallb.io/loadBalancerIPs": netip.AddrFrom4(pinned).String(), "metallb.io/allow-shared-ip": "pinned"},
		{"metallb.io/loadBalancerIPs": netip.AddrFrom4(pinned).String(), "metallb.io/allow-shared-ip": "pinned"},
		{"metallb.io/allow-shared-ip": "any"},
		{"metallb.io/allow-shared-ip": "any"},
	} {
		s := fleet.WebService(fmt.Sprint("annotated-", i), "")
		s.Annotations, s.Spec.Ports[0].Port = annotations, int32(8080+i)
		c.Create(t, s)
		all = append(all, s)
	}
	addresses := map[string]netip.Addr{}
	for _, s := range all {
		poll.Eventually(t, waitTimeout, "MetalLB to assign an address to "+s.Name, func(ctx context.Context) (err error) {
			addresses[s.Name], err = tenant.ServiceAddress(ctx, s.Name)
			return err
		})
	}

	const record = "addresses > before.txt"
	prelude := fmt.Sprintf(`kubectl() { local config=%q; [ "$2" != hub ] || config=%q; command kubectl --kubeconfig "$config" --cache-dir cache "${@:3}"; }; `,
		tenant.Kubeconfig(), f.Hub.Kubeconfig()) + strings.Replace(guideBlock(t, record), record, "", 1)
	run := func(part string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", prelude+guideBlock(t, part))
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("running the commands with %q: %v\n%s", part, err, out)
		}
	}
	verify := func() {
		t.Helper()
		for _, s := range all {
			kubetest.WaitSlow(t, tenant.API, s, waitTimeout, "is programmed", func(s *corev1.Service) error {
				return kubetest.CheckCondition(s.Status.Conditions, feedback.ConditionProgrammed, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
			})
			for _, route := range f.Routes(addresses[s.Name], uint16(s.Spec.Ports[0].Port)) {
				poll.Eventually(t, waitTimeout, "a response from "+s.Name, func(ctx context.Context) error {
					_, err := tenant.Request(ctx, route, corev1.ProtocolTCP, "web")
					return err
				})
			}
		}
		run("diff before.txt")
	}

	run(record)
	pool := strings.Replace(guideBlock(t, "kind: AddressPool"), "198.51.100.0/24", cidr.String(), 1)
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, "pool.yaml"), []byte(pool), 0o600))
	run("apply -f pool.yaml")
	run("scale deployment/controller")
	kubetest.Must(t, metalLB.Kill()) // No kubelet runs the controller.
	kubetest.Must(t, tenant.Agent.Start())
	run("delete daemonset/speaker")
	verify()
	run("patch addresspool")
	verify()
}

// guideBlock returns the first code block of the migration guide that contains part.
func guideBlock(t *testing.T, part string) string {
	t.Helper()
	guide, err := os.ReadFile("../../../docs/guides/migrate.md")
	kubetest.Must(t, err)
	for _, m := range regexp.MustCompile("(?s)```[a-z]*\n(.*?)```").FindAllStringSubmatch(string(guide), -1) {
		if strings.Contains(m[1], part) {
			return m[1]
		}
	}
	t.Fatalf("the migration guide has no code block with %q", part)
	return ""
}
