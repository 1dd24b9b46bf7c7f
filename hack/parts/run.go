package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// runner runs parts, and records the results of long ones.
type runner struct {
	options
	repo        checkout
	out         io.Writer
	environment []string
	// prepare builds or installs the prerequisites of a part, and execute runs its steps.
	prepare func(p *part, out io.Writer) error
	execute func(p *part, steps []step, out io.Writer) error

	started time.Time
	steps   map[*part][]step

	// mu guards out, the results file and the fields below.
	mu sync.Mutex
	// summary has a line for each part that ran, and failures the names of those that failed.
	summary, failures []string
}

// run runs all parts, or those that most need it and fit in the budget.
func (r *runner) run(parts []*part) error {
	r.started = time.Now()
	queue, err := r.queue(parts)
	if err != nil {
		return err
	}

	var errs []error
	for group := nextGroup(queue, r.remaining()); len(group) > 0; group = nextGroup(queue, r.remaining()) {
		done, err := r.runGroup(group)
		errs = append(errs, err)
		queue = slices.DeleteFunc(queue, func(s standing) bool { return slices.Contains(done, s) })
	}

	r.summarizeOmitted(queue)
	if len(r.summary) == 0 && r.budget > 0 {
		r.summarize("Nothing to run: none of the %d selected parts has failed, never ran or is affected by a change", len(parts))
	}
	fmt.Fprintf(r.out, "\n%s", strings.Join(r.summary, ""))
	if len(r.failures) > 0 {
		errs = append(errs, fmt.Errorf("these parts failed: %s", strings.Join(r.failures, " ")))
	}
	return errors.Join(errs...)
}

// queue returns the parts that have something to run, the most urgent first. It sets r.steps.
func (r *runner) queue(parts []*part) ([]standing, error) {
	if r.budget > 0 && (r.tier != longTier || r.pattern != "") {
		return nil, errors.New("BUDGET applies only to whole parts of make test-long")
	}
	steps, err := plan(parts, r.pattern, r.names != "")
	if err != nil {
		return nil, err
	}
	if len(steps) == 0 && len(parts) > 0 {
		return nil, fmt.Errorf("no %s test matches RUN=%s", r.tier, r.pattern)
	}
	r.steps = map[*part][]step{}
	for _, s := range steps {
		r.steps[s.part] = append(r.steps[s.part], s)
	}

	var queue []standing
	if r.tier == longTier {
		queue, err = standings(r.repo, parts)
	} else {
		for _, p := range parts {
			queue = append(queue, standing{part: p})
		}
	}
	isIdle := func(s standing) bool { return len(r.steps[s.part]) == 0 || (r.budget > 0 && s.need == isCurrent) }
	return slices.DeleteFunc(queue, isIdle), err
}

func (r *runner) remaining() time.Duration {
	if r.budget == 0 {
		return math.MaxInt64
	}
	return r.budget - time.Since(r.started).Truncate(time.Minute)
}

// summarizeOmitted names the parts that did not fit in the budget.
func (r *runner) summarizeOmitted(omitted []standing) {
	var tooLong, postponed []string
	for _, s := range omitted {
		if s.expectedDuration() > r.budget {
			tooLong = append(tooLong, fmt.Sprintf("%s (%s)", s.Name, s.expectedDuration()))
		} else {
			postponed = append(postponed, s.Name)
		}
	}

	if len(postponed) > 0 {
		r.summarize("Left for another run: %s", strings.Join(postponed, " "))
	}
	if len(tooLong) > 0 {
		r.summarize("Too long for a budget of %s, so run them with PART: %s", r.budget, strings.Join(tooLong, ", "))
	}
}

func (r *runner) summarize(format string, args ...any) {
	r.summary = append(r.summary, fmt.Sprintf(format+"\n", args...))
}

// runGroup runs parts in lanes, and returns those that it ran or could not prepare. It never interrupts a part,
// but after the first one it starts none that no longer fits, or whose prerequisites are outdated.
//
// It returns an error only if it cannot record a result.
func (r *runner) runGroup(group []standing) (done []standing, _ error) {
	// A build would overload the machine for a running part, and could replace a file that it reads.
	var prepared []standing
	built := r.checkTree()
	for _, s := range group {
		if len(prepared) > 0 && groupDuration(append(slices.Clone(prepared), s)) > r.remaining() {
			continue
		}
		if err := r.prepare(s.part, r.out); err != nil {
			// A failed download says nothing about the tests, so the record does not change.
			r.summarize("Part %s did not run, because a prerequisite could not be built or installed", s.Name)
			r.failures = append(r.failures, s.Name)
			done = append(done, s)
			continue
		}
		prepared = append(prepared, s)
	}

	var running errgroup.Group
	busy := make(chan struct{}, lanes)
	for i, s := range prepared {
		busy <- struct{}{}
		if i > 0 && (s.expectedDuration() > r.remaining() || !r.checkTree().equals(built)) {
			<-busy
			continue
		}
		done = append(done, s)
		running.Go(func() error {
			defer func() { <-busy }()
			return r.runPart(s.part, built, len(prepared) == 1)
		})
	}
	return done, running.Wait()
}

// runPart prints the output of a part as it appears if the part runs alone, and otherwise at its end.
func (r *runner) runPart(p *part, before tree, isAlone bool) error {
	r.mu.Lock()
	fmt.Fprintf(r.out, "Part %s, after %.0f s\n", p.Name, time.Since(r.started).Seconds())
	if before.obstacle != nil && r.tier == longTier {
		fmt.Fprintf(r.out, "Its result will not be recorded, because %v\n", before.obstacle)
	}
	r.mu.Unlock()

	var output bytes.Buffer
	var out io.Writer = &output
	if isAlone {
		out = io.MultiWriter(r.out, &output)
	}
	began := time.Now()
	err := r.execute(p, r.steps[p], out)
	outcome := result{Result: passed, Date: time.Now().UTC().Truncate(time.Second), Seconds: int(time.Since(began).Seconds())}

	r.mu.Lock()
	defer r.mu.Unlock()
	if !isAlone {
		fmt.Fprintf(r.out, "Output of part %s:\n%s", p.Name, &output)
	}
	if err != nil {
		outcome.Result = failed
		r.failures = append(r.failures, p.Name)
	}
	return r.record(p, outcome, before, output.Bytes())
}

// record adds an outcome to the summary, and saves it if it counts. before is the tree from which the part was built.
func (r *runner) record(p *part, outcome result, before tree, output []byte) error {
	after := r.checkTree()
	obstacle := cmp.Or(before.obstacle, after.obstacle)
	if obstacle == nil && after.commit != before.commit {
		obstacle = errors.New("the commit changed during the run")
	}
	if skip := skippedTest.FindSubmatch(output); obstacle == nil && outcome.Result == passed && skip != nil {
		obstacle = fmt.Errorf("it skipped %s", skip[1])
	}

	switch {
	case r.tier != longTier:
		r.summarize("Part %s %s in %s", p.Name, outcome.Result, outcome.duration())
	case obstacle != nil:
		r.summarize("Part %s %s in %s; not recorded, because %v", p.Name, outcome.Result, outcome.duration(), obstacle)
	default:
		r.summarize("Part %s %s in %s; recorded in %s", p.Name, outcome.Result, outcome.duration(), resultsFile)
		outcome.Commit = before.commit
		return saveResult(r.repo, p.Name, outcome)
	}
	return nil
}

var (
	// skippedTest matches the reports of "go test -v" and of gotestsum.
	skippedTest = regexp.MustCompile(`(?m)^ *(?:---|===) SKIP: ([^(\n]*[^ (\n])`)
	// narrowingVariable matches the environment variables that change what the tests do.
	narrowingVariable = regexp.MustCompile(`^(?:(FAIRLEAD_\w+)=.|(GOFLAGS)=.*-(?:run|skip|short|list|exec|overlay|count[= ]0)\b)`)
)

// tree has the commit for which a result would count, or why it would count for none.
type tree struct {
	commit   string
	obstacle error
}

func (t tree) equals(other tree) bool {
	return t.commit == other.commit && (t.obstacle == nil) == (other.obstacle == nil)
}

func (r *runner) checkTree() tree {
	if r.tier != longTier {
		return tree{obstacle: errors.New("it is not a long part")}
	}
	if r.pattern != "" {
		return tree{obstacle: errors.New("RUN selects some of its tests")}
	}
	for _, variable := range r.environment {
		if match := narrowingVariable.FindStringSubmatch(variable); match != nil {
			return tree{obstacle: fmt.Errorf("%s%s changes its tests", match[1], match[2])}
		}
	}
	commit, err := r.repo.cleanCommit()
	return tree{commit: commit, obstacle: err}
}

func buildPrerequisites(p *part, out io.Writer) error {
	return runScript(out, append([]string{"prepare"}, p.Needs...)...)
}

// executeSteps runs every step, even after a failure.
func (r *runner) executeSteps(p *part, steps []step, out io.Writer) error {
	subtests := ""
	if _, below, found := strings.Cut(r.pattern, "/"); found {
		subtests = "/" + below
	}

	var errs []error
	for _, s := range steps {
		if s.dir == "" {
			errs = append(errs, runScript(out, p.Function))
			continue
		}
		selection := "^(" + strings.Join(s.tests, "|") + ")$" + subtests
		errs = append(errs, runScript(out, "gotest", s.dir, "-v", "-tags", r.tier, "-parallel", "4", "-run", selection, "."))
	}
	return errors.Join(errs...)
}

func runScript(out io.Writer, args ...string) error {
	cmd := exec.Command("hack/test.sh", args...)
	cmd.Stdout, cmd.Stderr = out, out
	return cmd.Run()
}
