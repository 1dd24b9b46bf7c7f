package command

import (
	"github.com/spf13/cobra"
)

// ExitError sets the exit code of the process. Nothing is printed if Err is nil.
type ExitError struct {
	Code int
	Err  error
}

func (e ExitError) Error() string {
	if e.Err == nil {
		return ""
	}
	return e.Err.Error()
}

func (e ExitError) Unwrap() error { return e.Err }

// withUsageExitCode makes flag and argument errors exit with code 2, so that code 1 always means an
// unhealthy result.
func withUsageExitCode(c *cobra.Command) *cobra.Command {
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return ExitError{2, err} })
	if args := c.Args; args != nil {
		c.Args = func(cmd *cobra.Command, a []string) error {
			if err := args(cmd, a); err != nil {
				return ExitError{2, err}
			}
			return nil
		}
	}
	return c
}

const exitCodes = `
Exit codes:
  0  healthy, possibly with warnings
  1  something is broken, has lost redundancy or is not ready yet
  2  usage, connection or permission error`
