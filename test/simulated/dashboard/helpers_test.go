//go:build e2e || long

package dashboard

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// hasLine returns the condition that a chart shows a line that has several points and rises above zero.
func hasLine(chart, class string) string {
	box := fmt.Sprintf(`document.querySelector("[data-chart=%s] .area.%s")?.getBoundingClientRect()`, chart, class)
	return box + "?.width > 0 && " + box + "?.height > 0"
}

// startDashboard runs the command and returns the URL that it prints. stop interrupts it.
func startDashboard(t *testing.T, f *fleet.Fleet) (url string, stop func() error) {
	plugin := kubetest.Build(t, "cmd/kubectl-fairlead")
	c := exec.CommandContext(context.WithoutCancel(t.Context()), plugin, "dashboard", "--listen-address=127.0.0.1:0", "--kubeconfig="+f.Hub.Kubeconfig())
	c.Stderr = t.Output()
	out, err := c.StdoutPipe()
	kubetest.Must(t, err)
	kubetest.Must(t, c.Start())
	stop = func() error {
		c.Process.Signal(os.Interrupt)
		return c.Wait()
	}
	t.Cleanup(func() { stop() })
	line, err := bufio.NewReader(out).ReadString('\n')
	kubetest.Must(t, err)
	return regexp.MustCompile(`http://\S+`).FindString(line), stop
}
