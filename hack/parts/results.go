package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"sigs.k8s.io/yaml"
)

const (
	resultsFile   = "test/results.yaml"
	resultsHeader = "# The last result of each long part. \"make test-long\" writes this file. Do not edit it.\n"

	passed = "passed"
	failed = "failed"
)

// result describes the last complete run of a part.
type result struct {
	Commit string `json:"commit"`
	// Result is passed or failed.
	Result string    `json:"result"`
	Date   time.Time `json:"date"`
	// Seconds does not include the part's prerequisites.
	Seconds int `json:"seconds"`
	// LastFailure outlasts later passes, so that a flaky part shows.
	LastFailure time.Time `json:"lastFailure,omitzero"`
}

func (r result) duration() time.Duration { return time.Duration(r.Seconds) * time.Second }

// results is the content of resultsFile, by the name of the part.
type results map[string]result

// readResults reads each line by itself, because Git merges two versions of the file by keeping the lines of both.
func readResults(repo checkout) (results, error) {
	text, err := os.ReadFile(filepath.Join(repo.dir, resultsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	all := results{}
	for line := range bytes.Lines(text) {
		var one results
		if err := yaml.UnmarshalStrict(line, &one); err != nil {
			return nil, fmt.Errorf("parsing %s: %w; restore it from Git", resultsFile, err)
		}
		for name, r := range one {
			all.add(name, r)
		}
	}
	return all, nil
}

// add keeps the later of r and the part's known result, and the later of their failures.
func (all results) add(name string, r result) {
	known := all[name]
	lastFailure := slices.MaxFunc([]time.Time{known.LastFailure, r.LastFailure}, time.Time.Compare)
	if r.Date.Before(known.Date) { //wallclock: the dates are from other processes
		r = known
	}
	r.LastFailure = lastFailure
	all[name] = r
}

// saveResult replaces the result of one part.
func saveResult(repo checkout, name string, next result) error {
	all, err := readResults(repo)
	if err != nil {
		return err
	}
	next.LastFailure = all[name].LastFailure
	if next.Result == failed {
		next.LastFailure = next.Date
	}
	all[name] = next

	text := []byte(resultsHeader)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		line, err := json.Marshal(all[name])
		if err != nil {
			return err
		}
		text = fmt.Appendf(text, "%s: %s\n", name, line)
	}
	return os.WriteFile(filepath.Join(repo.dir, resultsFile), text, 0o644)
}

// need says why a part should run. Lower values are more urgent.
type need int

const (
	hasFailed need = iota
	neverRan
	isAffected
	isCurrent
)

// standing is a part with its last result.
type standing struct {
	*part
	// last is the zero value if the part never ran.
	last result
	need need
}

// standings returns the parts in the order in which they need to run.
func standings(repo checkout, parts []*part) ([]standing, error) {
	all, err := readResults(repo)
	if err != nil {
		return nil, err
	}

	var out []standing
	for _, p := range parts {
		s := standing{part: p, last: all[p.Name]}
		s.need = needOf(repo, p, s.last)
		out = append(out, s)
	}
	slices.SortStableFunc(out, func(a, b standing) int {
		if a.need != b.need {
			return int(a.need - b.need)
		}
		return a.last.Date.Compare(b.last.Date)
	})
	return out, nil
}

func needOf(repo checkout, p *part, last result) need {
	switch {
	case last.Result == "":
		return neverRan
	case last.Result != passed:
		return hasFailed
	case !repo.isAncestor(last.Commit, "HEAD"):
		return isAffected // For example, the commit was rebased.
	}
	if changed, err := repo.changedFiles(last.Commit); err != nil || slices.ContainsFunc(changed, p.covers) {
		return isAffected
	}
	return isCurrent
}

// expectedDuration does not trust the duration of a failed run, which may have ended early.
func (s standing) expectedDuration() time.Duration {
	if s.last.Result == passed {
		return s.last.duration()
	}
	return max(s.last.duration(), s.estimate())
}

// list describes the parts and their results.
func list(out io.Writer, repo checkout, parts []*part, format string) error {
	if format == "json" {
		return json.NewEncoder(out).Encode(namesOf(parts))
	}
	if format != "text" {
		return fmt.Errorf("unknown FORMAT %q; use text or json", format)
	}
	all, err := standings(repo, parts)
	if err != nil {
		return err
	}

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PART\tRESULT\tAGE\tDURATION\tLAST FAILURE\tABOUT")
	for _, s := range all {
		if s.need == neverRan {
			fmt.Fprintf(table, "%s\tnever ran\t-\t-\t-\t%s\n", s.Name, s.About)
			continue
		}

		outcome, lastFailure := s.last.Result, "-"
		if s.need == isAffected {
			outcome += ", changed since"
		}
		if !s.last.LastFailure.IsZero() {
			lastFailure = s.last.LastFailure.Format(time.DateOnly)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", s.Name, outcome, age(repo, s.last), s.last.duration(), lastFailure, s.About)
	}
	return table.Flush()
}

// age returns text like "3d, 12 commits".
func age(repo checkout, r result) string {
	days := int(time.Since(r.Date).Hours() / 24) //wallclock: the date is from another process
	commits, err := repo.git("rev-list", "--count", "--end-of-options", r.Commit+"..HEAD")
	if err != nil || !repo.isAncestor(r.Commit, "HEAD") {
		return fmt.Sprintf("%dd, not in this history", days)
	}
	return fmt.Sprintf("%dd, %s commits", days, commits)
}

// checkResults returns an error unless the last run of every part has passed, at a commit between since and HEAD.
func checkResults(out io.Writer, repo checkout, parts []*part, since string) error {
	if since == "" {
		return errors.New("name the oldest commit whose results count, as in: make check-results SINCE=main~3")
	}
	if isShallow, _ := repo.git("rev-parse", "--is-shallow-repository"); isShallow == "true" {
		return errors.New("the check needs the whole history; run git fetch --unshallow")
	}
	oldest, err := repo.resolve(since)
	if err != nil {
		return err
	}
	all, err := readResults(repo)
	if err != nil {
		return err
	}

	lacking := 0
	for _, p := range parts {
		if problem := resultProblem(repo, all[p.Name], oldest); problem != "" {
			fmt.Fprintf(out, "Part %s %s\n", p.Name, problem)
			lacking++
		}
	}
	if lacking > 0 {
		return fmt.Errorf("%d of %d long parts have not passed since %s; run them with make test-long", lacking, len(parts), since)
	}
	fmt.Fprintf(out, "All %d long parts have passed since %s\n", len(parts), since)
	return nil
}

func resultProblem(repo checkout, r result, oldest string) string {
	switch {
	case r.Result == "":
		return "never ran"
	case r.Result != passed:
		return fmt.Sprintf("failed at commit %.12s", r.Commit)
	case !repo.isAncestor(r.Commit, "HEAD"):
		return fmt.Sprintf("passed at commit %.12s, which is not in this history", r.Commit)
	case !repo.isAncestor(oldest, r.Commit):
		return fmt.Sprintf("passed at commit %.12s, which does not contain %.12s", r.Commit, oldest)
	}
	return ""
}
