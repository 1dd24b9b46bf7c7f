// Command parts runs the parts of test/parts.yaml, and keeps the results of the long ones in test/results.yaml. It
// finds the tests in the source, so that it builds nothing that the selected tests do not need.
//
// Usage, in the repository's root:
//
//	parts run [-tier e2e|long] [-parts NAMES] [-run PATTERN] [-since COMMIT] [-budget DURATION]
//	parts list [-since COMMIT] [-format text|json]
//	parts check -since COMMIT
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"
)

const longTier = "long"

type options struct {
	tier, names, pattern, since, format string
	// budget is 0 for no limit.
	budget time.Duration
}

func main() {
	var o options
	flags := flag.NewFlagSet("parts run|list|check", flag.ExitOnError)
	flags.StringVar(&o.tier, "tier", longTier, "e2e or long")
	flags.StringVar(&o.names, "parts", "", "names of the parts, separated by spaces (default: all)")
	flags.StringVar(&o.pattern, "run", "", "regular expression for the names of the tests to run")
	flags.StringVar(&o.since, "since", "", "select the parts that the changes since this commit affect; for check, the oldest commit that counts")
	flags.StringVar(&o.format, "format", "text", "format of the list: text, or json for only the names")
	flags.Func("budget", "run the parts that most need it and fit in this time, such as 45m", o.setBudget)

	if len(os.Args) < 2 {
		flags.Usage()
		os.Exit(2)
	}
	_ = flags.Parse(os.Args[2:]) // It exits after an error.
	if err := execute(os.Args[1], o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// setBudget accepts "", which is what the Makefile passes without BUDGET.
func (o *options) setBudget(text string) (err error) {
	if text == "" {
		return nil
	}
	o.budget, err = time.ParseDuration(text)
	if err != nil || o.budget <= 0 {
		return errors.New("BUDGET must be a positive duration, such as 45m or 2h")
	}
	return nil
}

func execute(command string, o options) error {
	repo := checkout{dir: "."}
	parts, err := load(os.DirFS(repo.dir), o.tier)
	if err != nil {
		return err
	}
	if command == "check" {
		return checkResults(os.Stdout, repo, parts, o.since)
	}

	parts, err = selectByName(parts, strings.Fields(o.names))
	if err != nil {
		return err
	}
	if o.since != "" {
		changed, err := repo.changedFiles(o.since)
		if err != nil {
			return err
		}
		parts = selectAffected(parts, changed)
		fmt.Fprintf(os.Stderr, "The changes since %s affect %d parts: %s\n", o.since, len(parts), strings.Join(namesOf(parts), " "))
	}

	switch command {
	case "list":
		return list(os.Stdout, repo, parts, o.format)
	case "run":
		r := &runner{options: o, repo: repo, out: os.Stdout, environment: os.Environ(), prepare: buildPrerequisites}
		r.execute = r.executeSteps
		return r.run(parts)
	}
	return fmt.Errorf("unknown command %q; use run, list or check", command)
}
