package status

import (
	"bytes"
	"fmt"
	"testing"

	"fairlead.dev/fairlead/internal/cli/clitest"
)

func TestStatus(t *testing.T) {
	clitest.RunScenarios(t, func(t *testing.T, s *clitest.Scenario) {
		v := Summarize(s.Objects(t))
		var b bytes.Buffer
		if err := v.WriteText(&b, clitest.Now(), Wide); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "healthy: %t\n", v.Healthy)
		s.Check(t, b.String())
	})
}
