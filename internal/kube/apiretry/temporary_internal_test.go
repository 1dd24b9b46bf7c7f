package apiretry

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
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

// bodyRecorder answers every request with a server error.
type bodyRecorder struct{ bodies []string }

func (b *bodyRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	b.bodies = append(b.bodies, string(body))
	return &http.Response{StatusCode: http.StatusInternalServerError, Body: http.NoBody}, err
}

func TestRepeatsResendBodyExceptForPost(t *testing.T) {
	for method, want := range map[string]int{http.MethodPatch: 1 + maxRepeats, http.MethodPost: 1} {
		synctest.Test(t, func(t *testing.T) {
			server := &bodyRecorder{}
			r, err := http.NewRequestWithContext(t.Context(), method, "http://hub.example", strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}

			res, err := (&repeatTransport{next: server}).RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if !slices.Equal(server.bodies, slices.Repeat([]string{"{}"}, want)) {
				t.Errorf("%s: got bodies %q, want %d equal ones", method, server.bodies, want)
			}
		})
	}
}
