package testkit

import (
	"strings"
	"testing"
)

func TestReadWritesSkipsEntryOfKilledAPIServer(t *testing.T) {
	const start = `{"kind":"Event","apiVersion":"audit.k8s.io/v1",`
	log := start + `"verb":"patch","user":{"groups":["system:serv` + start + `"verb":"create"}` + "\n"

	writes, offset, err := readWrites(strings.NewReader(log), 0)

	if err != nil || len(writes) != 1 || writes[0].Verb != "create" || offset != int64(len(log)) {
		t.Errorf("got %+v, offset %d, error %v, want only the complete entry, and offset %d", writes, offset, err, len(log))
	}
}

func TestReadWritesStopsAtPartialLine(t *testing.T) {
	line := `{"verb":"patch","user":{"username":"jane"},"userAgent":"x","objectRef":{"apiGroup":"apps","resource":"deployments","subresource":"status","namespace":"a","name":"b"},"responseStatus":{"code":200},"stageTimestamp":"2026-01-02T03:04:05.000000Z"}` + "\n"
	writes, offset, err := readWrites(strings.NewReader(line+line[:20]), 100)
	if err != nil || len(writes) != 1 || offset != 100+int64(len(line)) {
		t.Fatalf("got %+v, offset %d, error %v, want only the first line to be read", writes, offset, err)
	}
	w := writes[0]
	if w.User != "jane" || w.Verb != "patch" || w.Group != "apps" || w.Resource != "deployments/status" || w.Namespace != "a" || w.Name != "b" || w.StatusCode != 200 || w.At.IsZero() {
		t.Errorf("got %+v, want the values in %s", w, line)
	}
}
