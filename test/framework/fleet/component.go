package fleet

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/testkit"
)

// restartDelay is the delay before a crashed process is restarted, like systemd's RestartSec.
const restartDelay = time.Second

// stopTimeout is how long Stop waits after SIGTERM before it kills the process.
const stopTimeout = 5 * time.Second

// Component is a supervised process: it is restarted whenever it exits unexpectedly.
type Component struct {
	// Name identifies the component. Its log file is NAME.log.
	Name    string
	Process *testkit.Process
	// Debug is the component's pprof address if Options.Profiles is set.
	Debug netip.AddrPort
	// onCrash is called after each unexpected exit.
	onCrash func(p *Component, err error)

	mu sync.Mutex
	// watcher is nil while the process is not supervised.
	watcher *watcher
}

// watcher identifies a goroutine that restarts the process. Closing released stops the goroutine.
type watcher struct{ released chan struct{} }

// superviseProcess supervises a process that is already running.
func superviseProcess(process *testkit.Process, onCrash func(*Component, error)) *Component {
	p := &Component{Name: process.Name(), Process: process, onCrash: onCrash}
	p.startWatcher()
	return p
}

func (p *Component) disableRestart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopWatcher()
}

// DisableRestart stops supervising the process, so that its next exit is not treated as a crash.
// Start resumes supervision.
func (p *Component) DisableRestart() { p.disableRestart() }

func (p *Component) enableRestart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopWatcher()
	p.startWatcher()
}

// startWatcher begins supervising the process. The caller must hold p.mu unless p is not yet
// shared.
func (p *Component) startWatcher() {
	p.watcher = &watcher{released: make(chan struct{})}
	go p.watch(p.watcher, p.Process.Done())
}

// stopWatcher stops supervising the process. The caller must hold p.mu.
func (p *Component) stopWatcher() {
	if p.watcher != nil {
		close(p.watcher.released)
		p.watcher = nil
	}
}

// watch restarts the process after each exit until w is stopped.
func (p *Component) watch(w *watcher, done <-chan struct{}) {
	for {
		select {
		case <-w.released:
			return
		case <-done:
		}
		if !p.isActive(w) {
			return
		}
		p.onCrash(p, p.Process.Wait(context.Background()))
		select {
		case <-w.released:
			return
		case <-time.After(restartDelay):
		}
		done = p.restart(w)
		if done == nil {
			return
		}
	}
}

func (p *Component) isActive(w *watcher) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.watcher == w
}

// restart starts the process and returns a channel that is closed when it exits. It returns nil if
// w was stopped or the process failed to start.
func (p *Component) restart(w *watcher) <-chan struct{} {
	p.mu.Lock()
	if p.watcher != w {
		p.mu.Unlock()
		return nil
	}
	err := p.Process.Start()
	if err != nil {
		p.stopWatcher()
	}
	p.mu.Unlock()
	if err != nil {
		p.onCrash(p, err)
		return nil
	}
	return p.Process.Done()
}

// Stop shuts the process down gracefully and waits for it to exit.
func (p *Component) Stop(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopWatcher()
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if err := p.Process.Stop(ctx); err != nil {
		return fmt.Errorf("stopping %s: %w", p.Name, err)
	}
	return nil
}

// Start starts and supervises a stopped component.
func (p *Component) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.Process.Start(); err != nil {
		return err
	}
	p.startWatcher()
	return nil
}

// Restart stops the component gracefully and starts it again.
func (p *Component) Restart(ctx context.Context) error {
	if err := p.Stop(ctx); err != nil {
		return err
	}
	return p.Start()
}

// Replace stops the component and starts it from a different binary.
func (p *Component) Replace(ctx context.Context, binary string) error {
	if err := p.Stop(ctx); err != nil {
		return err
	}
	c := p.Process.Command()
	c.Path = binary
	next, err := testkit.StartProcess(c)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Process = next
	p.startWatcher()
	return nil
}

// kill stops supervising the process and kills it.
func (p *Component) kill() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopWatcher()
	return p.Process.Kill()
}
