package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// checkout is a Git working tree.
type checkout struct{ dir string }

// git returns the output of a command, without the last newline.
func (c checkout) git(args ...string) (string, error) {
	var messages bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Dir, cmd.Stderr = c.dir, &messages
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(messages.Bytes()))
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// resolve returns the full hash of a commit.
func (c checkout) resolve(commit string) (string, error) {
	hash, err := c.git("rev-parse", "--verify", "--end-of-options", commit+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("cannot find the commit %s: %w", commit, err)
	}
	return hash, nil
}

// isAncestor reports whether later contains the commit earlier. It returns false if either is unknown.
func (c checkout) isAncestor(earlier, later string) bool {
	_, err := c.git("merge-base", "--is-ancestor", "--end-of-options", earlier, later)
	return err == nil
}

// changedFiles returns the files in which the working tree differs from a commit, apart from resultsFile. A renamed
// file has both names.
func (c checkout) changedFiles(commit string) ([]string, error) {
	var files []string
	for _, args := range [][]string{
		{"diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--"},
		{"ls-files", "-z", "--others", "--exclude-standard"},
	} {
		out, err := c.git(args...)
		if err != nil {
			return nil, fmt.Errorf("listing the changes since %s: %w", commit, err)
		}
		files = append(files, strings.Split(out, "\x00")...)
	}
	return slices.DeleteFunc(files, func(file string) bool { return file == "" || file == resultsFile }), nil
}

// cleanCommit returns the commit that the working tree equals, or an error that names a difference.
func (c checkout) cleanCommit() (string, error) {
	head, err := c.resolve("HEAD")
	if err != nil {
		return "", err
	}
	changed, err := c.changedFiles(head)
	if err != nil {
		return "", err
	}
	if len(changed) > 0 {
		return "", fmt.Errorf("%s has uncommitted changes", changed[0])
	}
	return head, nil
}
