package app

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

func TestStartupRetriesOnlyTemporaryErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fatal := errors.New("invalid options")
		results := []error{context.DeadlineExceeded, apierrors.NewServiceUnavailable("outage"), fatal}
		s := &supervisor{Logger: slog.New(slog.DiscardHandler)}
		s.New = func(context.Context) (*instance, error) {
			if len(results) == 0 {
				t.Fatal("retried a fatal error")
			}
			err := results[0]
			results = results[1:]
			return nil, err
		}

		if err := s.run(t.Context()); !errors.Is(err, fatal) {
			t.Errorf("got %v, want %v", err, fatal)
		}
	})
}
