//go:build long

package upgrade

import (
	"context"
	"regexp"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/util/version"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// TestOldestAgent keeps the oldest supported agent running against the new manager, proxies, CRDs and roles.
// It then upgrades that agent in one step.
func TestOldestAgent(t *testing.T) {
	ctx := t.Context()
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	s := &fixture{t: t, dataplane: "nftables"}
	s.commit, s.oldBinary, s.newBinary = buildBinaries(t, oldestAgentCandidates(t, root))
	t.Logf("the agent is built from commit %s", s.commit)

	s.startFleet(s.newBinary, 1)
	envoytest.Start(t, s.Fleet, envoytest.Options{})
	kubetest.Must(t, s.change(ctx, agent, s.oldBinary))
	s.serveExamples()

	s.ingress.ExpectNoDisruption(t, func() {
		kubetest.Must(t, s.checkServiceLifecycle(ctx))
		kubetest.Must(t, s.checkChangedService(ctx))
		kubetest.Must(t, s.ingress.CheckChangedIngress(ctx))

		kubetest.Must(t, s.change(ctx, agent, s.newBinary))
		kubetest.Must(t, s.checkChangedService(ctx))
		kubetest.Must(t, s.ingress.CheckChangedIngress(ctx))
	})
	if got := s.mustWaitForService(ctx, "web"); got != s.web {
		t.Errorf("upgrading the agent changed the Service's address from %s to %s", s.web, got)
	}
}

// checkChangedService creates a Service, and then moves it to another port of its address.
func (s *fixture) checkChangedService(ctx context.Context) error {
	const newPort = webPort + 1
	name, err := s.createService(ctx)
	if err != nil {
		return err
	}
	address, err := s.waitForService(ctx, name)
	if err != nil {
		return err
	}

	if err := s.tenant.Apply(ctx, serviceOf(name, "", newPort)); err != nil {
		return err
	}
	return s.waitForResponses(ctx, name, address, newPort)
}

var minorReleaseTag = regexp.MustCompile(`(?m)^v\d+\.\d+\.0$`)

// oldestAgentCandidates returns the tag of the oldest supported agent, or else the baseline. The working tree
// counts as the minor release after the last one that precedes it.
func oldestAgentCandidates(t *testing.T, root string) []string {
	t.Helper()
	tags, err := run(root, "git", "tag", "--no-column", "--merged=HEAD", "--no-contains=HEAD", "--sort=-version:refname")
	kubetest.Must(t, err)

	releases := minorReleaseTag.FindAllString(tags, -1)
	if len(releases) < version.MaxAgentLag {
		return candidates(t)
	}
	return []string{releases[version.MaxAgentLag-1]}
}

func TestAgentIsChosenTwoMinorReleasesBack(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "git", "init", "-q")
	for _, step := range []struct {
		tag  string
		want []string
	}{
		{"v0.8.0", candidates(t)},
		{"v0.8.1", candidates(t)},
		{"v0.9.0", candidates(t)},
		{"v0.10.0-rc.0", []string{"v0.8.0"}},
		{"v0.10.0", []string{"v0.8.0"}},
		{"unreleased", []string{"v0.9.0"}},
	} {
		mustRun(t, dir, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "-m", step.tag)
		mustRun(t, dir, "git", "tag", step.tag)
		if got := oldestAgentCandidates(t, dir); !slices.Equal(got, step.want) {
			t.Errorf("at %s: got %q, want %q", step.tag, got, step.want)
		}
	}
}
