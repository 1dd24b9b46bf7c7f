package nl

import (
	"encoding/binary"
	"fmt"

	"golang.org/x/sys/unix"
)

// Subsystems of nfnetlink.
const (
	Conntrack = unix.NFNL_SUBSYS_CTNETLINK
	Tables    = unix.NFNL_SUBSYS_NFTABLES
)

// Header returns an nfnetlink message header (struct nfgenmsg).
func Header(family uint8, resource uint16) []byte {
	return binary.BigEndian.AppendUint16([]byte{family, unix.NFNETLINK_V0}, resource)
}

// HeaderLen is the length of an nfnetlink message header in bytes.
const HeaderLen = 4

// Batch is a list of nf_tables messages that the kernel applies atomically.
type Batch struct {
	buf    []byte
	starts []int
}

// Add appends a message of the given kind (unix.NFT_MSG_*) and returns its index.
func (b *Batch) Add(kind, flags uint16, family uint8, attrs Attrs) int {
	if len(b.buf) == 0 {
		b.message(unix.NFNL_MSG_BATCH_BEGIN, 0, Header(unix.AF_UNSPEC, Tables), nil)
	}
	b.message(Tables<<8|kind, flags, Header(family, 0), attrs)
	return len(b.starts) - 2
}

func (b *Batch) message(kind, flags uint16, head, attrs []byte) {
	at := len(b.buf)
	b.starts = append(b.starts, at)
	b.buf = appendHeader(b.buf, kind, flags|unix.NLM_F_REQUEST, 0)
	b.buf = append(append(b.buf, head...), attrs...)
	binary.NativeEndian.PutUint32(b.buf[at:], uint32(len(b.buf)-at))
}

// Bytes returns the encoded messages.
func (b *Batch) Bytes() []byte { return b.buf }

// BatchError describes why the kernel rejected a Batch.
type BatchError struct {
	// Message is the index of the rejected message, or -1 if the error applies to the whole batch.
	Message int
	// Offset is the byte offset of the rejected attribute within the message's attributes, or -1 if
	// unknown.
	Offset int
	Errno  unix.Errno
	// Text is the kernel's extended error message, if any.
	Text string
}

func (r *BatchError) Error() string {
	if r.Text != "" {
		return fmt.Sprintf("%s (%s)", r.Errno.Error(), r.Text)
	}
	return r.Errno.Error()
}

// Unwrap returns the errno.
func (r *BatchError) Unwrap() error { return r.Errno }

// Commit sends the batch and waits until the kernel has applied it. If the kernel rejects the
// batch, nothing changes and Commit returns a *BatchError for the first rejected message.
func (c *Conn) Commit(b *Batch) error {
	if len(b.buf) == 0 {
		return nil
	}
	last := len(b.starts) - 1
	b.message(unix.NFNL_MSG_BATCH_END, 0, Header(unix.AF_UNSPEC, Tables), nil)
	return c.sendBatch(b, last)
}

// Check is like Commit, but changes nothing. The kernel validates and discards a batch that has no end.
func (c *Conn) Check(b *Batch) error { return c.sendBatch(b, len(b.starts)-1) }

// sendBatch sends b and waits for the acknowledgment of the message that starts at b.starts[lastRequest]. It returns
// a *BatchError for the first message that the kernel rejected.
func (c *Conn) sendBatch(b *Batch, lastRequest int) error {
	if len(b.buf) == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Request an acknowledgment for the last message. It arrives after any errors for earlier
	// messages.
	last := b.starts[lastRequest]
	binary.NativeEndian.PutUint16(b.buf[last+6:], binary.NativeEndian.Uint16(b.buf[last+6:])|unix.NLM_F_ACK)
	first := c.seq + 1
	for i, at := range b.starts {
		binary.NativeEndian.PutUint32(b.buf[at+8:], first+uint32(i))
	}
	c.seq += uint32(len(b.starts))
	ackSeq := first + uint32(lastRequest)
	if err := c.send(b.buf); err != nil {
		return fmt.Errorf("sending a netlink batch of %d bytes: %w", len(b.buf), err)
	}
	var batchErr *BatchError
	err := c.receive(func(m message) (bool, error) {
		at := int(m.seq - first)
		if m.kind != unix.NLMSG_ERROR || at < 0 || at >= len(b.starts) {
			return false, nil
		}
		if err := errnoOf(m.body); err != nil {
			errno, ok := err.(unix.Errno)
			if !ok {
				return true, err
			}
			if batchErr == nil {
				batchErr = newBatchError(at-1, errno, m)
			}
		}
		// An error for BATCH_BEGIN applies to the whole batch, and the kernel may send no further
		// replies.
		return m.seq == ackSeq || at == 0 && batchErr.Message < 0 && !c.hasPending(), nil
	})
	if err != nil {
		c.discardPending()
		return err
	}
	if batchErr != nil {
		return batchErr
	}
	return nil
}

// hasPending reports whether another reply is queued. It need not wait, because the kernel queues
// all replies to a batch before sendto returns.
func (c *Conn) hasPending() bool {
	n, _, err := unix.Recvfrom(c.fd, nil, unix.MSG_PEEK|unix.MSG_DONTWAIT|unix.MSG_TRUNC)
	return err == nil && n > 0
}

// discardPending empties the receive queue. After an overflow, the kernel drops all replies until then.
func (c *Conn) discardPending() {
	for c.hasPending() {
		_, _, _ = unix.Recvfrom(c.fd, c.in, unix.MSG_DONTWAIT)
	}
}

// newBatchError adds the kernel's explanation and the offset of the rejected attribute to an errno, if reply m has
// them. Callers use the offset to find the set element that caused the error.
func newBatchError(message int, errno unix.Errno, m message) *BatchError {
	r := &BatchError{Message: message, Offset: -1, Errno: errno}
	const capped = 4 + nlmsgHeaderLen
	if m.flags&unix.NLM_F_ACK_TLVS == 0 || len(m.body) < capped {
		return r
	}
	for t, v := range Attrs(m.body[capped:]).All() {
		switch {
		case t == unix.NLMSGERR_ATTR_MSG && len(v) > 0:
			r.Text = string(v[:len(v)-1])
		case t == unix.NLMSGERR_ATTR_OFFS && len(v) == 4:
			r.Offset = int(binary.NativeEndian.Uint32(v)) - nlmsgHeaderLen - HeaderLen
		}
	}
	return r
}
