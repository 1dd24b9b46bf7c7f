//go:build long

package differential_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// environment is one of the two networks being compared: one has simulated nodes, and the other
// runs kube-proxy.
type environment struct {
	name   string
	client *netns.Namespace
}

const (
	// requestsPerProbe is large enough to reach every Pod. A given Pod out of four is missed about
	// once in 3,000 probes.
	requestsPerProbe = 28
	// requestTimeout is how long to wait for a response before concluding that packets are dropped.
	requestTimeout = 1500 * time.Millisecond
)

// probeFunc sends requests to a port and describes the outcome as a string that can be compared.
type probeFunc func(ctx context.Context, w *environment, to netip.AddrPort) string

// probeTCP returns the sorted names of the Pods that respond, or the reason for a failure.
func probeTCP(ctx context.Context, w *environment, to netip.AddrPort) string {
	return w.collect(func() string { return w.get(ctx, to, func(a testkit.Response) string { return a.Pod }) })
}

// probePorts is like probeTCP, but includes the port on which each Pod received the request.
func probePorts(ctx context.Context, w *environment, to netip.AddrPort) string {
	return w.collect(func() string {
		return w.get(ctx, to, func(a testkit.Response) string { return fmt.Sprintf("%s:%d", a.Pod, a.Port) })
	})
}

// probeSourceIP returns the source that Pods see: "client", "node", or the address itself if it is
// neither.
func probeSourceIP(ctx context.Context, w *environment, to netip.AddrPort) string {
	return w.collect(func() string {
		return w.get(ctx, to, func(a testkit.Response) string {
			seen, err := netip.ParseAddrPort(a.Client)
			switch ip := seen.Addr().Unmap().String(); {
			case err != nil:
				return err.Error()
			case ip == address(clientHost):
				return "client"
			case strings.HasPrefix(ip, "10.99.") || ip == address(nodeHost(1)) || ip == address(nodeHost(2)):
				return "node"
			default:
				return ip
			}
		})
	})
}

// probeUDP is like probeTCP for UDP. Each datagram uses a new flow.
func probeUDP(ctx context.Context, w *environment, to netip.AddrPort) string {
	return w.collect(func() string { return w.datagram(ctx, to) })
}

// probeHealth returns the status, relevant headers and body of /healthz, with timestamps masked.
func probeHealth(ctx context.Context, w *environment, to netip.AddrPort) string {
	status, header, body, err := w.httpGet(ctx, "http://"+to.String()+"/healthz")
	if err != nil {
		return formatFailure(err)
	}
	weight := ""
	if v := header.Get("X-Load-Balancing-Endpoint-Weight"); v != "" {
		weight = " weight " + v
	}
	return fmt.Sprintf("%d%s %s %s %s", status, weight, header.Get("Content-Type"), header.Get("X-Content-Type-Options"), timestampPattern.ReplaceAllString(body, "TIME"))
}

// timestampPattern matches the timestamps in kube-proxy's /healthz response.
var timestampPattern = regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+Z`)

// collect repeats a request up to requestsPerProbe times and returns the distinct results in sorted
// order. It stops at the first failure.
func (w *environment) collect(request func() string) string {
	seen := []string{}
	for range requestsPerProbe {
		response := request()
		if !slices.Contains(seen, response) {
			seen = append(seen, response)
		}
		if strings.HasPrefix(response, "(") {
			break
		}
	}
	slices.Sort(seen)
	return strings.Join(seen, " ")
}

// formatFailure describes a request error in parentheses, which distinguish it from a Pod name.
func formatFailure(err error) string {
	if kind := traffic.KindOf(err); kind != traffic.FailureOther {
		return "(" + string(kind) + ")"
	}
	return "(" + err.Error() + ")"
}

func (w *environment) get(ctx context.Context, to netip.AddrPort, format func(testkit.Response) string) string {
	_, _, body, err := w.httpGet(ctx, "http://"+to.String()+"/")
	if err != nil {
		return formatFailure(err)
	}
	return formatResponse([]byte(body), format)
}

func formatResponse(body []byte, format func(testkit.Response) string) string {
	a := testkit.Response{}
	if err := json.Unmarshal(body, &a); err != nil {
		return fmt.Sprintf("(%s in %.80q)", err, body)
	}
	return format(a)
}

func (w *environment) httpGet(ctx context.Context, url string) (int, http.Header, string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		return w.client.Dial(ctx, net.Dialer{}, network, address)
	}}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, "", err
	}
	res, err := c.Do(req)
	if err != nil {
		return 0, nil, "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, res.Header, string(body), err
}

func (w *environment) datagram(ctx context.Context, to netip.AddrPort) string {
	c, err := w.client.Dial(ctx, net.Dialer{}, "udp", to.String())
	if err != nil {
		return formatFailure(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(requestTimeout)); err != nil {
		return formatFailure(err)
	}
	if _, err := io.WriteString(c, "hello"); err != nil {
		return formatFailure(err)
	}
	b := make([]byte, 2048)
	n, err := c.Read(b)
	if err != nil {
		return formatFailure(err)
	}
	return formatResponse(b[:n], func(a testkit.Response) string { return a.Pod })
}
