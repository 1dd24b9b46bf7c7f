package builtin

import (
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// pipeSize is the requested pipe capacity. Per-user kernel limits may result in a smaller one.
	pipeSize = 1 << 20
	// maxIdlePipes is the maximum number of pipes kept for reuse.
	maxIdlePipes = 64
)

// pipe is the kernel buffer for splicing between two sockets. An idle pipe is always empty.
type pipe struct{ r, w int }

// pipes is a pool of pipes. A slow reader holds one indefinitely, so pipes may use only half of the
// reserved file descriptors. Further connections copy their data instead.
type pipes struct {
	idle      chan pipe
	available atomic.Int64
}

func newPipes() *pipes {
	p := &pipes{idle: make(chan pipe, maxIdlePipes)}
	_, reserved := fileBudget()
	p.available.Store(int64(reserved / 4))
	return p
}

// get returns an empty pipe, through which splice(2) moves a bulk transfer between two sockets. A slow reader
// can hold a pipe indefinitely, so their number is limited to save file descriptors. At the limit, get returns
// EMFILE, and the connection copies its data through a buffer instead.
func (p *pipes) get() (pipe, error) {
	select {
	case q := <-p.idle:
		return q, nil
	default:
	}
	if p.available.Add(-1) < 0 {
		p.available.Add(1)
		return pipe{}, unix.EMFILE
	}
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_NONBLOCK|unix.O_CLOEXEC); err != nil {
		p.available.Add(1)
		return pipe{}, err
	}
	unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, pipeSize) // Best effort: a smaller pipe also works.
	return pipe{fds[0], fds[1]}, nil
}

func (p *pipes) put(q pipe) {
	select {
	case p.idle <- q:
	default:
		p.close(q)
	}
}

// closeIdle closes the splice pipes that were kept for reuse. Dataplane.Close calls it after the last
// connection has ended, so that their file descriptors do not leak.
func (p *pipes) closeIdle() {
	for {
		select {
		case q := <-p.idle:
			p.close(q)
		default:
			return
		}
	}
}

func (p *pipes) close(q pipe) {
	p.available.Add(1)
	unix.Close(q.r)
	unix.Close(q.w)
}

// splice moves data between the sockets inside the kernel for as long as reads are large. It holds
// no pipe while it waits for data. At EOF it returns no error, and the next read in run detects the
// EOF.
func (p *pump) splice() (readErr, writeErr error) {
	var q pipe
	var n, m int64
	var failed error
	in := func(fd uintptr) bool {
		q, failed = p.d.pipes.get()
		if failed != nil {
			return true
		}
		for {
			n, failed = unix.Splice(int(fd), nil, q.w, nil, spliceChunk, unix.SPLICE_F_NONBLOCK|unix.SPLICE_F_MOVE)
			if failed != unix.EINTR {
				break
			}
		}
		if failed == nil && n > 0 {
			return true
		}
		p.d.pipes.put(q)
		return failed != unix.EAGAIN
	}
	out := func(fd uintptr) bool {
		for {
			m, failed = unix.Splice(q.r, nil, int(fd), nil, int(n), unix.SPLICE_F_NONBLOCK|unix.SPLICE_F_MOVE)
			if failed != unix.EINTR {
				return failed != unix.EAGAIN
			}
		}
	}
	for {
		if err := p.from.raw.Read(in); err != nil {
			return err, nil
		}
		switch {
		case failed != nil && (isResourceExhausted(failed) || failed == unix.EINVAL):
			return nil, nil // Fall back to buffered copying.
		case failed != nil:
			return failed, nil
		case n == 0:
			return nil, nil
		}
		p.touch()
		shortRead := n < bufferSize
		p.piped.Add(n)
		for n > 0 {
			err := p.to.raw.Write(out)
			if err == nil {
				err = failed
			}
			if err != nil {
				p.piped.Add(-n)
				p.d.pipes.close(q) // The pipe still holds data, so it cannot be reused.
				return nil, err
			}
			n -= m
			p.piped.Add(-m)
			p.bytes.add(int(m))
			p.touch()
		}
		p.d.pipes.put(q)
		if shortRead {
			return nil, nil
		}
	}
}
