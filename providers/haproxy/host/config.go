package host

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/provider"
)

const (
	// namePrefix starts the name of every file, frontend and backend that this package manages.
	namePrefix = "fairlead-"
	// statePrefix starts the comment that holds a balancer as JSON. Keeping it in the configuration
	// file lets one rename replace both.
	statePrefix = "# state: "
	maxWeight   = 256
)

// sectionDefaults replaces the defaults of the preceding file, which belong to someone else.
const sectionDefaults = `defaults
  mode tcp
  log global
  option clitcpka
  option srvtcpka
  option redispatch 1
  retries 3
  timeout connect 5s
  timeout client 24h
  timeout server 24h
`

// balancer is one load balancer. It has a frontend and a backend for each port.
type balancer struct {
	ID string `json:"id"`
	// Name is the namespace and name of the HAProxyLoadBalancer, for those who read the file.
	Name         string   `json:"name"`
	EndpointPort int32    `json:"endpointPort"`
	Settings     settings `json:"settings"`
	Targets      []target `json:"targets"`
	// Narrowed is true if the settings that HAProxy ran before these admit more clients.
	Narrowed bool `json:"narrowed,omitempty"`
}

// settings holds everything that only a reload can change.
type settings struct {
	Address        netip.Addr     `json:"address"`
	Ports          []port         `json:"ports"`
	SourceRanges   []netip.Prefix `json:"sourceRanges,omitempty"`
	ClientAffinity bool           `json:"clientAffinity,omitempty"`
	ProxyProtocol  string         `json:"proxyProtocol,omitempty"`
	Check          check          `json:"check"`
}

type port struct {
	Listen uint16 `json:"listen"`
	Target uint16 `json:"target"`
}

// check is a health check with all defaults applied.
type check struct {
	Type        clusterv1.HealthCheckType `json:"type"`
	Port        int32                     `json:"port,omitempty"`
	Path        string                    `json:"path,omitempty"`
	StatusCodes []int32                   `json:"statusCodes,omitempty"`
	Interval    time.Duration             `json:"interval"`
	Timeout     time.Duration             `json:"timeout"`
	Rise        int32                     `json:"rise"`
	Fall        int32                     `json:"fall"`
}

type target struct {
	// Address is an IP address. It is also the name of the server in each backend.
	Address  string `json:"address"`
	Weight   int    `json:"weight"`
	Draining bool   `json:"draining,omitempty"`
}

// idOf derives the ID from the owner, so that a load balancer can be found before its ID is stored.
func idOf(ref provider.Ref) string {
	if ref.ID != "" {
		return ref.ID
	}
	sum := sha256.Sum256([]byte(ref.Owner))
	return fmt.Sprintf("%x", sum[:8])
}

func isValidID(id string) bool {
	return len(id) == 16 && strings.Trim(id, "0123456789abcdef") == ""
}

// sectionPrefix starts the names of a load balancer's frontends and backends.
func sectionPrefix(id string) string { return namePrefix + id + "-" }

func (b *balancer) backend(p port) string { return fmt.Sprintf("%s%d", sectionPrefix(b.ID), p.Listen) }

// frontend includes a hash of the settings, so that the name shows whether HAProxy has loaded them.
func (b *balancer) frontend(p port) string {
	encoded, _ := json.Marshal(b.Settings) // These types cannot fail to encode.
	sum := sha256.Sum256(encoded)
	return fmt.Sprintf("%s-%x", b.backend(p), sum[:6])
}

// settingsOf validates the desired state and converts it to the settings for HAProxy's configuration file. It
// leaves the address unset for chooseAddress. The result is safe to write into a configuration.
func settingsOf(desired provider.Desired) (settings, error) {
	s := settings{
		ClientAffinity: desired.ClientAffinity,
		ProxyProtocol:  desired.ProxyProtocol,
		Check:          checkOf(desired.HealthCheck),
	}
	if len(desired.Ports) == 0 {
		return settings{}, provider.Terminal("the LoadBalancer has no ports; add one to spec.ports")
	}

	for _, p := range desired.Ports {
		s.Ports = append(s.Ports, port{Listen: uint16(p.Port), Target: uint16(p.TargetPort)})
	}
	for _, text := range desired.SourceRanges {
		prefix, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil {
			return settings{}, provider.Terminal("spec.sourceRanges of the LoadBalancer: %q is not a CIDR; use one such as 10.0.0.0/8", text)
		}
		s.SourceRanges = append(s.SourceRanges, prefix.Masked())
	}
	return s, nil
}

// checkOf applies the defaults to a LoadBalancer's health check. Without one, targets get a TCP check.
func checkOf(h *clusterv1.HealthCheck) check {
	if h == nil {
		return check{Type: clusterv1.HealthCheckTCP, Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 2}
	}

	c := check{
		Type:        h.Type,
		Port:        h.Port,
		Path:        h.Path,
		StatusCodes: h.AdditionalStatusCodes,
		Interval:    2 * time.Second,
		Timeout:     time.Second,
		Rise:        cmp.Or(h.HealthyThreshold, 2),
		Fall:        cmp.Or(h.UnhealthyThreshold, 2),
	}
	if h.Interval != nil {
		c.Interval = h.Interval.Duration
	}
	if h.Timeout != nil {
		c.Timeout = h.Timeout.Duration
	}
	return c
}

// targetsOf validates targets, and gives draining ones the weight 0.
func targetsOf(targets []provider.Target) ([]target, error) {
	var out []target
	for _, t := range targets {
		address, err := netip.ParseAddr(t.Address)
		if err != nil || address.Zone() != "" {
			return nil, provider.Terminal("target %q has the address %q; give it an IP address without a zone", t.Name, t.Address)
		}

		next := target{Address: t.Address, Draining: t.Draining}
		if !t.Draining {
			next.Weight = min(max(int(t.Weight), 0), maxWeight)
		}
		out = append(out, next)
	}
	return out, nil
}

// serverArguments returns HAProxy's settings for one target: its address, weight, PROXY protocol and health
// check. The configuration file and the runtime command "add server" both use it, so that a target that is
// added without a reload has the same settings after one.
func (s *settings) serverArguments(t target, p port) string {
	text := fmt.Sprintf("%s weight %d", net.JoinHostPort(t.Address, strconv.Itoa(int(p.Target))), t.Weight)
	switch s.ProxyProtocol {
	case "V1":
		text += " send-proxy"
	case "V2":
		text += " send-proxy-v2"
	}

	c := s.Check
	if c.Type == clusterv1.HealthCheckNone {
		return text
	}
	text += fmt.Sprintf(" check inter %dms rise %d fall %d", c.Interval.Milliseconds(), c.Rise, c.Fall)
	if c.Port != 0 {
		text += fmt.Sprintf(" port %d", c.Port)
	}
	if c.Type == clusterv1.HealthCheckHTTPS {
		text += " check-ssl verify none"
	}
	return text
}

// render returns the load balancer's configuration file.
func (b *balancer) render() ([]byte, error) {
	state, err := json.Marshal(b)
	if err != nil {
		return nil, fmt.Errorf("encoding load balancer %s: %w", b.ID, err)
	}

	out := &bytes.Buffer{}
	fmt.Fprintf(out, "# Written by fairlead-haproxy. Do not edit.\n%s%s\n\n%s", statePrefix, state, sectionDefaults)
	for _, p := range b.Settings.Ports {
		b.renderFrontend(out, p)
		b.renderBackend(out, p)
	}
	return out.Bytes(), nil
}

// renderFrontend writes the HAProxy frontend section for one port of the load balancer. It rejects clients
// outside the source ranges, if there are any.
func (b *balancer) renderFrontend(out *bytes.Buffer, p port) {
	fmt.Fprintf(out, "\nfrontend %s\n", b.frontend(p))
	fmt.Fprintf(out, "  bind %s\n", netip.AddrPortFrom(b.Settings.Address, p.Listen))
	for _, allowed := range b.Settings.SourceRanges {
		fmt.Fprintf(out, "  acl allowed src %s\n", allowed)
	}
	if len(b.Settings.SourceRanges) > 0 {
		out.WriteString("  tcp-request connection reject if !allowed\n")
	}
	fmt.Fprintf(out, "  default_backend %s\n", b.backend(p))
}

// renderBackend writes the HAProxy backend section for one port of the load balancer: the balancing algorithm,
// the health check, and a server for each target.
func (b *balancer) renderBackend(out *bytes.Buffer, p port) {
	fmt.Fprintf(out, "\nbackend %s\n", b.backend(p))
	if b.Settings.ClientAffinity {
		out.WriteString("  balance source\n  hash-type consistent\n")
	} else {
		out.WriteString("  balance roundrobin\n")
	}

	c := b.Settings.Check
	fmt.Fprintf(out, "  timeout check %dms\n", c.Timeout.Milliseconds())
	if c.Type == clusterv1.HealthCheckHTTP || c.Type == clusterv1.HealthCheckHTTPS {
		out.WriteString("  option httpchk\n")
		fmt.Fprintf(out, "  http-check send meth GET uri %s ver HTTP/1.1 hdr Host localhost\n", quotePath(cmp.Or(c.Path, "/")))
		out.WriteString("  http-check expect status 200-399")
		for _, code := range c.StatusCodes {
			fmt.Fprintf(out, ",%d", code)
		}
		out.WriteString("\n")
	}

	for _, t := range b.Targets {
		fmt.Fprintf(out, "  server %s %s\n", t.Address, b.Settings.serverArguments(t, p))
	}
}

// quotePath makes a path one literal word. HAProxy expands nothing between single quotes.
func quotePath(path string) string {
	var out strings.Builder
	for _, c := range []byte(path) {
		if c <= ' ' || c > '~' || c == '\'' {
			fmt.Fprintf(&out, "%%%02X", c)
		} else {
			out.WriteByte(c)
		}
	}
	return "'" + out.String() + "'"
}

// parseConfig returns the load balancer from which render made a file.
func parseConfig(file []byte) (*balancer, error) {
	for line := range bytes.Lines(file) {
		if state, found := bytes.CutPrefix(line, []byte(statePrefix)); found {
			b := &balancer{}
			return b, json.Unmarshal(state, b)
		}
	}
	return nil, errors.New("the state comment is missing")
}
