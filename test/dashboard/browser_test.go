//go:build e2e

package dashboard

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

type params = map[string]any

// browser controls one Chromium tab with the DevTools protocol, which --remote-debugging-pipe
// serves as NUL-terminated JSON on file descriptors 3 and 4.
type browser struct {
	t       *testing.T
	in, out *os.File
	replies *bufio.Reader
	id      int
	session string
}

func startBrowser(t *testing.T) *browser {
	commands, in, err := os.Pipe()
	kubetest.Must(t, err)
	out, replies, err := os.Pipe()
	kubetest.Must(t, err)
	profile, err := os.MkdirTemp("", "fairlead-chromium-")
	kubetest.Must(t, err)
	// Chromium's sandbox does not support root. The resolver rules keep all traffic on loopback, and
	// point a foreign name at it, as DNS rebinding does.
	c := exec.Command("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking",
		"--no-proxy-server", "--hide-scrollbars", "--remote-debugging-pipe", "--user-data-dir="+profile,
		"--host-resolver-rules=MAP attacker.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
	c.ExtraFiles, c.SysProcAttr = []*os.File{commands, replies}, &syscall.SysProcAttr{Setpgid: true}
	kubetest.Must(t, c.Start())
	commands.Close()
	replies.Close()
	t.Cleanup(func() {
		syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		c.Wait()
		in.Close()
		out.Close()
		os.RemoveAll(profile)
	})
	b := &browser{t: t, in: in, out: out, replies: bufio.NewReader(out)}
	var tab struct{ TargetID, SessionID string }
	kubetest.Must(t, b.call("Target.createTarget", params{"url": "about:blank"}, &tab))
	kubetest.Must(t, b.call("Target.attachToTarget", params{"targetId": tab.TargetID, "flatten": true}, &tab))
	b.session = tab.SessionID
	b.resize(760)
	return b
}

func (b *browser) call(method string, p params, result any) error {
	b.id++
	request := params{"id": b.id, "method": method, "params": p}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	data, err := json.Marshal(request)
	if err == nil {
		_, err = b.in.Write(append(data, 0))
	}
	b.out.SetReadDeadline(time.Now().Add(time.Minute))
	for err == nil {
		var reply struct {
			ID            int
			Result, Error json.RawMessage
		}
		if data, err = b.replies.ReadBytes(0); err == nil {
			err = json.Unmarshal(data[:len(data)-1], &reply)
		}
		switch {
		case reply.ID != b.id:
		case reply.Error != nil:
			return fmt.Errorf("%s: %s", method, reply.Error)
		default:
			return json.Unmarshal(reply.Result, result)
		}
	}
	return fmt.Errorf("%s: %w", method, err)
}

func (b *browser) do(method string, p params) {
	b.t.Helper()
	kubetest.Must(b.t, b.call(method, p, &struct{}{}))
}

func (b *browser) open(url string) { b.do("Page.navigate", params{"url": url}) }

func (b *browser) run(script string) { b.do("Runtime.evaluate", params{"expression": script}) }

func (b *browser) resize(height int) {
	b.do("Emulation.setDeviceMetricsOverride", params{"width": 1200, "height": height, "deviceScaleFactor": 1, "mobile": false})
}

// await waits until a JavaScript condition holds. In it, text(selector) is the visible text of the
// first match, and count(selector) is the number of matches.
func (b *browser) await(condition string) {
	b.t.Helper()
	script := `{
		const text = (s) => document.querySelector(s)?.checkVisibility() ? document.querySelector(s).innerText : "";
		const count = (s) => document.querySelectorAll(s).length;
		(` + condition + `) ? "" : "the page shows: " + text("body")
	}`
	poll.Every(b.t, 100*time.Millisecond, time.Minute, condition, func(context.Context) error {
		var reply struct{ Result struct{ Value any } }
		if err := b.call("Runtime.evaluate", params{"expression": script}, &reply); err != nil || reply.Result.Value == "" {
			return err
		}
		return fmt.Errorf("%v", reply.Result.Value)
	})
}

// screenshot saves the window in both color schemes if FAIRLEAD_SCREENSHOTS is set.
func (b *browser) screenshot(name string) {
	dir := os.Getenv("FAIRLEAD_SCREENSHOTS")
	if dir == "" {
		return
	}
	for _, scheme := range []string{"dark", "light"} {
		b.do("Emulation.setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": scheme}}})
		var image struct{ Data []byte }
		kubetest.Must(b.t, b.call("Page.captureScreenshot", params{}, &image))
		kubetest.Must(b.t, os.WriteFile(filepath.Join(dir, name+"-"+scheme+".png"), image.Data, 0o644))
	}
}
