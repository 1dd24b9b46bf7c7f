// Command lint runs the checks that golangci-lint lacks: the repository's modules must agree on
// dependency versions, decisions must use the monotonic clock, and regular expressions must be measured
// before they are compiled. Run it in the repository root.
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := errors.Join(checkVersions(os.Stdout), checkClock(os.Stdout, "."), checkExpressions(os.Stdout, ".")); err != nil {
		fmt.Fprintln(os.Stderr, "lint:", err)
		os.Exit(1)
	}
}
