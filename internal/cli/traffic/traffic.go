// Package traffic implements "fairlead top" and "fairlead logs", which show teams the live request rates and access
// logs of their objects. Start with Top.Run and Logs.Run. Both print a stream from a Source.
package traffic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const reconnectDelay = 2 * time.Second

// Source provides traffic data. *stream.Client implements it.
type Source interface {
	Rates(ctx context.Context, selector telemetry.Selector, limit int, receive func(telemetry.Snapshot)) error
	Logs(ctx context.Context, object telemetry.Selector, filter telemetry.LogFilter, receive func(telemetry.LogBatch)) error
}

// ParseObject parses the arguments KIND, KIND/NAME or KIND NAME, with the spellings that kubectl
// accepts. Without arguments, it returns zero values.
func ParseObject(args []string) (kind telemetry.Kind, name string, err error) {
	if len(args) == 0 {
		return telemetry.Kind{}, "", nil
	}
	given, name, _ := strings.Cut(strings.Join(args, "/"), "/")

	var valid []string
	for _, kind := range telemetry.Kinds() {
		singular := strings.ToLower(kind.Name)
		spelling := strings.TrimSuffix(strings.ToLower(given), "."+kind.Group)
		if spelling != "" && slices.Contains([]string{singular, kind.Resource, kind.ShortName}, spelling) {
			return kind, name, nil
		}
		valid = append(valid, singular)
	}
	return telemetry.Kind{}, "", fmt.Errorf("unknown kind %q: use KIND/NAME with one of %s", given, strings.Join(valid, ", "))
}

// follow runs a stream until ctx is done. run calls connected whenever it receives data. If a stream
// fails after that, follow calls lost and reconnects, unless the server refuses the request.
func follow(ctx context.Context, run func(connected func()) error, lost func(error)) error {
	everConnected := false
	for {
		connected := false
		err := run(func() { connected = true })
		everConnected = everConnected || connected

		switch {
		case errors.Is(ctx.Err(), context.Canceled):
			return nil
		case !everConnected || stream.IsRefused(err):
			return err
		case connected:
			lost(err)
		}
		if !backoff.Sleep(ctx, reconnectDelay) {
			return nil
		}
	}
}
