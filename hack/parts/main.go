// Command parts reads test/parts.yaml, and prints what hack/test.sh must run for a tier. It finds the tests
// in the source, so that the script builds nothing that the selected tests do not need.
//
// Each line of the output has these fields, separated by semicolons: the part's name, its prerequisites,
// and either a function of the script, or a folder and the names of its tests.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"text/tabwriter"
)

func main() {
	tier := flag.String("tier", "long", "e2e or long")
	names := flag.String("parts", "", "names of the parts to run, separated by spaces (default: all)")
	pattern := flag.String("run", "", "regular expression for the names of the tests to run")
	since := flag.String("since", "", "run only the parts that cover the changes since this commit")
	list := flag.String("list", "", "describe the selected parts instead: text or json")
	flag.Parse()

	if err := run(*tier, strings.Fields(*names), *pattern, *since, *list); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(tier string, names []string, pattern, since, list string) error {
	parts, err := load(os.DirFS("."), tier)
	if err != nil {
		return err
	}
	parts, err = selectByName(parts, names)
	if err != nil {
		return err
	}
	if since != "" {
		changed, err := changedFiles(since)
		if err != nil {
			return err
		}
		parts = selectAffected(parts, changed)
		fmt.Fprintf(os.Stderr, "The changes since %s affect %d parts: %s\n", since, len(parts), strings.Join(namesOf(parts), " "))
	}

	switch list {
	case "json":
		return json.NewEncoder(os.Stdout).Encode(namesOf(parts))
	case "text":
		table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
		for _, p := range parts {
			fmt.Fprintf(table, "%s\t%s\n", p.Name, p.About)
		}
		return table.Flush()
	}

	steps, err := plan(parts, pattern, len(names) > 0)
	if err != nil {
		return err
	}
	if len(steps) == 0 && len(parts) > 0 {
		return fmt.Errorf("no %s test matches RUN=%s", tier, pattern)
	}
	for _, s := range steps {
		fmt.Printf("%s;%s;%s;%s;%s\n", s.part.Name, strings.Join(s.part.Needs, " "), s.part.Function, s.dir, strings.Join(s.tests, "|"))
	}
	return nil
}

// changedFiles returns the files in which the working tree differs from a commit. A renamed file has both names.
func changedFiles(commit string) ([]string, error) {
	var files []string
	for _, args := range [][]string{
		{"diff", "--name-only", "--no-renames", "--end-of-options", commit, "--"},
		{"ls-files", "--others", "--exclude-standard"},
	} {
		git := exec.Command("git", args...)
		git.Stderr = os.Stderr
		out, err := git.Output()
		if err != nil {
			return nil, fmt.Errorf("listing the changes since %s: %w", commit, err)
		}
		for line := range strings.Lines(string(out)) {
			files = append(files, strings.TrimSpace(line))
		}
	}
	return files, nil
}
