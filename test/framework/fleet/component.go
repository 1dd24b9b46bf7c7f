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
const restartAfter = time.Second

// stopTimeout is how long Stop waits after SIGTERM before it kills the process.
const stopTimeout = 5 * time.Second

// Component is a supervised process: it is restarted whenever it exits unexpectedly.
type Program struct {
	// Name identifies the component. Its log file is NAME.log.
	Name    string
	Process *testkit.Process
	// Debug is the component's pprof address if Options.Profiles is set.
	Debug netip.AddrPort
	// onCrash is called after each unexpected exit.
	died func(p *Program, err error)

	mu sync.Mutex
	// watcher is nil while the process is not supervised.
	watcher *watcher
}

// watcher identifies a goroutine that restarts the process. Closing released stops the goroutine.
type watcher struct{ released chan struct{} }

// startComponent starts and supervises a command.
func startProgram(c testkit.Command, died func(*Program, error)) (*Program, error) {
	process, err := testkit.StartProcess(c)
	if err != nil {
		return nil, err
	}
	return keepProcess(process, died), nil
}

// superviseProcess supervises a process that is already running.
func keepProcess(process *testkit.Process, died func(*Program, error)) *Program {
	p := &Program{Name: process.Name(), Process: process, died: died}
	p.keep()
	return p
}

func (p *Program) letGo() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release()
}

// DisableRestart stops supervising the process, so that its next exit is not treated as a crash.
// Start resumes supervision.
func (p *Program) LetGo() { p.letGo() }

// enableRestart resumes supervision after disableRestart.
func (p *Program) hold() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release()
	p.keep()
}

// startWatcher begins supervising the process. The caller must hold p.mu unless p is not yet
// shared.
func (p *Program) keep() {
	p.watcher = &watcher{released: make(chan struct{})}
	go p.watch(p.watcher, p.Process.Done())
}

// stopWatcher stops supervising the process. The caller must hold p.mu.
func (p *Program) release() {
	if p.watcher != nil {
		close(p.watcher.released)
		p.watcher = nil
	}
}

// watch restarts the process after each exit until w is stopped.
func (p *Program) watch(w *watcher, done <-chan struct{}) {
	for {
		select {
		case <-w.released:
			return
		case <-done:
		}
		if !p.watched(w) {
			return
		}
		p.died(p, p.Process.Wait(context.Background()))
		select {
		case <-w.released:
			return
		case <-time.After(restartAfter):
		}
		if done = p.restart(w); done == nil {
			return
		}
	}
}

// isActive reports whether w is still the component's watcher.
func (p *Program) watched(w *watcher) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.watcher == w
}

// restart starts the process and returns a channel that is closed when it exits. It returns nil if
// w was stopped or the process failed to start.
func (p *Program) restart(w *watcher) <-chan struct{} {
	p.mu.Lock()
	if p.watcher != w {
		p.mu.Unlock()
		return nil
	}
	err := p.Process.Start()
	if err != nil {
		p.release()
	}
	p.mu.Unlock()
	if err != nil {
		p.died(p, err)
		return nil
	}
	return p.Process.Done()
}

// Stop shuts the process down gracefully and waits for it to exit.
func (p *Program) Stop(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release()
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if err := p.Process.Stop(ctx); err != nil {
		return fmt.Errorf("stopping %s: %w", p.Name, err)
	}
	return nil
}

// Start starts and supervises a stopped component.
func (p *Program) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.Process.Start(); err != nil {
		return err
	}
	p.keep()
	return nil
}

// Restart stops the component gracefully and starts it again.
func (p *Program) Restart(ctx context.Context) error {
	if err := p.Stop(ctx); err != nil {
		return err
	}
	return p.Start()
}

// Replace stops the component and starts it from a different binary.
func (p *Program) Replace(ctx context.Context, binary string) error {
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
	p.keep()
	return nil
}

// startReplacement starts a new process from binary without stopping the old one. It returns the
// old process, which is no longer supervised.
func (p *Program) beside(binary string) (before *testkit.Process, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before = p.Process
	c := before.Command()
	c.Path = binary
	next, err := testkit.StartProcess(c)
	if err != nil {
		return nil, err
	}
	p.release()
	p.Process = next
	p.keep()
	return before, nil
}

// kill stops supervising the process and kills it.
func (p *Program) kill() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release()
	return p.Process.Kill()
}
