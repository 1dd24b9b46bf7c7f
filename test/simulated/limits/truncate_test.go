//go:build long

package limits_test

import (
	"context"
	"io"
	"net/http"
)

// truncateKey is the context key for the number of bytes after which a response is truncated.
type truncateKey struct{}

func withTruncation(r *http.Request, after int64) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), truncateKey{}, after))
}

// truncatedBody is a response body that fails after a fixed number of bytes.
type truncatedBody struct {
	io.ReadCloser
	left int64
}

func (c *truncatedBody) Read(b []byte) (int, error) {
	if c.left <= 0 {
		return 0, io.ErrUnexpectedEOF
	}
	n, err := c.ReadCloser.Read(b[:min(int64(len(b)), c.left)])
	c.left -= int64(n)
	return n, err
}
