package release_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// reviewedRepository commits the project's workflows to a new repository, as its branch main. Its Makefile stands
// in for hack/parts, and accepts only that commit as the candidate.
const reviewedRepository = `
	cp -R --parents .github config/proxy-envoy/envoy.yaml hack/release-check.sh "$0"
	cd "$0"
	echo 'check-results: ; test "$(SINCE)" = "$$(git rev-parse tested)"' >Makefile
	git init -q
	git config user.name test
	git config user.email test@example.com
	git add .
	git commit -qm reviewed
	git tag tested
	git update-ref refs/remotes/origin/main HEAD
	export ENVOY_IMAGE="$(grep -o 'envoyproxy/.*' config/proxy-envoy/envoy.yaml)@sha256:$(printf %064d 0)"
`

// run runs a script in the project's root, with an empty directory as $0.
func run(t *testing.T, script string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script, t.TempDir())
	cmd.Dir = filepath.Join("..", "..", "..")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestCheckAcceptsTheWorkflows(t *testing.T) {
	if out, err := run(t, reviewedRepository+"hack/release-check.sh"); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

// commitToMain is a format whose parameter is a file.
const commitToMain = "mkdir -p test; echo >%s; git add .; git commit -qm more; git update-ref refs/remotes/origin/main HEAD\n"

func TestCheckAcceptsResultsOfCandidate(t *testing.T) {
	for _, script := range []string{
		fmt.Sprintf(commitToMain, "test/results.yaml"),
		fmt.Sprintf(commitToMain, "fix.go") + "export SINCE=$(git rev-parse tested)\n",
	} {
		if out, err := run(t, reviewedRepository+script+"hack/release-check.sh"); err != nil {
			t.Errorf("%s%v:\n%s", script, err, out)
		}
	}
}

func TestCheckRefusesUnreviewedOrUnpinnedInput(t *testing.T) {
	for _, c := range []struct{ name, change, want string }{
		{
			name:   "commit outside main",
			change: "git commit -qm other --allow-empty",
			want:   "is not on the branch main",
		},
		{
			name:   "tag that imitates main",
			change: "git commit -qm other --allow-empty; git tag origin/main",
			want:   "is not on the branch main",
		},
		{
			name: "commit inside a merged branch",
			change: `git commit -qm other --allow-empty
				git update-ref refs/remotes/origin/main "$(git commit-tree -m merge -p HEAD~ -p HEAD 'HEAD^{tree}')"`,
			want: "is not on the branch main",
		},
		{
			name:   "unknown main",
			change: "git update-ref -d refs/remotes/origin/main",
			want:   "cannot find the branch origin/main",
		},
		{
			name:   "code that the long tests have not seen",
			change: fmt.Sprintf(commitToMain, "fix.go"),
			want:   "not every long part has passed",
		},
		{
			name:   "action with a tag",
			change: "echo '  - uses: example/action@v1' >>.github/actions/setup/action.yaml",
			want:   "the action example/action@v1 is not pinned",
		},
		{
			name:   "Envoy without a digest",
			change: "ENVOY_IMAGE=${ENVOY_IMAGE%@*}",
			want:   "Envoy's image is not pinned",
		},
		{
			name:   "digest of another Envoy",
			change: "ENVOY_IMAGE=envoyproxy/envoy:old@${ENVOY_IMAGE#*@}",
			want:   "Envoy's image is not pinned",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			out, err := run(t, reviewedRepository+c.change+"\nhack/release-check.sh")
			if err == nil || !strings.Contains(out, c.want) {
				t.Errorf("the check returned %v, want a failure with %q:\n%s", err, c.want, out)
			}
		})
	}
}

func TestToolWithAnotherChecksumIsRefused(t *testing.T) {
	const script = `echo changed >"$0/goreleaser"
		GITHUB_RELEASE=true RELEASE_TOOLS=$0 hack/thirdparty/release-tools.sh "$0/out"`
	const want = "goreleaser has the SHA-256"
	if out, err := run(t, script); err == nil || !strings.Contains(out, want) {
		t.Errorf("the installation returned %v, want a failure with %q:\n%s", err, want, out)
	}
}
