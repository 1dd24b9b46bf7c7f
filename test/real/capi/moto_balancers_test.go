//go:build long

package capi_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// emulatedCheckInterval is the shortest interval that AWS allows. Two equal results change a target's health.
const emulatedCheckInterval = 5 * time.Second

// balancerConfig describes an AWS load balancer with at most one listener.
type balancerConfig struct {
	// uses lists the IDs of its subnets and security groups.
	uses []string
	// pool is the ARN of the target group, or the name of a Classic Load Balancer.
	pool             string
	port, targetPort string
	// targets maps an IP address or instance ID to the address.
	targets map[string]string
	// checkPath is empty for a TCP check. checkCodes is a list such as 200-399,401.
	checkPath, checkCodes string
}

// syncBalancers makes the emulated load balancers match those in moto.
func (a *awsEmulator) syncBalancers() error {
	a.syncMu.Lock()
	defer a.syncMu.Unlock()

	vms, err := a.virtualMachines(context.Background())
	if err != nil {
		return err
	}
	addressOf := func(target string) string {
		for _, vm := range vms {
			if vm.name == target {
				return vm.address
			}
		}
		return target
	}

	configs, err := a.describeNetworkBalancers(addressOf)
	if err != nil {
		return err
	}
	classic, err := a.describeClassicBalancers(addressOf)
	if err != nil {
		return err
	}
	maps.Copy(configs, classic)
	return a.setBalancers(configs)
}

func (a *awsEmulator) describeNetworkBalancers(addressOf func(string) string) (map[string]balancerConfig, error) {
	var response struct {
		Balancers []struct {
			LoadBalancerArn, DNSName string
			Subnets                  []string `xml:"AvailabilityZones>member>SubnetId"`
			Groups                   []string `xml:"SecurityGroups>member"`
		} `xml:"DescribeLoadBalancersResult>LoadBalancers>member"`
	}
	if err := a.describe(elbV2, "DescribeLoadBalancers", "", &response); err != nil {
		return nil, err
	}

	configs := map[string]balancerConfig{}
	for _, b := range response.Balancers {
		config := balancerConfig{uses: slices.Concat(b.Subnets, b.Groups), targets: map[string]string{}}
		// A request fails if another client has just deleted its object. That deletion syncs again.
		listeners, _ := a.call(elbV2, "DescribeListeners", "LoadBalancerArn="+b.LoadBalancerArn)
		config.pool, config.port = firstValue(listeners, "TargetGroupArn"), firstValue(listeners, "Port")
		if config.pool != "" {
			group, _ := a.call(elbV2, "DescribeTargetGroups", "TargetGroupArns.member.1="+config.pool)
			config.targetPort = firstValue(group, "Port")
			if firstValue(group, "HealthCheckProtocol") == "HTTPS" {
				config.checkPath, config.checkCodes = firstValue(group, "HealthCheckPath"), cmp.Or(firstValue(group, "HttpCode"), "200-399")
			}
			targets, _ := a.call(elbV2, "DescribeTargetHealth", "TargetGroupArn="+config.pool)
			for _, id := range xmlValues(targets, "Id") {
				config.targets[id] = addressOf(id)
			}
		}
		configs[strings.ToLower(b.DNSName)] = config
	}
	return configs, nil
}

func (a *awsEmulator) describeClassicBalancers(addressOf func(string) string) (map[string]balancerConfig, error) {
	var response struct {
		Balancers []struct {
			LoadBalancerName, DNSName string
			Subnets                   []string `xml:"Subnets>member"`
			Groups                    []string `xml:"SecurityGroups>member"`
			Instances                 []string `xml:"Instances>member>InstanceId"`
			Port                      string   `xml:"ListenerDescriptions>member>Listener>LoadBalancerPort"`
			TargetPort                string   `xml:"ListenerDescriptions>member>Listener>InstancePort"`
		} `xml:"DescribeLoadBalancersResult>LoadBalancerDescriptions>member"`
	}
	if err := a.describe(elbV1, "DescribeLoadBalancers", "", &response); err != nil {
		return nil, err
	}

	configs := map[string]balancerConfig{}
	for _, b := range response.Balancers {
		config := balancerConfig{
			uses:       slices.Concat(b.Subnets, b.Groups),
			pool:       b.LoadBalancerName,
			port:       b.Port,
			targetPort: b.TargetPort,
			targets:    map[string]string{},
		}
		for _, id := range b.Instances {
			config.targets[id] = addressOf(id)
		}
		configs[strings.ToLower(b.DNSName)] = config
	}
	return configs, nil
}

func firstValue(document, element string) string { return append(xmlValues(document, element), "")[0] }

// setBalancers starts, updates and stops load balancers. configs is keyed by DNS name.
func (a *awsEmulator) setBalancers(configs map[string]balancerConfig) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, b := range a.balancers {
		if _, exists := configs[name]; !exists {
			b.stop()
			delete(a.balancers, name)
		}
	}

	for name, config := range configs {
		if a.balancers[name] == nil {
			a.lastAddress++
			address := fmt.Sprint("10.77.0.", 160+a.lastAddress)
			if _, err := a.lab.try("ip address replace " + address + "/24 dev nodes0"); err != nil {
				return err
			}
			a.balancers[name] = newEmulatedBalancer(address)
		}
		if err := a.balancers[name].update(config); err != nil {
			return err
		}
	}
	return nil
}

// startControlBalancer runs a load balancer that relies on health checks: every running instance is a target.
// It returns the address and port.
func (l *lab) startControlBalancer(aws *awsEmulator) string {
	const address, port = "127.0.0.9", "6443"
	b := newEmulatedBalancer(address)
	l.t.Cleanup(b.stop)

	kubetest.Run(l.t, "updating the control's targets", func(ctx context.Context) error {
		for backoff.Sleep(ctx, labPollInterval) {
			vms, err := aws.virtualMachines(ctx)
			if err != nil {
				return err
			}
			config := balancerConfig{port: port, targetPort: port, targets: map[string]string{}, checkPath: "/readyz", checkCodes: "200"}
			for _, vm := range vms {
				config.targets[vm.name] = vm.address
			}
			if err := b.update(config); err != nil {
				return err
			}
		}
		return nil
	})
	return net.JoinHostPort(address, port)
}

// emulatedBalancer forwards TCP connections to its healthy targets or, like an NLB, to all if none is healthy.
type emulatedBalancer struct {
	address string
	ctx     context.Context
	stop    context.CancelFunc

	mu        sync.Mutex
	current   balancerConfig
	listening bool
	// healthy and lastPassed are keyed like balancerConfig.targets.
	healthy, lastPassed map[string]bool
}

func newEmulatedBalancer(address string) *emulatedBalancer {
	b := &emulatedBalancer{address: address, healthy: map[string]bool{}, lastPassed: map[string]bool{}}
	b.ctx, b.stop = context.WithCancel(context.Background())
	go b.checkTargets()
	return b
}

func (b *emulatedBalancer) config() balancerConfig {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current
}

func (b *emulatedBalancer) update(config balancerConfig) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.current = config
	isGone := func(id string, _ bool) bool { return config.targets[id] == "" }
	maps.DeleteFunc(b.healthy, isGone)
	maps.DeleteFunc(b.lastPassed, isGone)
	if b.listening || config.port == "" {
		return nil
	}

	listener, err := net.Listen("tcp", net.JoinHostPort(b.address, config.port))
	if err != nil {
		return err
	}
	b.listening = true
	context.AfterFunc(b.ctx, func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go b.forward(conn)
		}
	}()
	return nil
}

func (b *emulatedBalancer) forward(client net.Conn) {
	defer client.Close()
	address := b.pickTarget()
	if address == "" {
		return
	}
	target, err := net.DialTimeout("tcp", address, emulatedCheckInterval)
	if err != nil {
		return
	}
	defer target.Close()

	go func() {
		_, _ = io.Copy(target, client) // Either side may end the connection.
		target.Close()
	}()
	_, _ = io.Copy(client, target)
}

func (b *emulatedBalancer) pickTarget() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	ids := slices.Collect(maps.Keys(b.current.targets))
	if healthy := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !b.healthy[id] }); len(healthy) > 0 {
		ids = healthy
	}
	if len(ids) == 0 {
		return ""
	}
	return net.JoinHostPort(b.current.targets[ids[rand.N(len(ids))]], b.current.targetPort)
}

func (b *emulatedBalancer) checkTargets() {
	ticker := time.NewTicker(emulatedCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-ticker.C:
		}

		config := b.config()
		for id, address := range config.targets {
			go func() { b.record(id, config.passes(b.ctx, net.JoinHostPort(address, config.targetPort))) }()
		}
	}
}

func (b *emulatedBalancer) record(id string, passed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lastPassed[id] == passed {
		b.healthy[id] = passed
	}
	b.lastPassed[id] = passed
}

// passes runs one health check.
func (c balancerConfig) passes(ctx context.Context, address string) bool {
	const timeout = emulatedCheckInterval - time.Second
	if c.checkPath == "" {
		conn, err := net.DialTimeout("tcp", address, timeout)
		return err == nil && conn.Close() == nil
	}

	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+c.checkPath, nil) // The URL is valid.
	response, err := (&http.Client{Transport: transport, Timeout: timeout}).Do(request)
	if err != nil {
		return false
	}
	response.Body.Close()

	status := strconv.Itoa(response.StatusCode)
	return slices.ContainsFunc(strings.Split(c.checkCodes, ","), func(codes string) bool {
		first, last, _ := strings.Cut(codes, "-")
		return first <= status && status <= cmp.Or(last, first)
	})
}

// describeHealth returns the result of DescribeTargetHealth or DescribeInstanceHealth.
func (b *emulatedBalancer) describeHealth(action string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var targets, instances strings.Builder
	for id := range b.current.targets {
		targetState, instanceState := "unhealthy", "OutOfService"
		if b.healthy[id] {
			targetState, instanceState = "healthy", "InService"
		}
		fmt.Fprintf(&targets, "<member><Target><Id>%s</Id><Port>%s</Port></Target><TargetHealth><State>%s</State></TargetHealth></member>",
			id, b.current.targetPort, targetState)
		fmt.Fprintf(&instances, "<member><InstanceId>%s</InstanceId><State>%s</State></member>", id, instanceState)
	}

	if action == "DescribeInstanceHealth" {
		return "<InstanceStates>" + instances.String() + "</InstanceStates>"
	}
	return "<TargetHealthDescriptions>" + targets.String() + "</TargetHealthDescriptions>"
}
