package config_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// StartLimitIntervalSec takes effect only in the [Unit] section.
func TestUnitsHaveNoStartLimit(t *testing.T) {
	units, err := filepath.Glob("systemd/*.service")
	if err != nil || len(units) == 0 {
		t.Fatalf("%q %v", units, err)
	}
	for _, unit := range units {
		_, rest, _ := strings.Cut(string(read(t, unit)), "[Unit]\n")
		section, _, _ := strings.Cut(rest, "\n[")
		if !slices.Contains(strings.Split(section, "\n"), "StartLimitIntervalSec=0") {
			t.Errorf("%s: [Unit] lacks StartLimitIntervalSec=0, so systemd would stop restarting the proxy", unit)
		}
	}
}

func TestUnitsAreValid(t *testing.T) {
	units, err := filepath.Glob("systemd/*.service")
	if err != nil || len(units) == 0 {
		t.Fatalf("%q %v", units, err)
	}
	flags := string(read(t, "../cmd/fairlead/proxy.go")) + string(read(t, "../cmd/fairlead/flags.go")) + string(read(t, "../cmd/fairlead/apiproxy.go"))
	for _, unit := range units {
		text := string(read(t, unit))
		start := regexp.MustCompile(`(?m)^ExecStart=(\S+) (.+)$`).FindStringSubmatch(text)
		if start == nil {
			t.Fatalf("%s has no ExecStart", unit)
		}
		verify(t, unit, start[1], text)
		if strings.HasPrefix(start[2], "envoy run ") {
			continue
		}
		words := strings.Fields(start[2])
		if words[0] != "proxy" && words[0] != "api-proxy" {
			t.Errorf("%s runs subcommand %q, want a proxy", unit, words[0])
		}
		for _, w := range words[1:] {
			name, _, valued := strings.Cut(strings.TrimPrefix(w, "--"), "=")
			if !valued || !strings.Contains(flags, `"`+name+`"`) {
				t.Errorf("%s: fairlead proxy has no option %s", unit, w)
			}
		}
		if words[0] == "proxy" && !slices.Contains(words, "--address=${ADDRESS}") {
			t.Errorf("%s: ExecStart lacks --address, which proxyHosts pools require", unit)
		}
	}
}

// verify runs systemd-analyze on a unit, with its executable replaced by one that exists.
func verify(t *testing.T, unit, program, text string) {
	t.Helper()
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Logf("%s: systemd-analyze not found; checked only the flags", unit)
		return
	}
	name := strings.ReplaceAll(filepath.Base(unit), "@.", "@1.0.")
	at := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(at, []byte(strings.ReplaceAll(text, program, "/bin/true")), 0o600); err != nil {
		t.Fatal(err)
	}
	output, err := exec.CommandContext(t.Context(), analyze, "verify", "--man=no", at).CombinedOutput()
	for line := range strings.Lines(string(output)) {
		if strings.Contains(line, name) {
			t.Errorf("systemd-analyze warning for %s: %s", unit, line)
		}
	}
	if err != nil {
		t.Errorf("systemd-analyze verify %s: %v\n%s", unit, err, output)
	}
}
