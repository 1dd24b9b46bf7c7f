package app

import (
	"strings"
	"testing"
)

func TestNftablesRejectsSocketOptions(t *testing.T) {
	for flag, o := range map[string]DataplaneOptions{
		"--bind-as":          {BindAs: []string{"192.0.2.0/24=127.0.0.0/24"}},
		"--connect-attempts": {ConnectAttempts: 3},
	} {
		_, err := newDataplane("nftables", o)
		if err == nil || !strings.Contains(err.Error(), flag) || !strings.Contains(err.Error(), "--dataplane builtin") {
			t.Errorf("%s: got %v, want an error that names the flag and the fix", flag, err)
		}
	}
}
