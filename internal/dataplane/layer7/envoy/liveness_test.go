package envoy

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

func TestSessionEndsEarlyOnlyIfEnvoyHangsWithoutUpdate(t *testing.T) {
	const streamLifetime = 2 * syncTimeout
	silent := transportFunc(func(r *http.Request) (*http.Response, error) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	})

	for name, c := range map[string]struct {
		admin   http.RoundTripper
		desired *update
		want    time.Duration
	}{
		"idle": {admin: fixedStats{}, want: streamLifetime},
		"hung": {admin: silent, want: (1 + hungIntervals) * livenessInterval},
		"busy": {admin: silent, desired: &update{config: &layer7.Config{}}, want: syncTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, _ := newConnectedServer(t)
				a := &admin{client: http.Client{Transport: c.admin}}
				s.desired = c.desired
				ctx, cancel := context.WithTimeout(t.Context(), streamLifetime)
				defer cancel()

				started := time.Now()
				err := s.followUntilHung(ctx, newSession(newStream(silentStream{ctx: ctx}), a, reporting{}))
				if got := time.Since(started); got != c.want {
					t.Errorf("the session ended after %v, want %v", got, c.want)
				}
				if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got error %v, want a timeout", err)
				}
			})
		})
	}
}
