package apiretry

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

func TestDoRetriesOnlyTemporaryErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		want time.Duration
	}{
		{context.DeadlineExceeded, time.Minute},
		{apierrors.NewInternalError(io.EOF), time.Minute},
		{&url.Error{Err: io.EOF}, time.Minute},
		{&url.Error{Err: &tls.CertificateVerificationError{Err: io.EOF}}, 0},
		{apierrors.NewBadRequest("invalid"), 0},
		{errors.New("in use"), 0},
		{&url.Error{Err: permanentError{io.EOF}}, 0},
		{nil, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			start := time.Now()

			err := Do(ctx, func() error { return c.err })

			if !errors.Is(err, c.err) || time.Since(start) != c.want {
				t.Errorf("got %v after %s, want %v after %s", err, time.Since(start), c.err, c.want)
			}
		})
	}
}
