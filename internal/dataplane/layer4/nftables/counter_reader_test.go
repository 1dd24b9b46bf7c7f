package nftables

import (
	"errors"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/telemetry"
	"golang.org/x/sys/unix"
)

func TestCounterReaderRepeatsLastResultAfterClose(t *testing.T) {
	reads := 0
	r := &counterReader{directSamples: func(*nl.Conn) ([]telemetry.Sample, error) {
		reads++
		return nil, unix.EIO
	}}
	if _, err := r.read(); !errors.Is(err, dataplane.ErrNotConfigured) {
		t.Errorf("before the first configuration: got %v, want %v", err, dataplane.ErrNotConfigured)
	}

	r.configured.Store(true)
	r.close()
	if _, err := r.read(); !errors.Is(err, unix.EIO) || reads != 1 {
		t.Errorf("after close: got %v from %d reads, want the error of the only read", err, reads)
	}
}
