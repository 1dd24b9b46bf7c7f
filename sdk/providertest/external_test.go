//go:build external

package providertest_test

import (
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestExternalProvider runs the suite against the webhook provider at FAIRLEAD_PROVIDER_URL.
func TestExternalProvider(t *testing.T) {
	url := os.Getenv("FAIRLEAD_PROVIDER_URL")
	if url == "" {
		t.Fatal("set FAIRLEAD_PROVIDER_URL to the URL of the provider")
	}
	at := network{targets: strings.Split(os.Getenv("FAIRLEAD_PROVIDER_TARGETS"), ",")}
	port, err := strconv.ParseUint(os.Getenv("FAIRLEAD_PROVIDER_PORT"), 10, 16)
	if err != nil || port == 0 || len(at.targets) < 3 {
		t.Fatalf("FAIRLEAD_PROVIDER_TARGETS: %q, FAIRLEAD_PROVIDER_PORT: %q: set three comma-separated addresses and a port on which they accept connections", at.targets, os.Getenv("FAIRLEAD_PROVIDER_PORT"))
	}
	at.port = int32(port)
	if at.first, err = netip.ParseAddrPort(os.Getenv("FAIRLEAD_PROVIDER_ENDPOINT")); err != nil {
		t.Fatalf("FAIRLEAD_PROVIDER_ENDPOINT: %v: set the first of about 30 consecutive addresses that the provider can listen on, with a port, such as 192.0.2.10:7443", err)
	}
	settle := time.Second
	if text := os.Getenv("FAIRLEAD_PROVIDER_SETTLE"); text != "" {
		if settle, err = time.ParseDuration(text); err != nil {
			t.Fatalf("FAIRLEAD_PROVIDER_SETTLE: %v: set how long a draining target may still receive new connections, such as 5s", err)
		}
	}
	hub, controller := newHub(t)
	s := newSuite(hub, controller, webhookOptions(t, url, os.Getenv("FAIRLEAD_PROVIDER_TOKEN"), settle), at)
	s.Timeout = 2*time.Minute + 4*settle
	s.Run(t)
}
