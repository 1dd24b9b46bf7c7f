package endpoint

import (
	"strings"
	"testing"
)

func TestParsePortsRejectsLongList(t *testing.T) {
	if _, err := ParsePorts(strings.Repeat("80,", 31) + "80"); err != nil {
		t.Errorf("32 ports: %v", err)
	}
	if _, err := ParsePorts(strings.Repeat("80,", 32) + "80"); err == nil {
		t.Error("33 ports were accepted")
	}
}
