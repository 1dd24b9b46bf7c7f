package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// baselineRBAC lets the manager in bin/baseline run with this checkout's RBAC roles. That version created a
// ClusterRole and a ClusterRoleBinding for each Tenant, which the manager may no longer do.
const baselineRBAC = `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: baseline-manager},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin},
  subjects: [{kind: ServiceAccount, namespace: fairlead-system, name: fairlead-manager}]}`

const (
	// httpPort and httpsPort are the ports of the fleet's shared LoadBalancer.
	httpPort, httpsPort = 8080, 8443
	// firstNodePort is the node port of the first Service that startBackend creates.
	firstNodePort = 30000
)

// start starts a hub, the tenant clusters, and a proxy for each HTTP data plane. The first is Envoy.
func (b *bench) start(part string, others ...string) {
	o := fleet.Options{Binary: filepath.Join(b.checkout, "bin", "fairlead"), Ingress: true, Tenants: 1, Profiles: true, Audit: part == "gateway", HTTPDataplanes: append([]string{"envoy"}, others...), Logf: func(string, ...any) {}}
	o.Traffic = true
	if part == "noisy" || strings.HasPrefix(part, "buffers") {
		o.Tenants = 2
	}
	if part == "idle" {
		o.Dataplane = "nftables"
	}
	if b.checkout == binary("baseline") {
		o.PrepareHub = func(_ context.Context, hub *fleet.Cluster) error { return b.apply(hub, baselineRBAC) }
	}
	if b.dir != "" {
		o.Dir = filepath.Join(b.dir, part)
	}
	var err error
	b.Fleet, err = fleet.Start(b.ctx, o)
	must(err)
	b.tenant = b.Tenants[0]
	must(b.LiftQuota(b.ctx, b.tenant.Name()))

	b.startOwnEnvoy(part)
}

// ownBootstrap returns the configuration file for the Envoy that the first proxy configures.
func (b *bench) ownBootstrap() string {
	sockets := filepath.Join(b.RuntimeDir(b.Proxies[0].Name), "envoy")
	shipped := value(os.ReadFile(filepath.Join(b.checkout, "config", "proxy-envoy", "envoy.json")))
	return b.write("envoy.json", strings.ReplaceAll(string(shipped), "/run/fairlead/envoy", sockets))
}

func (b *bench) startOwnEnvoy(part string) {
	memory := envoyMemory
	if strings.HasPrefix(part, "https") {
		memory *= 16 // Otherwise the many updates of the setup would make the proxy delay the measured ones.
	}
	if strings.HasPrefix(part, "buffers") {
		memory = buffersMemory
	}
	b.envoy = b.startEnvoy("envoy", b.ownBootstrap(), "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memory)))
}

func (b *bench) stop() {
	for _, p := range b.processes {
		_ = p.Kill()
	}
	if b.Fleet != nil {
		_, _ = b.Stop(), b.Remove()
	}
	b.Fleet, b.processes = nil, nil
}

func cpuTime(p *testkit.Process) time.Duration {
	var t unix.Timespec
	must(unix.ClockGettime(int32(^p.PID()<<3|2), &t)) // the clock ID of clock_getcpuclockid(3)
	return time.Duration(t.Nano())
}

// readProfile returns a profile of the first proxy. query follows /debug/pprof/ in its URL.
func (b *bench) readProfile(query string) string {
	response := value(http.Get(fmt.Sprintf("http://%s/debug/pprof/%s", b.Proxies[0].Debug, query)))
	defer response.Body.Close()
	return string(value(io.ReadAll(response.Body)))
}

// saveProfile keeps a profile if -dir is set.
func (b *bench) saveProfile(name, query string) {
	if b.dir != "" {
		b.write(name+".pprof", b.readProfile(query))
	}
}

func binary(name string) string { return filepath.Join(value(testkit.ModuleRoot()), "bin", name) }

// write creates a file and returns its path.
func (b *bench) write(name, content string) string {
	path := filepath.Join(b.Dir, name)
	must(os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (b *bench) output(command string, args ...string) string {
	out, err := exec.CommandContext(b.ctx, command, args...).CombinedOutput()
	if err != nil {
		must(fmt.Errorf("running %s: %w: %s", command, err, out))
	}
	return string(out)
}

func (b *bench) background(name, path string, args ...string) *testkit.Process {
	p := value(testkit.StartProcess(testkit.Command{Name: name, Path: path, Args: args, Log: filepath.Join(b.Dir, name+".log")}))
	b.processes = append(b.processes, p)
	return p
}

// startEnvoy discards any access log, so that the disk does not affect the results.
func (b *bench) startEnvoy(name, config string, args ...string) *testkit.Process {
	return b.background(name, "/bin/sh", append([]string{"-c", `exec "$0" "$@" >/dev/null`,
		binary("envoy"), "--config-path", config, "--disable-hot-restart", "--ignore-unknown-dynamic-fields",
		"--concurrency", "2", "--log-level", "warn"}, args...)...)
}

// startBackend creates the NodePort Services static-0, static-1 and so on. They have no Pods. An nginx
// answers on their node ports instead, because it takes less CPU time than simulated Pods.
func (b *bench) startBackend(services int) {
	b.applyServices(services)
	b.startNginx(services)
}

// startNginx answers on the node ports of the given number of Services.
func (b *bench) startNginx(services int) {
	listen := ""
	for i := range services {
		listen += fmt.Sprintf("listen %d;", firstNodePort+i)
	}
	b.background("backend", value(exec.LookPath("nginx")), "-e", "stderr", "-c", b.write("backend.conf", fmt.Sprintf(
		"daemon off; master_process off; pid %s/backend.pid; events { worker_connections 4096; } http { access_log off; keepalive_requests 1000000; server { %s return 200 ok; } }", b.Dir, listen)))
}

func (b *bench) applyServices(count int) {
	const service = `{apiVersion: v1, kind: Service, metadata: {name: static-%d}, spec: {type: NodePort, ports: [{port: 80, nodePort: %d}]}}`
	for i := range count {
		must(b.apply(b.tenant.Cluster, service, i, firstNodePort+i))
	}
}

// apply applies one object. The namespace defaults to "default".
func (b *bench) apply(c *fleet.Cluster, format string, args ...any) error {
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(fmt.Appendf(nil, format, args...), u); err != nil {
		return err
	}
	if u.GetNamespace() == "" {
		u.SetNamespace("default")
	}
	return c.Apply(b.ctx, u)
}

// applyIngress applies an Ingress that answers at hostname(name). secret may be empty.
func (b *bench) applyIngress(name, service, secret string) error {
	if secret != "" {
		secret = fmt.Sprintf("{hosts: [%s], secretName: %s}", hostname(name), secret)
	}
	return b.apply(b.tenant.Cluster, `{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, annotations: {nginx.ingress.kubernetes.io/ssl-redirect: "false"}},
  spec: {ingressClassName: fairlead, tls: [%s], rules: [{host: %s, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: %s, port: {number: 80}}}}]}}]}}`, name, secret, hostname(name), service)
}

func hostname(ingress string) string { return ingress + ".prod-eu.lb.example.com" }

// address returns the address of the shared LoadBalancer.
func (b *bench) address() (address netip.Addr) {
	b.until("an address", func(ctx context.Context) error {
		list := &v1alpha1.AddressList{}
		if err := b.Hub.API.List(ctx, list); err != nil || len(list.Items) != 1 {
			return fmt.Errorf("got %d Addresses and error %v", len(list.Items), err)
		}
		address = netip.MustParseAddr(list.Items[0].Name)
		return nil
	})
	return address
}

func (b *bench) until(description string, check func(context.Context) error) {
	b.every(100*time.Millisecond, description, check)
}

func (b *bench) every(interval time.Duration, description string, check func(context.Context) error) {
	ctx, cancel := context.WithTimeout(b.ctx, 5*time.Minute)
	defer cancel()
	must(poll.Until(ctx, interval, description, check))
}

func (b *bench) sleep(d time.Duration) {
	backoff.Sleep(b.ctx, d)
	must(b.ctx.Err())
}

// newClient returns a client that accepts any certificate, and sends host as the server name.
func newClient(host string, keepAlive bool) *http.Client {
	return &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: !keepAlive, TLSClientConfig: &tls.Config{ServerName: host, InsecureSkipVerify: true},
	}}
}

// post returns the response body. It uses POST because net/http retries a GET.
func post(ctx context.Context, c *http.Client, url, host string, headers ...string) (string, error) {
	return send(ctx, c, http.MethodPost, url, host, headers...)
}

// send returns the response body. Only a POST has a request body.
func send(ctx context.Context, c *http.Client, method, url, host string, headers ...string) (string, error) {
	var content io.Reader
	if method == http.MethodPost {
		content = strings.NewReader("x")
	}
	request, err := http.NewRequestWithContext(ctx, method, url, content)
	if err != nil {
		return "", err
	}
	request.Host = host
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		request.Header.Set(name, value)
	}

	response, err := c.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s for %s: status %s: %s", url, host, response.Status, body)
	}
	return string(body), err
}

// await requests url every 2 ms until it answers for host.
func (b *bench) await(url, host string, headers ...string) {
	c := newClient(host, true)
	defer c.CloseIdleConnections()
	b.every(2*time.Millisecond, host, func(ctx context.Context) error {
		_, err := post(ctx, c, url, host, headers...)
		return err
	})
}
