package drain

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/clitest"
)

// The "args" section is "node NAME" or "target GROUP [NAME]" in namespace prod-eu. If there is a
// "progress" section, the test applies it after planning and prints the drain's progress instead of
// the plan.
func TestDrain(t *testing.T) {
	clitest.RunScenarios(t, func(t *testing.T, s *clitest.Scenario) {
		o := s.Objects(t)
		query := strings.Fields(s.Sections["args"])
		targets := Targets{Namespace: "prod-eu", Node: query[1]}
		if query[0] == "target" {
			targets = Targets{Namespace: "prod-eu", Group: query[1], Target: strings.Join(query[2:], " ")}
		}
		var b bytes.Buffer
		d, err := Plan(o, targets)
		if err != nil {
			fmt.Fprintln(&b, err)
		} else {
			if _, ok := s.Sections["progress"]; ok {
				d.UpdateProgress(s.Objects(t, "progress"))
			} else {
				d.RejectIfUnsafe()
			}
			if err := d.WriteText(&b); err != nil {
				t.Fatal(err)
			}
		}
		s.Check(t, b.String())
	})
}
