package connector

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// repayAfter is the idle time after which a connection's buffers shrink.
	repayAfter = 2 * time.Second
	// resetDelay limits the time for delivering what a target sent before its reset.
	resetDelay = 5 * time.Second
)

var (
	errClientFailed = errors.New("the client's connection failed")
	errIdle         = errors.New("the client is idle")
)

// relay copies one TCP connection. It takes from one side only what the other accepts at once, so it has
// no buffers of its own. A reset on one side becomes a reset on the other, never the end of the data.
type relay struct {
	forwarder   *tcpForwarder
	destination destination
	client      tcpip.Endpoint
	events      waiter.Queue
	target      *net.TCPConn
	socket      syscall.RawConn

	readable, writable chan struct{}
	sendLoan           loan
	// uploading is false while an idle upload has no goroutine. uploaded gets its final result.
	uploading atomic.Bool
	uploaded  chan error
	// writing is held during a write to the target, until targetFailed has its result. The kernel reports
	// a reset to only one system call, and later reads see the end of the data.
	writing      sync.Mutex
	targetFailed bool
	aborted      atomic.Bool
	// isSuspect is true while the connection has fast keepalives. Only tcpForwarder.abortDead uses it.
	isSuspect bool
}

// run copies data in both directions between the client, which arrives through the tunnel, and the target. It
// returns when the connection has ended, and closes both sides.
func (r *relay) run() {
	defer r.client.Close()
	defer r.target.Close()
	r.readable, r.writable = make(chan struct{}, 1), make(chan struct{}, 1)
	r.uploaded = make(chan error, 1)
	r.sendLoan = loan{budget: &r.forwarder.sendBuffers, holder: r.destination.holder}
	defer r.sendLoan.repay()

	entry := waiter.NewFunctionEntry(waiter.EventIn|waiter.EventOut|waiter.EventErr|waiter.EventHUp, r.notify)
	r.events.EventRegister(&entry)
	defer r.events.EventUnregister(&entry)
	stop := context.AfterFunc(r.forwarder.ctx, r.abort)
	defer stop()

	r.resumeUpload()
	if r.download() != nil {
		r.flushAndAbort()
	}
	if <-r.uploaded != nil {
		r.flushAndAbort()
	}

	// The connection counts toward the limits, and delays a drain, until the client has all data.
	// The stack does not signal every way in which it can end.
	for delay := 100 * time.Millisecond; !r.finished(); delay = min(2*delay, repayAfter) {
		select {
		case <-r.writable:
		case <-time.After(delay):
		}
		// The stack can end up waiting for a FIN that it already has. All data is acknowledged by then.
		if r.state() == tcp.StateFinWait2 {
			r.client.Abort()
		}
	}
}

func (r *relay) state() tcp.EndpointState { return tcp.EndpointState(r.client.State()) }

func (r *relay) finished() bool {
	state := r.state()
	return state == tcp.StateClose || state == tcp.StateTimeWait || state == tcp.StateError
}

// notify receives the stack's events for the client's connection. It wakes the copy loops, and aborts the relay if
// that connection has failed. It runs with the endpoint locked, so it must not block.
func (r *relay) notify(events waiter.EventMask) {
	if events != waiter.EventOut {
		wake.Signal(r.readable)
		r.startUpload()
	}
	if events != waiter.EventIn {
		wake.Signal(r.writable)
	}
	if r.state() == tcp.StateError {
		go r.abort()
	}
}

func (r *relay) abort() {
	if !r.aborted.Swap(true) {
		reset(r.target)
		r.client.Abort()
	}
}

func (r *relay) hasRoom() bool { return r.client.Readiness(waiter.EventOut) != 0 }

// flushAndAbort resets both sides after a failure. It first gives the client up to resetDelay to acknowledge the
// buffered data, such as an error response that the target sent just before its reset.
func (r *relay) flushAndAbort() {
	defer r.abort()
	// The stack signals when less than half of the buffer is in use, which now means nothing.
	r.client.SocketOptions().SetSendBufferSize(2, true)
	timeout := time.After(resetDelay)
	for !r.hasRoom() || r.state() == tcp.StateFinWait1 {
		select {
		case <-r.writable:
		case <-timeout:
			return
		}
	}
}

func (r *relay) resumeUpload() {
	if r.client.Readiness(waiter.EventIn) != 0 {
		r.startUpload()
	}
}

// startUpload starts the goroutine that copies from the client to the target, unless it is running. The goroutine
// exits while the client is idle, which saves memory with many open connections.
func (r *relay) startUpload() {
	if r.uploading.Swap(true) {
		return
	}
	go func() {
		err := r.upload()
		if errors.Is(err, errIdle) {
			r.uploading.Store(false)
			r.resumeUpload()
			return
		}
		if errors.Is(err, errClientFailed) {
			r.abort()
		}
		r.uploaded <- err
	}()
}

// upload copies from the client to the target until the client closes its side, either side fails, or the client is
// idle (errIdle). During a bulk transfer, it enlarges the receive buffer from the budget that all connections share.
func (r *relay) upload() error {
	// The window is half of the buffer, and must stay ahead of the client's slow start.
	const growth = 8
	// Less than a full segment does not start a bulk transfer.
	const smallRequest = 512
	borrowed := loan{budget: &r.forwarder.receiveBuffers, holder: r.destination.holder}
	defer borrowed.repay()
	var copied int64
	var err error
	write := func(fd uintptr) bool {
		var n int
		n, err = r.writeToTarget(int(fd))
		copied += int64(n)
		return !errors.Is(err, unix.EAGAIN)
	}

	for {
		if r.client.Readiness(waiter.EventIn) == 0 {
			if copied < smallRequest {
				return errIdle
			}
			select {
			case <-r.readable:
				continue
			case <-time.After(repayAfter):
				r.client.SocketOptions().SetReceiveBufferSize(baseReceiveBuffer, true)
				return errIdle
			}
		}

		if closed := r.socket.Write(write); closed != nil {
			return closed
		}
		if errors.Is(err, io.EOF) {
			return r.target.CloseWrite()
		}
		if err != nil {
			return err
		}
		if wanted := growth * copied; wanted > baseReceiveBuffer+2*borrowed.amount && borrowed.grow(wanted) {
			r.client.SocketOptions().SetReceiveBufferSize(baseReceiveBuffer+borrowed.amount, true)
		}
	}
}

// writeToTarget moves one chunk of the client's data to the target's socket fd. It peeks at the data and consumes
// only what the socket accepted, so the rest stays in the stack's buffer. It returns io.EOF at the end of the data.
func (r *relay) writeToTarget(fd int) (int, error) {
	scratch := r.forwarder.scratch.get()
	defer r.forwarder.scratch.put(scratch)
	peeked, failure := r.client.Read(new(tcpip.SliceWriter(scratch[:])), tcpip.ReadOptions{Peek: true})
	if _, closed := failure.(*tcpip.ErrClosedForReceive); closed && r.state() != tcp.StateError {
		return 0, io.EOF
	}
	if failure != nil {
		return 0, errClientFailed
	}

	r.writing.Lock()
	n, err := unix.Write(fd, scratch[:peeked.Count])
	r.targetFailed = err != nil && !errors.Is(err, unix.EAGAIN)
	r.writing.Unlock()
	if err != nil {
		return 0, err
	}
	r.forwarder.metrics.uploaded.Add(float64(n))
	if _, failure := r.client.Read(&tcpip.LimitedWriter{W: io.Discard, N: int64(n)}, tcpip.ReadOptions{}); failure != nil {
		return n, errClientFailed
	}
	return n, nil
}

// download copies from the target to the client until the target closes its side or either side fails. When the
// target has been idle for repayAfter, it returns the enlarged send buffer to the shared budget.
func (r *relay) download() error {
	var err error
	var source socketPayload
	read := func(fd uintptr) bool {
		err = source.prepare(int(fd))
		if err == nil {
			err = r.writeToClient(&source)
		}
		return !errors.Is(err, unix.EAGAIN)
	}

	for {
		for !r.hasRoom() {
			<-r.writable
		}
		var deadline time.Time
		if r.sendLoan.amount > 0 {
			deadline = time.Now().Add(repayAfter)
		}
		_ = r.target.SetReadDeadline(deadline) // Read reports a closed socket.

		switch waitErr := r.socket.Read(read); {
		case errors.Is(waitErr, os.ErrDeadlineExceeded):
			r.client.SocketOptions().SetSendBufferSize(baseSendBuffer, true)
			for !r.hasRoom() {
				<-r.writable
			}
			r.sendLoan.repay()
		case waitErr != nil:
			return waitErr
		case errors.Is(err, io.EOF):
			return r.finishDownload()
		case err != nil:
			return err
		}
	}
}

// finishDownload passes the end of the target's data on to the client as a FIN. If a write to the target has failed,
// that end was really a reset, and it returns an error so that the client gets a reset too.
func (r *relay) finishDownload() error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.targetFailed {
		return unix.ECONNRESET
	}
	if r.client.Shutdown(tcpip.ShutdownWrite) != nil {
		return errClientFailed
	}
	return nil
}

// writeToClient moves the target's pending data into the client's send buffer. If that fills the buffer, it tries to
// enlarge it from the shared budget, so that the buffer does not limit throughput.
func (r *relay) writeToClient(source *socketPayload) error {
	// Atomic keeps the stack from discarding what it has read.
	n, failure := r.client.Write(source, tcpip.WriteOptions{Atomic: true})
	if _, full := failure.(*tcpip.ErrWouldBlock); failure != nil && !full {
		return errClientFailed
	}
	r.forwarder.metrics.downloaded.Add(float64(n))

	// The stack asks for more when half of the buffer is free, and the rest must fill a growing window.
	var info tcpip.TCPInfoOption
	if !r.hasRoom() && r.client.GetSockOpt(&info) == nil && r.sendLoan.grow(4*maxTCPPacket*int64(info.SndCwnd)) {
		r.client.SocketOptions().SetSendBufferSize(baseSendBuffer+r.sendLoan.amount, true)
	}
	return nil
}

// socketPayload lets the stack read from a socket straight into its send buffer.
type socketPayload struct{ fd, length int }

// prepare records how many bytes the target's socket has, because the stack asks for the length before it reads. It
// returns nil if there is data, EAGAIN if there is none yet, and io.EOF if the target has closed its side.
func (p *socketPayload) prepare(fd int) error {
	length, err := unix.IoctlGetInt(fd, unix.SIOCINQ)
	if err == nil && length == 0 {
		var first [1]byte
		length, _, err = unix.Recvfrom(fd, first[:], unix.MSG_PEEK)
	}
	if err == nil && length == 0 {
		return io.EOF
	}
	p.fd, p.length = fd, length
	return err
}

func (p *socketPayload) Len() int { return p.length }

func (p *socketPayload) Read(b []byte) (int, error) {
	n, err := unix.Read(p.fd, b)
	if n == 0 && len(b) > 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return max(n, 0), err
}
