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

// asks makes a command that asks the hub end with 2 where it could not be asked, so that 1 always means: asked, and not well.
func asks(c *cobra.Command) *cobra.Command {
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
  0  all that was asked about is served
  1  something is not served (yet); what and why is printed
  2  it could not be asked: a wrong flag, no connection, no permission`
