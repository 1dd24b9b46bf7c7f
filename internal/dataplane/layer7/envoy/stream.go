package envoy

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"time"

	discoveryv3 "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/protobuf/types/known/anypb"
)

const (
	clusterType  = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	endpointType = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
	secretType   = "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret"
	routeType    = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration"
	chainType    = "type.googleapis.com/envoy.config.listener.v3.FilterChain"
	listenerType = "type.googleapis.com/envoy.config.listener.v3.Listener"
)

type resource = discoveryv3.Resource

// newResource derives the version from the content, so that a restarted proxy resends nothing.
func newResource(typeURL, name string, encoded []byte) *resource {
	return &resource{Name: name, Version: contentHash(encoded), Resource: &anypb.Any{TypeUrl: typeURL, Value: encoded}}
}

func contentHash(encoded []byte) string {
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:12])
}

// stream is the protocol state of one delta xDS stream. Only one goroutine may use it.
type stream struct {
	grpc     discoveryv3.AggregatedDiscoveryService_DeltaAggregatedResourcesServer
	requests chan *discoveryv3.DeltaDiscoveryRequest

	clusters, endpoints, secrets, routes, chains, listeners *collection

	// envoyID is known after the first request. It stays empty if Envoy has no supervisor.
	envoyID string

	nonce int
	// unanswered holds the resources of each response that Envoy has yet to answer, by nonce.
	unanswered map[string][]*resource
}

// collection is the state of one type of resource.
type collection struct {
	typeURL string
	// wildcard is true if Envoy receives all resources instead of subscribing to names.
	wildcard bool
	// removable is true if Envoy must be told to remove a resource.
	removable bool
	// manual is true if a subscription alone does not send the resource.
	manual bool
	// batch is true if tenants cannot make a resource invalid. Otherwise each one gets a response of its
	// own, because Envoy rejects a response as a whole.
	batch bool
	// requested and answered are true after the first request and the first response.
	requested, answered bool
	subscribed          map[string]bool
	offered             map[string]*resource
	// held maps the resources that Envoy may have to their versions, or to "" if those are unknown.
	held map[string]string
	// awaited holds the resources that Envoy needs again, even if it has their current version.
	awaited map[string]bool
	// rejected holds Envoy's error for each resource whose last update failed.
	rejected map[string]string
}

// newStream wraps the xDS stream of a newly connected Envoy, and starts to receive its requests.
func newStream(grpc discoveryv3.AggregatedDiscoveryService_DeltaAggregatedResourcesServer) *stream {
	s := &stream{
		grpc:       grpc,
		requests:   make(chan *discoveryv3.DeltaDiscoveryRequest),
		unanswered: map[string][]*resource{},
		clusters:   &collection{typeURL: clusterType, wildcard: true, removable: true, batch: true},
		endpoints:  &collection{typeURL: endpointType, batch: true},
		secrets:    &collection{typeURL: secretType},
		routes:     &collection{typeURL: routeType},
		chains:     &collection{typeURL: chainType, removable: true, manual: true},
		listeners:  &collection{typeURL: listenerType, wildcard: true, removable: true},
	}
	for _, c := range s.collections() {
		c.subscribed = map[string]bool{}
		c.offered = map[string]*resource{}
		c.held = map[string]string{}
		c.awaited = map[string]bool{}
		c.rejected = map[string]string{}
	}
	go s.receive()
	return s
}

// receive forwards Envoy's requests to s.requests, and closes that when the stream ends.
func (s *stream) receive() {
	defer close(s.requests)
	for {
		request, err := s.grpc.Recv()
		if err != nil {
			return
		}
		select {
		case s.requests <- request:
		case <-s.grpc.Context().Done():
			return
		}
	}
}

func (s *stream) collections() []*collection {
	return []*collection{s.clusters, s.endpoints, s.secrets, s.routes, s.chains, s.listeners}
}

// serveUntil handles requests until wake is signaled.
func (s *stream) serveUntil(ctx context.Context, wake <-chan struct{}) error {
	for {
		if woken, err := s.step(ctx, wake); woken || err != nil {
			return err
		}
	}
}

// serveFor handles requests for the given time.
func (s *stream) serveFor(ctx context.Context, d time.Duration) error {
	elapsed := make(chan struct{})
	time.AfterFunc(d, func() { close(elapsed) })
	return s.serveUntil(ctx, elapsed)
}

// settle handles requests until Envoy has answered all responses and the conditions hold.
func (s *stream) settle(ctx context.Context, conditions ...func() bool) error {
	for len(s.unanswered) > 0 || slices.ContainsFunc(conditions, func(holds func() bool) bool { return !holds() }) {
		if _, err := s.step(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// step waits for one xDS request from Envoy and handles it, unless wake is signaled first.
func (s *stream) step(ctx context.Context, wake <-chan struct{}) (woken bool, err error) {
	select {
	case request, ok := <-s.requests:
		if !ok {
			return false, context.Canceled
		}
		if request.Node != nil {
			s.envoyID = request.Node.GetMetadata().GetFields()[idField].GetStringValue()
		}
		for _, c := range s.collections() {
			if c.typeURL == request.TypeUrl {
				s.handle(c, request)
			}
		}
		return false, nil
	case <-wake:
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// handle processes an xDS request from Envoy for one type of resource. The same request can accept or reject
// an earlier response, and change subscriptions. handle records which resources Envoy holds or has rejected,
// and sends the newly subscribed ones unless c is manual.
func (s *stream) handle(c *collection, request *discoveryv3.DeltaDiscoveryRequest) {
	for _, r := range s.unanswered[request.ResponseNonce] {
		if request.ErrorDetail == nil {
			delete(c.rejected, r.Name)
		} else {
			c.rejected[r.Name] = request.ErrorDetail.Message
			c.held[r.Name] = ""
		}
	}
	delete(s.unanswered, request.ResponseNonce)

	for _, name := range request.ResourceNamesUnsubscribe {
		delete(c.subscribed, name)
		delete(c.held, name)
	}
	var wanted []*resource
	for _, name := range request.ResourceNamesSubscribe {
		c.subscribed[name] = true
		delete(c.held, name)
		if r := c.offered[name]; r != nil && !c.manual {
			wanted = append(wanted, r)
		}
	}
	maps.Copy(c.held, request.InitialResourceVersions)
	c.requested = true
	s.offer(c, wanted...)
}

// offer makes xDS resources available to Envoy. It sends and returns those that Envoy wants and does not have
// in this version, and keeps all for later subscriptions. Envoy rejects a response as a whole, so each resource
// gets its own unless c.batch is set. Call settle to wait for Envoy's answers.
func (s *stream) offer(c *collection, resources ...*resource) (sent []*resource) {
	for _, r := range resources {
		c.offered[r.Name] = r
		if (c.wildcard || c.subscribed[r.Name]) && (c.held[r.Name] != r.Version || c.awaited[r.Name]) {
			c.held[r.Name] = r.Version
			delete(c.awaited, r.Name)
			sent = append(sent, r)
		}
	}
	size := 1
	if c.batch {
		size = max(len(sent), 1)
	}
	for chunk := range slices.Chunk(sent, size) {
		s.send(c, chunk, nil)
	}
	return sent
}

// resend sends a resource again if Envoy has it.
func (s *stream) resend(c *collection, name string) {
	if r := c.offered[name]; r != nil && c.held[name] == r.Version {
		s.send(c, []*resource{r}, nil)
	}
}

// holdsOthers reports whether Envoy may have any resource of c apart from the given ones.
func (s *stream) holdsOthers(c *collection, resources []*resource) bool {
	others := maps.Clone(c.held)
	for _, r := range resources {
		delete(others, r.Name)
	}
	return len(others) > 0
}

// retain withdraws all resources except keep. Envoy itself unsubscribes from those that are not
// removable, once nothing refers to them.
func (s *stream) retain(c *collection, keep []*resource) (removed []string) {
	c.offered = make(map[string]*resource, len(keep))
	for _, r := range keep {
		c.offered[r.Name] = r
	}
	maps.DeleteFunc(c.rejected, func(name, _ string) bool { return c.offered[name] == nil })
	maps.DeleteFunc(c.awaited, func(name string, _ bool) bool { return c.offered[name] == nil })
	if !c.removable {
		return nil
	}
	for name := range c.held {
		if c.offered[name] == nil {
			removed = append(removed, name)
		}
	}
	s.remove(c, removed)
	return removed
}

// remove withdraws resources of a removable collection.
func (s *stream) remove(c *collection, names []string) {
	for _, name := range names {
		delete(c.offered, name)
		delete(c.held, name)
		delete(c.rejected, name)
	}
	if len(names) > 0 {
		s.send(c, nil, names)
	}
}

// ensureFirstResponse sends an empty response if there has been none. A starting Envoy waits for one.
func (s *stream) ensureFirstResponse(c *collection) {
	if !c.answered {
		s.send(c, nil, nil)
	}
}

// send sends one xDS response, and records its nonce, so that settle waits for Envoy to accept or reject it.
func (s *stream) send(c *collection, resources []*resource, removed []string) {
	s.nonce++
	nonce := strconv.Itoa(s.nonce)
	s.unanswered[nonce] = resources
	c.answered = true
	// An error also ends Recv, which step reports.
	_ = s.grpc.Send(&discoveryv3.DeltaDiscoveryResponse{
		TypeUrl:          c.typeURL,
		Nonce:            nonce,
		Resources:        resources,
		RemovedResources: removed,
	})
}
