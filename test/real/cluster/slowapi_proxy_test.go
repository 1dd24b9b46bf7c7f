//go:build long

package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	slowAPIPort = 16443
	maxAPIDelay = 5 * time.Second
	// apiDelaySkew makes most delays short. The mean is 0.6 s, and one in twelve exceeds 2.5 s.
	apiDelaySkew = 8
	// One of apiFailureOdds requests fails.
	apiFailureOdds = 10
	// noFaultsSeed turns all faults off.
	noFaultsSeed = 0
)

// redirectAPIService precedes kube-proxy's rules for the Service "kubernetes", which only Fairlead's Pods use.
const redirectAPIService = `for hook in prerouting output; do
	nft "table ip slowapi { chain $hook { type nat hook $hook priority -110; ip daddr 10.96.0.1 tcp dport 443 dnat to %s; }; }"
done`

type apiFault string

const (
	apiDelayed      apiFault = "delayed"
	apiRejected     apiFault = "rejected"
	apiReset        apiFault = "reset"
	apiResponseLost apiFault = "failed after the write"
	apiDown         apiFault = "outage"
)

// apiClient holds the faults of one component. They depend only on the seed and the order of its requests.
type apiClient struct {
	random *rand.Rand
	// failAt is the position of the failure among the current apiFailureOdds requests.
	requests, failAt int
	faults           map[apiFault]int
}

func (c *apiClient) next(method string) (apiFault, time.Duration) {
	position := c.requests % apiFailureOdds
	c.requests++
	if position == 0 {
		c.failAt = c.random.IntN(apiFailureOdds)
	}
	delay := time.Duration(math.Pow(c.random.Float64(), apiDelaySkew) * float64(maxAPIDelay))

	switch kind := c.random.IntN(4); {
	case position != c.failAt:
		return apiDelayed, delay
	case kind < 2 && method != http.MethodGet:
		return apiResponseLost, delay
	case kind%2 == 0:
		return apiRejected, delay
	default:
		return apiReset, delay
	}
}

// slowAPI is a reverse proxy that injects faults into Fairlead's requests to an API server. It uses that
// server's certificate, so the components need no configuration.
type slowAPI struct {
	env
	address string
	seed    uint64
	// asAdmin serves the clients with a certificate, and asCaller those with a token.
	asAdmin, asCaller http.Handler

	mu       sync.Mutex
	clients  map[string]*apiClient
	failures []string
	// available is canceled during an outage.
	available context.Context
	interrupt context.CancelFunc
}

func startSlowAPI(e env, network *cluster.Namespaces, seed uint64) *slowAPI {
	t, node := e.t, e.Nodes[0]
	config, err := clientcmd.BuildConfigFromFlags("", e.Kubeconfig)
	kubetest.Must(t, err)
	upstream, err := url.Parse(config.Host)
	kubetest.Must(t, err)
	admin, err := tls.X509KeyPair(config.CertData, config.KeyData)
	kubetest.Must(t, err)
	pair := []byte(e.on(node, "cat /etc/kubernetes/pki/apiserver.{crt,key}"))
	serving, err := tls.X509KeyPair(pair, pair)
	kubetest.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(config.CAData)
	listener, err := network.Listen(node, slowAPIPort)
	kubetest.Must(t, err)

	silent := log.New(io.Discard, "", 0)
	forward := func(certificates ...tls.Certificate) http.Handler {
		return &httputil.ReverseProxy{
			Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(upstream) },
			FlushInterval: -1,
			ErrorLog:      silent,
			Transport: &http.Transport{
				DialContext:         node.Dial,
				TLSClientConfig:     &tls.Config{RootCAs: roots, Certificates: certificates},
				MaxIdleConnsPerHost: 50,
				IdleConnTimeout:     30 * time.Second,
			},
		}
	}
	s := &slowAPI{
		env:      e,
		address:  listener.Addr().String(),
		seed:     seed,
		asAdmin:  forward(admin),
		asCaller: forward(),
		clients:  map[string]*apiClient{},
	}
	s.endOutage()

	server := &http.Server{
		Handler:   s,
		ErrorLog:  silent,
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{serving}, ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: roots},
	}
	go server.ServeTLS(listener, "", "")
	t.Cleanup(func() { server.Close() })
	for _, node := range e.Nodes {
		e.on(node, fmt.Sprintf(redirectAPIService, s.address))
	}
	return s
}

// beginOutage also ends the open requests, including watches.
func (s *slowAPI) beginOutage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.interrupt()
}

func (s *slowAPI) endOutage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.available, s.interrupt = context.WithCancel(context.Background())
}

// decide selects and records the fault of a request. The context ends at the next outage.
func (s *slowAPI) decide(component string, r *http.Request) (context.Context, apiFault, time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.clients[component]
	if c == nil {
		stream := uint64(crc32.ChecksumIEEE([]byte(s.Name + component)))
		c = &apiClient{random: rand.New(rand.NewPCG(s.seed, stream)), faults: map[apiFault]int{}}
		s.clients[component] = c
	}
	if s.available.Err() != nil {
		c.faults[apiDown]++
		return s.available, apiDown, 0
	}

	fault, delay := c.next(r.Method)
	c.faults[fault]++
	if fault != apiDelayed {
		at := time.Now().Add(delay).UTC().Format(time.TimeOnly)
		s.failures = append(s.failures, fmt.Sprintf("%s %s %s %s: %s", at, component, r.Method, r.URL.Path, fault))
	}
	return s.available, fault, delay
}

func (s *slowAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	program, _, _ := strings.Cut(r.UserAgent(), "/")
	next, component := s.asCaller, program
	if len(r.TLS.PeerCertificates) > 0 {
		next, component = s.asAdmin, "plugin"
	}
	if s.seed == noFaultsSeed || !strings.Contains(program, "fairlead") {
		next.ServeHTTP(w, r)
		return
	}

	available, fault, delay := s.decide(component, r)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	stop := context.AfterFunc(available, cancel)
	defer stop()
	if !backoff.Sleep(ctx, delay) {
		panic(http.ErrAbortHandler)
	}

	switch fault {
	case apiDelayed:
		next.ServeHTTP(w, r.WithContext(ctx))
	case apiRejected, apiDown:
		http.Error(w, "injected fault: "+string(fault), http.StatusServiceUnavailable)
	case apiResponseLost:
		next.ServeHTTP(httptest.NewRecorder(), r.WithContext(ctx))
		http.Error(w, "injected fault: "+string(fault), http.StatusGatewayTimeout)
	case apiReset:
		panic(http.ErrAbortHandler)
	}
}

// count returns how many requests of a component had one of the faults.
func (s *slowAPI) count(component string, faults ...apiFault) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.clients[component]; c != nil {
		for _, fault := range faults {
			n += c.faults[fault]
		}
	}
	return n
}

// expectFaults checks that neither the plugin nor one of the servers has bypassed s.
func (s *slowAPI) expectFaults(servers ...string) {
	for _, component := range servers {
		if s.count(component, apiDown) == 0 {
			s.t.Errorf("the outage of cluster %s did not affect %s", s.Name, component)
		}
	}

	var lostResponses int
	for _, component := range append(servers, "plugin") {
		if s.count(component, apiDelayed) == 0 || s.count(component, apiRejected, apiReset, apiResponseLost) == 0 {
			s.t.Errorf("cluster %s did not both delay and fail requests of %s", s.Name, component)
		}
		lostResponses += s.count(component, apiResponseLost)
	}
	if lostResponses == 0 && s.Cluster == s.hub {
		s.t.Error("no request to the hub failed after its write")
	}
}

func (s *slowAPI) logFaults() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for component, c := range s.clients {
		s.t.Logf("requests of %s to cluster %s: %v", component, s.Name, c.faults)
	}
	if s.t.Failed() {
		s.t.Logf("the last failures in cluster %s:\n%s", s.Name, strings.Join(s.failures[max(0, len(s.failures)-100):], "\n"))
	}
}
