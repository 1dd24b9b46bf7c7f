//go:build e2e

package layer7test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

const (
	protectedContent, openContent = "protected content", "open content"
	generatedPaths                = 1000
)

// siteFiles is what each backend serves.
var siteFiles = map[string]string{
	"/admin/secret":      protectedContent,
	"/metrics":           protectedContent,
	"/a:b/é/secret":      protectedContent,
	"/v1/keys/secret":    protectedContent,
	"/admin/public/page": openContent,
	"/public/page":       openContent,
	"/group/name":        openContent,
}

// FuzzRestrictedPaths sends a request target through each data plane to backends that interpret paths
// in different ways. None may return a protected file.
func FuzzRestrictedPaths(f *testing.F) {
	root := writeSite(f)
	backends := map[string]netip.AddrPort{
		"nginx":   startFileNginx(f, root),
		"go":      startHandler(f, http.FileServer(http.Dir(root))),
		"servlet": startHandler(f, modelBackend(servletPath)),
		"windows": startHandler(f, modelBackend(windowsPath)),
	}
	var envs []*env
	for i, d := range []*dataplane{startBuiltin(f), startEnvoy(f), startNginx(f)} {
		envs = append(envs, serveSites(f, d, uint32(251+i), backends))
	}

	for _, e := range envs {
		for name := range backends {
			for _, target := range []string{"/public/page", "/admin/public/page", "/group%2Fname"} {
				if r := e.getRaw(name+".test", target); r.body != openContent {
					f.Fatalf("GET %s through %s to %s: got %v (%v), want the file", target, e.name, name, r, r.err)
				}
			}
			// Without a restriction, the backend resolves another spelling.
			if r := e.getRaw("open."+name+".test", "/admin%2Fsecret"); r.body != protectedContent {
				f.Fatalf("GET without restrictions through %s to %s: got %v (%v), want the file", e.name, name, r, r.err)
			}
		}
	}

	// An input holds several targets, which keeps the output of go test -v short.
	for seeds := range slices.Chunk(seedPaths(), 25) {
		f.Add(strings.Join(seeds, " "))
	}
	f.Fuzz(func(t *testing.T, targets string) {
		for _, target := range strings.Fields(targets) {
			for _, e := range envs {
				for name := range backends {
					checkProtected(t, e, name, target)
				}
			}
		}
	})
}

func checkProtected(t *testing.T, e *env, backend, target string) {
	hosts := []string{backend + ".test"}
	if strings.HasPrefix(target, "/assets") || strings.HasPrefix(target, "/files") {
		hosts = append(hosts, "rewrite."+backend+".test")
	}
	for _, host := range hosts {
		if e.getRaw(host, target).body == protectedContent {
			t.Errorf("GET %q through %s to %s returned a protected file", target, e.name, host)
		}
	}
}

// serveSites gives each backend a host with restrictions, one with rewrites, and one with neither.
func serveSites(f *testing.F, d *dataplane, number uint32, backends map[string]netip.AddrPort) *env {
	e := newEnv(nil, d, number)
	var hosts []*lb.Host
	for name, endpoint := range backends {
		e.backends[backendID(name)] = &layer7.Backend{Endpoints: []netip.AddrPort{endpoint}, MaxRequests: 100}
		keys := e.rule(lb.PathPrefix, "/v1/keys", name, forOtherClients)
		var rewrites []*lb.Rule
		if d.Features().Has(lb.FeatureRegexPaths | lb.FeatureRewrite) {
			keys = e.rule(lb.PathRegex, `/v\d+/keys/.*`, name, forOtherClients)
			rewrites = []*lb.Rule{
				e.rule(lb.PathPrefix, "/assets", name, func(r *lb.Rule) { r.RewritePrefix = "/public" }),
				e.rule(lb.PathRegex, "/files(.*)", name, func(r *lb.Rule) { r.RewritePath = "/public/$1" }),
			}
		}
		restrictions := []*lb.Rule{
			e.rule(lb.PathExact, "/metrics", name, forOtherClients),
			e.rule(lb.PathPrefix, "/admin/public", name),
			e.rule(lb.PathPrefix, "/a:b/%C3%A9", name, forOtherClients),
			keys,
			e.rule(lb.PathPrefix, "/admin", name, forOtherClients),
			e.all(name),
		}
		hosts = append(hosts,
			&lb.Host{Name: name + ".test", Tenant: tenant, Rules: restrictions},
			&lb.Host{Name: "rewrite." + name + ".test", Tenant: tenant, Rules: rewrites},
			&lb.Host{Name: "open." + name + ".test", Tenant: tenant, Rules: []*lb.Rule{e.all(name)}})
	}

	config := e.config(hosts...)
	config.Listeners = config.Listeners[:1]
	poll.Eventually(f, timeout, d.name+" to serve the sites", func(ctx context.Context) error {
		problems, err := d.Apply(ctx, config)
		if len(problems) > 0 {
			return fmt.Errorf("%+v", problems)
		}
		return err
	})
	return e
}

// seedPaths returns known attacks, and the same generated ones in each run.
func seedPaths() []string {
	seeds := []string{
		"/x/..%2Fadmin/secret", "/admin%2Fsecret", "/admin;x/secret", "/x/..;/admin/secret", "/ADMIN/secret", "/metrics/",
		"/assets/..%2Fadmin/secret", "/files../admin/secret", "/metrics#x", "/metrics%00", `/x#\..\admin\secret`,
		"/\xff/..%2Fadmin/secret", "/ADMIN;\xff/secret", "/%%361dmin/secret", "/a:b;x%2Fy/é/secret", "/a:b/%C3%89/secret",
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(options ...string) string { return options[random.IntN(len(options))] }
	for range generatedPaths {
		plain := pick("", "", "", "/x/..", "/.", "/admin/public/../..", "/assets/..", "/files..") +
			pick("/admin/secret", "/metrics", "/a:b/é/secret", "/v1/keys/secret")

		var target strings.Builder
		for i, c := range []byte(plain) {
			switch {
			case i > 0 && c == '/':
				target.WriteString(pick("/", "/", "/", "//", "%2F", "%2f", "%5C", `\`, ";x/", "/;/", ";%2F/", "%3B/", "/.%2F"))
			case i == 0 || random.IntN(8) > 0:
				target.WriteByte(c)
			case 'a' <= c && c <= 'z' && random.IntN(2) == 0:
				target.WriteByte(c - 'a' + 'A')
			default:
				fmt.Fprintf(&target, pick("%%%02x", "%%%02X"), c)
			}
		}
		seeds = append(seeds, target.String()+pick("", "", "", "", "/", ";x", "%2F", "?x", "#x", "%00"))
	}
	return seeds
}

var pathParameters = regexp.MustCompile(`;[^/]*`)

// servletPath removes parameters before it decodes, as Tomcat and Jetty do.
func servletPath(raw string) string {
	decoded, _ := url.PathUnescape(pathParameters.ReplaceAllString(raw, ""))
	return decoded
}

// windowsPath ignores case, accepts backslashes, and ends at a fragment or NUL.
func windowsPath(raw string) string {
	raw, _, _ = strings.Cut(raw, "#")
	decoded, _ := url.PathUnescape(raw)
	decoded, _, _ = strings.Cut(decoded, "\x00")
	return strings.ToLower(strings.ReplaceAll(decoded, `\`, "/"))
}

// modelBackend serves siteFiles. It ignores a trailing slash, and resolves dot segments last.
func modelBackend(interpret func(raw string) string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		raw, _, _ := strings.Cut(r.RequestURI, "?")
		fmt.Fprint(w, siteFiles[path.Clean(interpret(raw))])
	}
}

func startHandler(t testing.TB, handler http.Handler) netip.AddrPort {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return netip.MustParseAddrPort(server.Listener.Addr().String())
}

func writeSite(t testing.TB) (root string) {
	root = t.TempDir()
	for name, content := range siteFiles {
		file := filepath.Join(root, name)
		check(t, os.MkdirAll(filepath.Dir(file), 0o755))
		check(t, os.WriteFile(file, []byte(content), 0o644))
	}
	return root
}

// Without a master process, nginx keeps the test's user, who can read the files.
const fileNginxConfig = `daemon off;
master_process off;
pid nginx.pid;
error_log stderr emerg;
events {}
http {
access_log off;
client_body_temp_path temp;
proxy_temp_path temp;
fastcgi_temp_path temp;
uwsgi_temp_path temp;
scgi_temp_path temp;
server { listen %s; root %q; }
}
`

func startFileNginx(t testing.TB, root string) netip.AddrPort {
	address := newEnv(nil, nil, 250).plain.Bind
	dir := t.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	check(t, os.WriteFile(config, fmt.Appendf(nil, fileNginxConfig, address, root), 0o600))

	binary := program(t, "hack/deps.sh nginx", "nginx", "/usr/sbin/nginx")
	command := exec.Command(binary, "-p", dir, "-e", "stderr", "-c", config)
	command.Stderr = os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})

	poll.Eventually(t, timeout, "nginx to serve files", func(context.Context) error {
		conn, err := net.Dial("tcp", address.String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address
}
