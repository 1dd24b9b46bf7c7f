package main

import (
	"strings"
	"testing"
)

func TestViewLimitsStreams(t *testing.T) {
	t.Parallel()
	v := &view{streams: map[servicePort]*stream{}}
	for port := range uint16(maxStreams) {
		v.streams[servicePort{port: port}] = &stream{}
	}
	// The view is at its limit of traffic streams. Starting another would panic, because the traffic
	// generator is nil.
	if row := v.traffic(servicePort{port: 999}, nil); !strings.Contains(row, "to at most") || len(v.streams) != maxStreams {
		t.Errorf("got row %q and %d streams", row, len(v.streams))
	}
	if row := v.traffic(servicePort{port: 1}, nil); strings.Contains(row, "to at most") {
		t.Errorf("got row for an active stream: %q", row)
	}
}
