package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// runner runs parts one after the other, and records the results of long ones.
type runner struct {
	options
	repo        checkout
	out         io.Writer
	environment []string
	// execute runs the prerequisites of a part and its steps. It returns how long the steps took.
	execute func(p *part, steps []step, out io.Writer) (time.Duration, error)

	started time.Time
	// summary has a line for each part that ran, and failures the names of those that failed.
	summary, failures []string
}

// run runs all parts, or those that most need it and fit in the budget.
func (r *runner) run(parts []*part) error {
	r.started = time.Now()
	steps, err := plan(parts, r.pattern, r.names != "")
	if err != nil {
		return err
	}
	if len(steps) == 0 && len(parts) > 0 {
		return fmt.Errorf("no %s test matches RUN=%s", r.tier, r.pattern)
	}
	stepsOf := map[*part][]step{}
	for _, s := range steps {
		stepsOf[s.part] = append(stepsOf[s.part], s)
	}

	if r.budget > 0 {
		err = r.runWithinBudget(parts, stepsOf)
	} else {
		for _, p := range parts {
			err = errors.Join(err, r.runPart(p, stepsOf[p]))
		}
	}

	fmt.Fprintf(r.out, "\n%s", strings.Join(r.summary, ""))
	if len(r.failures) > 0 {
		return errors.Join(err, fmt.Errorf("these parts failed: %s", strings.Join(r.failures, " ")))
	}
	return err
}

// runWithinBudget checks the remaining time before each part, because prerequisites can take long to build. It
// never interrupts a part.
func (r *runner) runWithinBudget(parts []*part, stepsOf map[*part][]step) error {
	if r.tier != longTier || r.pattern != "" {
		return errors.New("BUDGET applies only to whole parts of make test-long")
	}
	all, err := standings(r.repo, parts)
	if err != nil {
		return err
	}

	var tooLong, postponed []string
	for _, s := range all {
		expected := s.expectedDuration()
		switch {
		case s.need == isCurrent:
		case expected > r.budget:
			tooLong = append(tooLong, fmt.Sprintf("%s (%s)", s.Name, expected))
		case expected > r.budget-time.Since(r.started).Truncate(time.Minute):
			postponed = append(postponed, s.Name)
		default:
			if err := r.runPart(s.part, stepsOf[s.part]); err != nil {
				return err
			}
		}
	}

	if len(postponed) > 0 {
		r.summarize("Left for another run: %s", strings.Join(postponed, " "))
	}
	if len(tooLong) > 0 {
		r.summarize("Too long for a budget of %s, so run them with PART: %s", r.budget, strings.Join(tooLong, ", "))
	}
	if len(r.summary) == 0 {
		r.summarize("Nothing to run: none of the %d selected parts has failed, never ran or is affected by a change", len(parts))
	}
	return nil
}

func (r *runner) summarize(format string, args ...any) {
	r.summary = append(r.summary, fmt.Sprintf(format+"\n", args...))
}

// runPart returns an error only if it cannot record the result.
func (r *runner) runPart(p *part, steps []step) error {
	if len(steps) == 0 {
		return nil
	}
	fmt.Fprintf(r.out, "Part %s, after %.0f s\n", p.Name, time.Since(r.started).Seconds())
	commit, obstacle := r.recordableCommit()
	if obstacle != nil && r.tier == longTier {
		fmt.Fprintf(r.out, "Its result will not be recorded, because %v\n", obstacle)
	}

	var output bytes.Buffer
	took, err := r.execute(p, steps, io.MultiWriter(r.out, &output))
	outcome := result{Commit: commit, Result: passed, Date: time.Now().UTC().Truncate(time.Second), Seconds: int(took.Seconds())}
	if err != nil {
		outcome.Result = failed
		r.failures = append(r.failures, p.Name)
	}

	after, changed := r.recordableCommit()
	obstacle = cmp.Or(obstacle, changed)
	if errors.Is(err, errPrerequisite) {
		obstacle = errPrerequisite // A failed download says nothing about the tests.
	}
	if obstacle == nil && after != commit {
		obstacle = errors.New("the commit changed during the run")
	}
	if skip := skippedTest.FindSubmatch(output.Bytes()); obstacle == nil && err == nil && skip != nil {
		obstacle = fmt.Errorf("it skipped %s", skip[1])
	}

	switch {
	case r.tier != longTier:
		r.summarize("Part %s %s in %s", p.Name, outcome.Result, outcome.duration())
	case obstacle != nil:
		r.summarize("Part %s %s in %s; not recorded, because %v", p.Name, outcome.Result, outcome.duration(), obstacle)
	default:
		r.summarize("Part %s %s in %s; recorded in %s", p.Name, outcome.Result, outcome.duration(), resultsFile)
		return saveResult(r.repo, p.Name, outcome)
	}
	return nil
}

var errPrerequisite = errors.New("a prerequisite could not be built or installed")

var (
	// skippedTest matches the reports of "go test -v" and of gotestsum.
	skippedTest = regexp.MustCompile(`(?m)^ *(?:---|===) SKIP: ([^(\n]*[^ (\n])`)
	// narrowingVariable matches the environment variables that change what the tests do.
	narrowingVariable = regexp.MustCompile(`^(?:(FAIRLEAD_\w+)=.|(GOFLAGS)=.*-(?:run|skip|short|list|exec|overlay|count[= ]0)\b)`)
)

// recordableCommit returns the commit for which a result would count, or why it would count for none.
func (r *runner) recordableCommit() (string, error) {
	if r.tier != longTier {
		return "", errors.New("it is not a long part")
	}
	if r.pattern != "" {
		return "", errors.New("RUN selects some of its tests")
	}
	for _, variable := range r.environment {
		if match := narrowingVariable.FindStringSubmatch(variable); match != nil {
			return "", fmt.Errorf("%s%s changes its tests", match[1], match[2])
		}
	}
	return r.repo.cleanCommit()
}

// executeSteps runs every step, even after a failure.
func (r *runner) executeSteps(p *part, steps []step, out io.Writer) (time.Duration, error) {
	script := func(args ...string) error {
		cmd := exec.Command("hack/test.sh", args...)
		cmd.Stdout, cmd.Stderr = out, out
		return cmd.Run()
	}
	if err := script(append([]string{"prepare"}, p.Needs...)...); err != nil {
		return 0, errPrerequisite
	}

	subtests := ""
	if _, below, found := strings.Cut(r.pattern, "/"); found {
		subtests = "/" + below
	}
	began := time.Now()
	var errs []error
	for _, s := range steps {
		if s.dir == "" {
			errs = append(errs, script(p.Function))
			continue
		}
		selection := "^(" + strings.Join(s.tests, "|") + ")$" + subtests
		errs = append(errs, script("gotest", s.dir, "-v", "-tags", r.tier, "-parallel", "4", "-run", selection, "."))
	}
	return time.Since(began), errors.Join(errs...)
}
