package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"syscall"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/testkit"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

const (
	// heldConnections is the number of hosts whose open connections must survive the changes.
	heldConnections = 100
	// changeRounds is the planned number of changes in each fleet.
	changeRounds = 10

	// clearRounds is enough for Contour, whose rounds are slow, if the ratio is far from its goal.
	clearRounds = 3

	contourTLSAddress = "127.0.0.1:9443"
)

// startPair starts the fleets of b and previous, which share a backend.
func (b *bench) startPair(part string, previous *bench) {
	b.start(part)
	b.raiseRouteMemory()
	b.applyServices(services)

	previous.start(part + "-previous")
	previous.raiseRouteMemory()
	previous.applyServices(services)

	// A fleet that starts later would leave the backend's ports out of its range for node ports.
	b.startNginx(services)
}

// newPrevious returns a bench for the older build that baseline.sh has put in a directory of bin.
func (b *bench) newPrevious(name string) *bench {
	return &bench{ctx: b.ctx, checkout: cmp.Or(b.previous, binary(name)), dir: b.dir, hosts: b.hosts}
}

// https measures a new HTTPS host among many that each have their own certificate.
func (b *bench) https() {
	previous := b.newPrevious("baseline")
	defer previous.stop()
	b.startPair("https", previous)
	previousAddress := previous.addHTTPSHosts()
	address := b.addHTTPSHosts()

	var held []*tls.Conn
	for i := range heldConnections {
		conn := value(dialHost(b.ctx, address, hostname(routeName(i))))
		defer conn.Close()
		held = append(held, conn)
	}

	var before, now []float64
	var closed int
	for report.NeedsRound(len(now), min(b.rounds, changeRounds), httpsChangeBounds.EvaluateRatios(now, before)) {
		round := len(now)
		b.settle()
		before = append(before, previous.timeHTTPSHost(previousAddress, b.hosts+round, previous.addHTTPSHost))
		previous.settle()
		now = append(now, b.timeHTTPSHost(address, b.hosts+round, b.addHTTPSHost))
		closed += countClosed(held)
		progress("round %d: %.0f ms, previously %.0f ms", round+1, now[round], before[round])
	}

	b.addRatio(fmt.Sprintf("new HTTPS host among %d, relative to the previous build", b.hosts), now, before, "ms", httpsChangeBounds)
	b.results.AddFailures("failed requests on open connections to other hosts", closed, len(held)*len(now), report.None(), "")

	control := value(dialHost(b.ctx, previousAddress, hostname(routeName(0))))
	defer control.Close()
	previous.stop()
	closed = countClosed([]*tls.Conn{control})
	b.results.AddFailures("control: the same after Envoy is killed", closed, 1, report.Control(1), "")

	b.addHTTPSMemory("Envoy with HTTPS, just after adding the hosts", address, envoyChangedMemoryBounds)
	b.restartEnvoy("https")
	b.addHTTPSMemory("Envoy with HTTPS, started with the hosts", address, envoyHTTPSMemoryBounds)

	b.compareHTTPSWithContour(address, b.hosts+len(now))
}

func (b *bench) addHTTPSMemory(name, address string, bounds report.Bounds) {
	for i := range b.hosts {
		b.awaitHTTPS(address, i) // Envoy completes a cluster on its first request.
	}
	b.addMemory(name, b.envoy, bounds, "MiB", 1<<20)
}

func (b *bench) restartEnvoy(part string) {
	must(b.envoy.Kill())
	b.processes = slices.DeleteFunc(b.processes, func(p *testkit.Process) bool { return p == b.envoy })
	b.startOwnEnvoy(part)
}

// compareHTTPSWithContour adds hosts from the number first on. Contour is paused until Fairlead serves each
// one, so its time excludes the API writes.
func (b *bench) compareHTTPSWithContour(address string, first int) {
	contour := b.startContourForIngresses()
	resume := func(int) error { return syscall.Kill(contour.PID(), syscall.SIGCONT) }

	bounds := httpsToContourBounds
	var own, theirs []float64
	for report.NeedsRound(len(own), min(b.rounds, changeRounds), bounds.EvaluateRatios(own, theirs)) {
		round := len(own)
		b.settle()
		must(syscall.Kill(contour.PID(), syscall.SIGSTOP))
		own = append(own, b.timeHTTPSHost(address, first+round, b.addHTTPSHost))
		theirs = append(theirs, b.timeHTTPSHost(contourTLSAddress, first+round, resume))
		progress("round %d: %.0f ms, Contour %.0f ms", round+1, own[round], theirs[round])

		ratio := stats.IntervalOf(stats.Ratios(own, theirs))
		if len(own) >= clearRounds && ratio.High <= min(bounds.Goal/2, bounds.Limit) {
			break
		}
	}
	b.addRatio(fmt.Sprintf("new HTTPS host among %d, relative to Contour", b.hosts), own, theirs, "ms", bounds)
}

// addHTTPSHosts returns the address that serves them.
func (b *bench) addHTTPSHosts() string {
	createAll(0, b.hosts, b.addHTTPSHost)
	b.awaitIngresses(0, b.hosts)
	return fmt.Sprintf("%s:%d", b.address(), httpsPort)
}

func (b *bench) addHTTPSHost(i int) error {
	name := routeName(i)
	data, err := newKeyPair(hostname(name))
	if err != nil {
		return err
	}

	secret := &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: name}, Type: v1.SecretTypeTLS, Data: data}
	if err := b.tenant.API.Create(b.ctx, secret); err != nil {
		return err
	}
	return b.applyIngress(name, fmt.Sprint("static-", i%services), name)
}

// newKeyPair returns the data of a Secret. It uses ECDSA, because thousands of RSA keys take minutes.
func newKeyPair(host string) (map[string][]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	template.Subject.CommonName = host
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}

	chainPEM := pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: der})
	keyPEM, err := keyutil.MarshalPrivateKeyToPEM(key)
	return map[string][]byte{v1.TLSCertKey: chainPEM, v1.TLSPrivateKeyKey: keyPEM}, err
}

// timeHTTPSHost returns the milliseconds from the call of create until the host answers.
func (b *bench) timeHTTPSHost(address string, i int, create func(int) error) float64 {
	return b.timeChange(func() {
		must(create(i))
		b.awaitHTTPS(address, i)
	})
}

// timeChange waits until the fleet is idle, and returns the milliseconds that change takes.
func (b *bench) timeChange(change func()) float64 {
	b.settle()
	start := time.Now()
	change()
	return float64(time.Since(start)) / float64(time.Millisecond)
}

func (b *bench) awaitHTTPS(address string, i int) {
	host := hostname(routeName(i))
	b.every(5*time.Millisecond, host+" at "+address, func(ctx context.Context) error {
		conn, err := dialHost(ctx, address, host)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// dialHost returns a connection on which the host has presented its own certificate, and has answered.
func dialHost(ctx context.Context, address, host string) (*tls.Conn, error) {
	dialer := tls.Dialer{Config: &tls.Config{
		ServerName:         host,
		InsecureSkipVerify: true,
		CurvePreferences:   []tls.CurveID{tls.X25519},
		VerifyConnection: func(state tls.ConnectionState) error {
			if name := state.PeerCertificates[0].Subject.CommonName; name != host {
				return fmt.Errorf("got the certificate of %q", name)
			}
			return nil
		},
	}}
	opened, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	conn := opened.(*tls.Conn)
	if err := requestOn(conn); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// requestOn also fails if the server announces that it will close the connection.
func requestOn(conn *tls.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", conn.ConnectionState().ServerName); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	want := http.StatusOK
	if conn.RemoteAddr().String() == contourTLSAddress {
		want = http.StatusServiceUnavailable // Contour has found the route, but the Services have no Pods.
	}
	if response.StatusCode != want || response.Close {
		return fmt.Errorf("got status %s, closing: %t", response.Status, response.Close)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

func countClosed(conns []*tls.Conn) (closed int) {
	for _, conn := range conns {
		if requestOn(conn) != nil {
			closed++
		}
	}
	return closed
}

// startContourForIngresses lets Contour serve the tenant's Ingresses too, which saves creating them twice.
func (b *bench) startContourForIngresses() *testkit.Process {
	progress("starting Contour")
	must(testkit.Create(b.ctx, b.tenant.RESTConfig(), os.DirFS(binary("contour/crd"))))
	processes := b.runContour(b.tenant.Cluster, "--ingress-class-name=fairlead",
		"--envoy-service-https-address=127.0.0.1", "--envoy-service-https-port=9443")
	b.awaitHTTPS(contourTLSAddress, b.hosts-1)
	return processes[0]
}

// httpRoute measures a change to one of many HTTPRoutes.
func (b *bench) httpRoute() {
	previous := b.newPrevious("baseline")
	defer previous.stop()
	b.startPair("httproute", previous)
	previousURL := previous.addHTTPRoutes()
	url := b.addHTTPRoutes()

	var before, now []float64
	for report.NeedsRound(len(now), min(b.rounds, changeRounds), httpRouteChangeBounds.EvaluateRatios(now, before)) {
		round := len(now)
		b.settle()
		before = append(before, previous.timePathChange(previousURL, round))
		previous.settle()
		now = append(now, b.timePathChange(url, round))
		progress("round %d: %.0f ms, previously %.0f ms", round+1, now[round], before[round])
	}
	b.addRatio(fmt.Sprintf("HTTPRoute change among %d, relative to the previous build", b.hosts), now, before, "ms", httpRouteChangeBounds)
}

// addHTTPRoutes returns the URL that serves them.
func (b *bench) addHTTPRoutes() string {
	url := b.addGateway()
	createAll(0, b.hosts, func(i int) error { return b.applyPath(i, "before") })
	progress("waiting for %d HTTPRoutes", b.hosts)
	b.awaitAttached(b.hosts)
	b.await(url+"before", hostname(routeName(b.hosts-1)))
	return url
}

func (b *bench) timePathChange(url string, i int) float64 {
	return b.timeChange(func() {
		must(b.applyPath(i, "after"))
		b.await(url+"after", hostname(routeName(i)))
	})
}

func (b *bench) applyPath(i int, path string) error {
	const route = `{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: %s}, spec: {parentRefs: [{name: edge}],
  hostnames: [%s], rules: [{matches: [{path: {value: /%s}}], backendRefs: [{name: static-%d, port: 80}]}]}}`
	return b.apply(b.tenant.Cluster, route, routeName(i), hostname(routeName(i)), path, i%services)
}
