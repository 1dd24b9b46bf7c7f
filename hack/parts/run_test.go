package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// project is a Git repository with the long parts a to e. Each covers the folder of its name.
type project struct {
	*testing.T
	repo  checkout
	parts []*part
	// behavior replaces the tests of a part. By default, they pass after ten minutes of a fake clock.
	behavior map[string]func(io.Writer) error
	output   bytes.Buffer
	running  atomic.Int32

	mu  sync.Mutex
	ran []string
}

func withProject(t *testing.T, test func(*project)) {
	synctest.Test(t, func(t *testing.T) {
		p := &project{T: t, repo: checkout{dir: t.TempDir()}, behavior: map[string]func(io.Writer) error{}}
		for _, name := range strings.Fields("a b c d e") {
			p.parts = append(p.parts, &part{Name: name, Function: name, Covers: []string{name}})
		}
		p.git("init", "-q")
		p.commit(tableFile)
		test(p)
	})
}

func (p *project) git(args ...string) string {
	p.Helper()
	out, err := p.repo.git(append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	if err != nil {
		p.Fatal(err)
	}
	return out
}

func (p *project) edit(file string) {
	p.Helper()
	path := filepath.Join(p.repo.dir, file)
	old, _ := os.ReadFile(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, append(old, '\n'), 0o644)); err != nil {
		p.Fatal(err)
	}
}

// commit changes the files, and returns the new commit.
func (p *project) commit(files ...string) string {
	for _, file := range files {
		p.edit(file)
	}
	p.git("add", ".")
	p.git("commit", "-qm", "change")
	return p.git("rev-parse", "HEAD")
}

func (p *project) run(o options, environment ...string) error {
	o.tier = longTier
	p.ran = nil
	p.output.Reset()
	parts, err := selectByName(p.parts, strings.Fields(o.names))
	if err != nil {
		p.Fatal(err)
	}

	r := &runner{options: o, repo: p.repo, out: &p.output, environment: environment, prepare: p.prepare, execute: p.execute}
	return r.run(parts)
}

func (p *project) prepare(part *part, _ io.Writer) error {
	if p.running.Load() > 0 {
		p.Errorf("the prerequisites of part %s were built while another part ran", part.Name)
	}
	if slices.Contains(part.Needs, "slow") {
		time.Sleep(10 * time.Minute)
	}
	if slices.Contains(part.Needs, "missing") {
		return errors.New("exit status 2")
	}
	return nil
}

func (p *project) execute(part *part, _ []step, out io.Writer) error {
	p.mu.Lock()
	p.ran = append(p.ran, part.Name)
	p.mu.Unlock()
	p.running.Add(1)
	defer p.running.Add(-1)

	time.Sleep(5 * time.Minute)
	if !part.SharesMachine && p.running.Load() > 1 {
		p.Errorf("part %s did not run alone", part.Name)
	}
	time.Sleep(5 * time.Minute)
	if behavior := p.behavior[part.Name]; behavior != nil {
		return behavior(out)
	}
	return nil
}

// share lets the named parts share the machine.
func (p *project) share(names string) {
	for _, part := range p.parts {
		part.SharesMachine = slices.Contains(strings.Fields(names), part.Name)
	}
}

func (p *project) mustRun(o options) {
	p.Helper()
	if err := p.run(o); err != nil {
		p.Fatal(err)
	}
}

func (p *project) results() results {
	p.Helper()
	all, err := readResults(p.repo)
	if err != nil {
		p.Fatal(err)
	}
	return all
}

func fail(io.Writer) error { return errors.New("exit status 1") }

func TestRecordKeepsLastFailure(t *testing.T) {
	withProject(t, func(p *project) {
		p.behavior["a"] = fail
		if err := p.run(options{names: "a b"}); err == nil || !slices.Equal(p.ran, []string{"a", "b"}) {
			p.Errorf("ran %q with the error %v, want both parts and an error", p.ran, err)
		}
		failure := p.results()["a"]

		delete(p.behavior, "a")
		p.mustRun(options{names: "a"})
		got := p.results()["a"]
		if failure.Result != failed || got.Result != passed || got.Commit != p.git("rev-parse", "HEAD") ||
			got.duration() != 10*time.Minute || !got.LastFailure.Equal(failure.Date) {
			p.Errorf("got %+v and then %+v, want a failure and then a pass that remembers it", failure, got)
		}
	})
}

func TestIncompleteRunIsNotRecorded(t *testing.T) {
	for name, c := range map[string]struct {
		options        options
		variable       string
		before, during func(*project)
		output, want   string
	}{
		"some tests":      {options: options{pattern: "One"}, want: "RUN selects"},
		"variable":        {variable: "FAIRLEAD_SIM_SEED=1", want: "FAIRLEAD_SIM_SEED changes"},
		"flag":            {variable: "GOFLAGS=-buildvcs=false -skip=TestOne", want: "GOFLAGS changes"},
		"skipped subtest": {output: "    --- SKIP: TestOne/two (0.00s)\n", want: "it skipped TestOne/two"},
		"skip in summary": {output: "=== SKIP: a TestOne (0.00s)\n", want: "it skipped a TestOne"},
		"edited file":     {before: func(p *project) { p.edit(tableFile) }, want: tableFile + " has uncommitted changes"},
		"new file":        {before: func(p *project) { p.edit("new.go") }, want: "new.go has uncommitted changes"},
		"edit in the run": {during: func(p *project) { p.edit("new.go") }, want: "new.go has uncommitted changes"},
		"new commit":      {during: func(p *project) { p.commit("new.go") }, want: "the commit changed"},
	} {
		withProject(t, func(p *project) {
			if c.before != nil {
				c.before(p)
			}
			p.behavior["a"] = func(out io.Writer) error {
				if c.during != nil {
					c.during(p)
				}
				_, err := io.WriteString(out, c.output)
				return err
			}

			c.options.names = "a"
			err := p.run(c.options, c.variable)
			if err != nil || len(p.results()) > 0 || !strings.Contains(p.output.String(), "not recorded, because "+c.want) {
				p.Errorf("%s: got the error %v, the results %v and this output:\n%s", name, err, p.results(), &p.output)
			}
		})
	}
}

func TestBudgetRunsWhatMostNeedsIt(t *testing.T) {
	withProject(t, func(p *project) {
		p.mustRun(options{names: "b"})
		p.mustRun(options{names: "a c"})
		p.behavior["e"] = fail
		_ = p.run(options{names: "e"})
		delete(p.behavior, "e")
		p.commit("a/code.go", "b/code.go")

		for _, c := range []struct{ ran, note string }{
			{"e d b", "Left for another run: a\n"},
			{"a", ""},
			{"", "Nothing to run"},
		} {
			p.mustRun(options{budget: 35 * time.Minute})
			if got := strings.Join(p.ran, " "); got != c.ran || !strings.Contains(p.output.String(), c.note) {
				p.Errorf("ran %q, want %q and the note %q:\n%s", got, c.ran, c.note, &p.output)
			}
		}
	})
}

func TestBudgetNamesPartsThatAreTooLong(t *testing.T) {
	withProject(t, func(p *project) {
		p.parts[0].EstimatedMinutes = 60
		p.behavior["b"] = func(io.Writer) error {
			time.Sleep(30 * time.Minute)
			return nil
		}

		p.mustRun(options{budget: 45 * time.Minute})
		if !slices.Equal(p.ran, []string{"b"}) || !strings.Contains(p.output.String(), "so run them with PART: a (1h0m0s)") {
			p.Errorf("ran %q, want only b, which overruns its estimate:\n%s", p.ran, &p.output)
		}
	})
}

func TestPartsThatShareMachineRunInTwoLanes(t *testing.T) {
	withProject(t, func(p *project) {
		p.share("a c d e")
		p.behavior["c"] = func(out io.Writer) error {
			fmt.Fprintln(out, "--- FAIL: TestOne")
			return fail(out)
		}

		began := time.Now()
		err := p.run(options{})
		if took := time.Since(began); err == nil || took != 30*time.Minute {
			p.Errorf("took %s with the error %v, want 20m for four parts and 10m for b, and an error", took, err)
		}
		got := p.results()
		if len(got) != 5 || got["c"].Result != failed || got["a"].Result != passed || got["e"].duration() != 10*time.Minute {
			p.Errorf("got the results %+v, want five, of which only c failed", got)
		}
		if !strings.Contains(p.output.String(), "Output of part c:\n--- FAIL: TestOne\n") {
			p.Errorf("the output of part c is missing:\n%s", &p.output)
		}
	})
}

func TestSharingPartsTakeNoTimeFromMoreUrgentOnes(t *testing.T) {
	withProject(t, func(p *project) {
		p.share("a c d e")

		p.mustRun(options{budget: 20 * time.Minute})
		slices.Sort(p.ran)
		if !slices.Equal(p.ran, []string{"a", "b", "c"}) || !strings.Contains(p.output.String(), "Left for another run: d e\n") {
			p.Errorf("ran %q, want a with c in the free lane, and then b:\n%s", p.ran, &p.output)
		}
	})
}

func TestBudgetIncludesPrerequisitesOfGroup(t *testing.T) {
	withProject(t, func(p *project) {
		p.share("a b c d e")
		for _, part := range p.parts {
			part.Needs = []string{"slow"}
		}

		began := time.Now()
		p.mustRun(options{budget: 30 * time.Minute})
		if took := time.Since(began); took != 30*time.Minute || len(p.ran) != 2 {
			p.Errorf("ran %q in %s, want two parts in 30m", p.ran, took)
		}
	})
}

func TestGroupIsPreparedAgainAfterCommit(t *testing.T) {
	withProject(t, func(p *project) {
		p.share("a b c d e")
		go func() {
			time.Sleep(time.Minute)
			p.commit("code.go")
		}()

		p.mustRun(options{})
		if got := p.results(); len(got) != 3 || got["e"].Commit != p.git("rev-parse", "HEAD") {
			p.Errorf("got the results %+v, want those of the three parts that started after the commit", got)
		}
	})
}

func TestFailedPrerequisiteIsNotRecorded(t *testing.T) {
	withProject(t, func(p *project) {
		p.share("a b")
		p.parts[0].Needs = []string{"missing"}

		err := p.run(options{names: "a b"})
		if got := p.results(); err == nil || len(got) != 1 || got["b"].Result != passed {
			p.Errorf("got the error %v and the results %+v, want an error and only the pass of b", err, got)
		}
	})
}

func TestCheckNeedsPassOfEveryPartSinceCommit(t *testing.T) {
	withProject(t, func(p *project) {
		p.mustRun(options{names: "a"})
		candidate := p.commit("code.go")
		p.behavior["b"] = fail
		_ = p.run(options{names: "b e"})
		p.commit("discarded.go")
		p.mustRun(options{names: "c"})
		p.git("reset", "-q", candidate)
		p.commit("fix.go")

		var report bytes.Buffer
		err := checkResults(&report, p.repo, p.parts, candidate)
		for _, want := range []string{"which does not contain", "b failed", "not in this history", "d never ran", "4 of 5"} {
			if got := fmt.Sprint(&report, err); !strings.Contains(got, want) {
				p.Errorf("got %q, want the text %q", got, want)
			}
		}

		delete(p.behavior, "b")
		p.mustRun(options{names: "a b c d"})
		if err := checkResults(io.Discard, p.repo, p.parts, candidate); err != nil {
			p.Error(err)
		}
		for _, since := range []string{"", "unknown", p.commit("later.go")} {
			if checkResults(io.Discard, p.repo, p.parts, since) == nil {
				p.Errorf("SINCE=%s: the check passed", since)
			}
		}
	})
}

func TestListShowsResultAndAge(t *testing.T) {
	withProject(t, func(p *project) {
		p.mustRun(options{names: "a"})
		p.commit("a/code.go")
		time.Sleep(49 * time.Hour)

		var out bytes.Buffer
		err := list(&out, p.repo, p.parts[:2], "text")
		const want = "b never ran - - - a passed, changed since 2d, 1 commits 10m0s -"
		if got := strings.Join(strings.Fields(out.String()), " "); err != nil || !strings.HasSuffix(got, want) {
			p.Errorf("got %q and the error %v, want it to end with %q", got, err, want)
		}
	})
}

func TestMergedRecordHasLatestResults(t *testing.T) {
	withProject(t, func(p *project) {
		attributes, err := os.ReadFile("../../.gitattributes")
		if err := errors.Join(err, os.WriteFile(filepath.Join(p.repo.dir, ".gitattributes"), attributes, 0o644)); err != nil {
			p.Fatal(err)
		}
		p.commit()
		p.mustRun(options{names: "a"})
		base := p.commit()

		p.behavior["a"] = fail
		_ = p.run(options{names: "a b"})
		other := p.commit()
		p.git("reset", "-q", "--hard", base)
		delete(p.behavior, "a")
		p.mustRun(options{names: "a c"})
		p.commit()

		p.git("merge", "-q", "--no-edit", other)
		if got := p.results(); len(got) != 3 || got["a"].Result != passed || got["a"].LastFailure.IsZero() {
			p.Errorf("got %+v, want three parts, and for a its pass and its failure", got)
		}
	})
}
