//go:build e2e

package layer7test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"google.golang.org/grpc"
)

// gate is a server that counts its requests, and answers them once open is closed.
type gate struct {
	requests atomic.Int64
	open     chan struct{}
}

func newGate() *gate { return &gate{open: make(chan struct{})} }

func (g *gate) serve(_ http.ResponseWriter, r *http.Request) {
	g.requests.Add(1)
	select {
	case <-g.open:
	case <-r.Context().Done():
	}
}

func (g *gate) await(e *env, requests int) {
	e.Helper()
	e.eventually(fmt.Sprint(requests, " waiting requests"), func() bool { return g.requests.Load() >= int64(requests) })
}

func TestSlowAuthenticator(t *testing.T) {
	t.Run("is asked once", func(t *testing.T) {
		e, slow := newEnvoyEnv(t, 200), newGate()
		e.apply(e.authenticatedHost(tenant, slow.serve))

		c := e.begin("blue.test", "/")
		slow.await(e, 1)
		time.AfterFunc(2*time.Second, func() { close(slow.open) })
		e.equal("status", readHeaders(c).status(), http.StatusOK)
		e.equal("questions", slow.requests.Load(), 1)
	})

	t.Run("is asked once during a restart", func(t *testing.T) {
		e, slow := newEnvoyEnv(t, 200), newGate()
		host := e.authenticatedHost(tenant, slow.serve)
		e.apply(host)

		before := e.begin("blue.test", "/")
		slow.await(e, 1)
		time.AfterFunc(300*time.Millisecond, func() { close(slow.open) })
		e.restart()
		during := e.begin("blue.test", "/")
		e.apply(host)

		e.equal("request before the restart", readHeaders(before).status(), http.StatusOK)
		e.equal("request during the restart", readHeaders(during).status(), http.StatusOK)
		e.equal("questions", slow.requests.Load(), 2)
	})

	t.Run("does not delay another tenant", func(t *testing.T) {
		e, slow := newEnvoyEnv(t, 200), newGate()
		e.apply(e.authenticatedHost(tenant, slow.serve), e.authenticatedHost("green", answerEmpty))

		const waiting = 1024
		for range waiting {
			e.begin("blue.test", "/", "A: "+strings.Repeat("a", 12_000))
		}
		slow.await(e, waiting)
		e.equal("lost requests", e.lostRequests("http://green.test/", 200), 0)
		e.equal("questions", slow.requests.Load(), waiting)
	})
}

func TestProxyCrashRepeatsOnlyPasswordChecks(t *testing.T) {
	e := newEnvoyEnv(t, 200)
	external, password := e.authenticatedHost("green", answerEmpty), e.tenantHost(tenant, answerEmpty)
	withPassword(password.Rules[0])
	e.applyConfig(e.configWithUsers(external, password))
	check(t, e.Close(t.Context()))

	// This server takes the proxy's place, and stops when it has received both questions.
	var questions atomic.Int64
	crashing := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); strings.HasSuffix(method, "/Check") {
			questions.Add(1)
		}
		<-stream.Context().Done()
		return stream.Context().Err()
	}))
	t.Cleanup(crashing.Stop)
	check(t, os.Remove(e.runtimeFile("xds.sock")))
	socket, err := net.Listen("unix", e.runtimeFile("xds.sock"))
	check(t, err)
	go crashing.Serve(socket)

	toExternal := e.begin(external.Name, "/")
	toPassword := e.begin(password.Name, "/", "Authorization: "+basicCredentials("ann:secret"))
	e.eventually("both questions", func() bool { return questions.Load() == 2 })
	crashing.Stop()
	e.Server = nil
	e.restart()
	e.applyConfig(e.configWithUsers(external, password))

	e.equal("status with an authenticator", readHeaders(toExternal).status(), http.StatusServiceUnavailable)
	e.equal("status with a password", readHeaders(toPassword).status(), http.StatusOK)
}

func TestTenantCannotBreakEnvoysConnectionToTheProxy(t *testing.T) {
	e, slow := newEnvoyEnv(t, 201), newGate()
	hostile := e.tenantHost(tenant, answerEmpty)
	hostile.Name = ""
	rule := hostile.Rules[0]
	rule.RequestHeaders.Set = []lb.Header{{Name: "x-forwarded-proto", Value: strings.Repeat("${header.a}", 6), Template: true}}
	longest := lb.Template(strings.Repeat("~", 512))
	rule.ResponseRewrites = slices.Repeat([]lb.ResponseRewrite{{Target: lb.RewriteLocation, From: longest, To: longest}}, 8)
	e.apply(hostile, e.authenticatedHost("green", slow.serve))

	const requests = 16 // Each worker has its own connection.
	var waiting []net.Conn
	for range requests {
		waiting = append(waiting, e.begin("green.test", "/"))
	}
	slow.await(e, requests)

	for range requests {
		readHeaders(e.begin("a.test", "/", "A: "+strings.Repeat("~", 30_000)))
		readHeaders(e.begin("a.test", "/", "A: \xff\t\x80"))
		readHeaders(e.begin(strings.Repeat("z", 30_000), "/"))
	}
	close(slow.open)
	for _, c := range waiting {
		e.equal("status of the other tenant", readHeaders(c).status(), http.StatusOK)
	}
	e.equal("questions of the other tenant", slow.requests.Load(), requests)
}

func TestEnvoyLogOmitsQueries(t *testing.T) {
	logFlag := regexp.MustCompile(`(--[a-z-]*log-level)[\s,"-]+([\w:,]*\w)`)
	for _, file := range []string{"proxy-envoy/envoy.yaml", "systemd/fairlead-envoy@.service"} {
		t.Run(file, func(t *testing.T) {
			shipped, err := os.ReadFile("../../../../config/" + file)
			check(t, err)
			path := filepath.Join(t.TempDir(), "envoy.log")
			args := []string{"--log-path", path}
			for _, flag := range logFlag.FindAllStringSubmatch(string(shipped), -1) {
				args = append(args, flag[1:]...)
			}

			e := newEnvoyEnv(t, 202, args...)
			e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) { r.MaxBodyBytes = 1 })))
			for _, body := range []io.Reader{strings.NewReader("long"), io.MultiReader(strings.NewReader("chunked"))} {
				e.equal("status", e.do(e.request(http.MethodPost, "http://a.test/?token="+secret, body)), "413")
			}

			e.restart()
			var text []byte
			e.eventually("the warning about the proxy's restart", func() bool {
				text, _ = os.ReadFile(path)
				return regexp.MustCompile(`stream to fairlead.xds closed`).Match(text)
			})
			if bytes.Contains(text, []byte(secret)) {
				t.Errorf("the log has a query:\n%s", text)
			}
		})
	}
}
