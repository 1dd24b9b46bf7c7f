package dhcp

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
)

func TestLeaseExpiresAndRecoversWhenServerIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var last Lease
		start, requests := time.Now(), 0
		go keep(t.Context(), Lease{}, func(context.Context, Lease) (*dhcpv4.DHCPv4, error) {
			mu.Lock()
			defer mu.Unlock()
			requests++
			if time.Since(start) > 0 && time.Since(start) < time.Hour {
				return nil, errors.New("silent")
			}
			return dhcpv4.New(dhcpv4.WithYourIP(net.IPv4(192, 0, 2, 7)), dhcpv4.WithLeaseTime(600))
		}, func(l Lease) {
			mu.Lock()
			defer mu.Unlock()
			last = l
		})
		for _, want := range []struct {
			at      time.Duration
			err     string
			expired bool
		}{{time.Minute, "", false}, {9 * time.Minute, "silent", false}, {11 * time.Minute, "silent", true}, {61 * time.Minute, "", false}} {
			time.Sleep(want.at - time.Since(start))
			mu.Lock()
			if last.Address != "192.0.2.7" || last.Error != want.err || last.Expired != want.expired || requests > 250 {
				t.Errorf("after %s and %d requests: %+v", want.at, requests, last)
			}
			mu.Unlock()
		}
	})
}
