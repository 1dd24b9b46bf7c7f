package envoy

import (
	"testing"
	"time"

	tcpproxyv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/tcp_proxy/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestPassthroughOutlastsKonnectivityKeepalive(t *testing.T) {
	const keepaliveInterval = time.Hour
	filters := passthroughFilters("blue/api", []lb.Share{{Weight: 1}}, nil)

	var proxy tcpproxyv3.TcpProxy
	if err := filters[len(filters)-1].GetTypedConfig().UnmarshalTo(&proxy); err != nil {
		t.Fatal(err)
	}

	if got := proxy.GetIdleTimeout().AsDuration(); got <= keepaliveInterval {
		t.Errorf("the idle timeout is %s, want more than %s", got, keepaliveInterval)
	}
}
