//go:build long

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

// outputBuffer records the demo's output.
type outputBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
	read int
}

func (p *outputBuffer) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.Write(b)
}

// has returns an error unless the demo has printed the text since the last successful call.
func (p *outputBuffer) has(what string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	rest := p.text.String()[p.read:]
	i := strings.Index(rest, what)
	if i < 0 {
		return fmt.Errorf("not found in %q", rest[:min(len(rest), 500)])
	}
	p.read += i + len(what)
	return nil
}

// TestKeys presses each key of the interactive demo and checks what it prints.
func TestKeys(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	keys, press := io.Pipe()
	defer press.Close()
	out := &outputBuffer{}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	binary := kubetest.Build(t, "cmd/fairlead")
	go func() { ended <- Run(running, Options{Binary: binary, Keys: keys, Out: out}) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(out.text.String())
		}
	}()
	await := func(what string) {
		t.Helper()
		if err := poll.Until(ctx, 50*time.Millisecond, what, func(context.Context) error { return out.has(what) }); err != nil {
			t.Fatal(err)
		}
	}
	await("Keys:")
	await("edge-1 0 edge-2 0") // Wait for the line that shows the traffic through each proxy.
	for _, x := range []struct{ key, want string }{
		{"p", "Disconnected proxy edge-2"},
		{"r", "must be connected"}, // The demo refuses this key while a proxy is disconnected.
		{"p", "Reconnected edge-2"},
		{"n", "Stopped node-2"},
		{"d", "Draining node-3"},
		{"a", "Stopped the API server"},
		{"", "1/2"},
		{"a", "Started the API server"},
		{"", "2/2"},
		{"h", "Stopped the hub"},
		{"", "last known state"},
		{"h", "Started the hub"},
		{"d", "node-3 receives new connections again"},
		{"n", "Started node-2"},
		{"b", "Restored prod-us"},
		{"r", "The new hub recovered"},
		{"?", "Keys:"},
	} {
		if _, err := io.WriteString(press, x.key); err != nil {
			t.Fatal(err)
		}
		await(x.want)
	}
	await("prod-us/web:8080 127.80.")
}
