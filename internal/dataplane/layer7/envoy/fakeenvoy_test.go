package envoy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	discoveryv3 "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/test/framework/poll"
)

// fakeEnvoy is a delta xDS client that subscribes to resources as Envoy does, and rejects those that
// Envoy's generated validators reject. Package layer7test runs the real program.
type fakeEnvoy struct {
	t      *testing.T
	stream discoveryv3.AggregatedDiscoveryService_DeltaAggregatedResourcesClient
	stop   func()
	// refuse, if set, selects valid resources that are rejected too.
	refuse func(proto.Message) bool

	mu sync.Mutex
	// resources holds the accepted resources by type and name.
	resources map[string]map[string]*resource
	// subscribed holds the requested names by type.
	subscribed map[string][]string
	// updates holds "TYPE NAME" for each resource that was accepted since the last call of takeUpdates.
	updates []string
	// invalid holds the errors of the validators.
	invalid []error
}

// startServer returns a Server that waits for Envoy with the given Config, and its directory. The fake
// admin interface reports that all listeners are ready.
func startServer(t *testing.T, o Options, initial *layer7.Config) (*Server, string) {
	dir, err := os.MkdirTemp("", "envoy") // The path of t.TempDir can be too long for a socket.
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })

	socket, err := net.Listen("unix", filepath.Join(dir, adminSocket))
	must(t, err)
	admin := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/runtime" {
			fmt.Fprint(w, "{}")
			return
		}
		fmt.Fprint(w, "listener_manager.workers_started: 1\nlistener_manager.total_listeners_warming: 0\n")
	})}
	go admin.Serve(socket)
	t.Cleanup(func() { admin.Close() })

	o.SocketDir = dir
	server, err := New(o)
	must(t, err)
	t.Cleanup(func() { server.Close(context.Background()) })
	noWaiting, cancel := context.WithCancel(t.Context())
	cancel()
	server.Apply(noWaiting, initial)
	return server, dir
}

// expectEqual compares the printed forms of two values.
func expectEqual(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newFakeEnvoy(t *testing.T) *fakeEnvoy {
	e := &fakeEnvoy{t: t, resources: map[string]map[string]*resource{}}
	for _, typeURL := range resourceTypes {
		e.resources[typeURL] = map[string]*resource{}
	}
	return e
}

var resourceTypes = []string{listenerType, chainType, routeType, secretType, clusterType, endpointType}

// connect opens a stream to the Server in dir, and reports the resources that e already has.
func (e *fakeEnvoy) connect(server *Server, dir string) {
	connection, err := grpc.NewClient("unix://"+filepath.Join(dir, xdsSocket), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(e.t, err)
	e.stream, err = discoveryv3.NewAggregatedDiscoveryServiceClient(connection).DeltaAggregatedResources(context.Background())
	must(e.t, err)

	e.subscribed = e.references()
	for _, typeURL := range resourceTypes {
		versions := map[string]string{}
		for name, r := range e.resources[typeURL] {
			versions[name] = r.Version
		}
		e.send(&discoveryv3.DeltaDiscoveryRequest{
			TypeUrl:                 typeURL,
			ResourceNamesSubscribe:  e.subscribed[typeURL],
			InitialResourceVersions: versions,
		})
	}

	var running sync.WaitGroup
	running.Go(e.receive)
	e.stop = func() {
		connection.Close()
		running.Wait()
	}
	e.t.Cleanup(e.stop)
	poll.Eventually(e.t, time.Minute, "the Server to see Envoy", func(context.Context) error {
		server.mu.Lock()
		defer server.mu.Unlock()
		if len(server.sessions) == 0 {
			return errors.New("no session")
		}
		return nil
	})
}

func (e *fakeEnvoy) send(request *discoveryv3.DeltaDiscoveryRequest) {
	_ = e.stream.Send(request) // An error also ends receive.
}

func (e *fakeEnvoy) receive() {
	for {
		response, err := e.stream.Recv()
		if err != nil {
			return
		}
		answer := &discoveryv3.DeltaDiscoveryRequest{TypeUrl: response.TypeUrl, ResponseNonce: response.Nonce}
		if err := e.accept(response); err != nil {
			answer.ErrorDetail = status.New(codes.InvalidArgument, err.Error()).Proto()
		}
		e.send(answer)
	}
}

// accept applies all of a response or nothing, and then subscribes to the resources that it refers to.
func (e *fakeEnvoy) accept(response *discoveryv3.DeltaDiscoveryResponse) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range response.Resources {
		message := unpack(r.Resource)
		if err := validate(message); err != nil {
			e.invalid = append(e.invalid, err)
			return err
		}
		if e.refuse != nil && e.refuse(message) {
			return errors.New("refused by the test")
		}
	}

	for _, r := range response.Resources {
		e.resources[response.TypeUrl][r.Name] = r
		e.updates = append(e.updates, path.Ext(response.TypeUrl)[1:]+" "+r.Name)
	}
	for _, name := range response.RemovedResources {
		delete(e.resources[response.TypeUrl], name)
	}
	for typeURL, names := range e.references() {
		e.subscribe(typeURL, names)
	}
	return nil
}

// subscribe never unsubscribes, like an Envoy that is still draining connections.
func (e *fakeEnvoy) subscribe(typeURL string, names []string) {
	for _, name := range names {
		if !slices.Contains(e.subscribed[typeURL], name) {
			e.subscribed[typeURL] = append(e.subscribed[typeURL], name)
			e.send(&discoveryv3.DeltaDiscoveryRequest{TypeUrl: typeURL, ResourceNamesSubscribe: []string{name}})
		}
	}
}

// references returns the names that the bootstrap file and the resources refer to, by type.
func (e *fakeEnvoy) references() map[string][]string {
	names := map[string][]string{
		routeType: {validationTable},
	}
	for _, typeURL := range []string{listenerType, chainType, clusterType} {
		for _, r := range e.resources[typeURL] {
			addReferences(names, unpack(r.Resource))
		}
	}
	return names
}

func addReferences(names map[string][]string, root proto.Message) {
	listener, _ := root.(*listenerv3.Listener)
	cluster, _ := root.(*clusterv3.Cluster)
	visit(root, func(m proto.Message) {
		switch m := m.(type) {
		case *hcmv3.Rds:
			names[routeType] = append(names[routeType], m.RouteConfigName)
		case *clusterv3.Cluster_EdsClusterConfig:
			names[endpointType] = append(names[endpointType], cluster.Name)
		case *tlsv3.SdsSecretConfig:
			names[secretType] = append(names[secretType], m.Name)
		case *wrapperspb.StringValue:
			if listener.GetFcdsConfig() != nil && m.Value != closeChain {
				names[chainType] = append(names[chainType], m.Value)
			}
		}
	})
}

// get returns an accepted resource, or nil.
func (e *fakeEnvoy) get(typeURL, name string) proto.Message {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r := e.resources[typeURL][name]; r != nil {
		return unpack(r.Resource)
	}
	return nil
}

func (e *fakeEnvoy) names(typeURL string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.resources[typeURL]))
}

// chainsOfHosts returns the names of all filter chains except the gates.
func (e *fakeEnvoy) chainsOfHosts() []string {
	return slices.DeleteFunc(e.names(chainType), func(name string) bool { return strings.Contains(name, "/_gate/") })
}

func (e *fakeEnvoy) takeUpdates() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	updates := e.updates
	e.updates = nil
	return updates
}

// checkValid fails the test if the validators have rejected a resource.
func (e *fakeEnvoy) checkValid() {
	e.t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	must(e.t, errors.Join(e.invalid...))
}

func unpack(packed *anypb.Any) proto.Message {
	message, err := packed.UnmarshalNew()
	if err != nil {
		panic(err)
	}
	return message
}

// visit calls f for root and every message within it, including the contents of Any fields.
func visit(root proto.Message, f func(proto.Message)) {
	_ = protorange.Range(root.ProtoReflect(), func(values protopath.Values) error { // The callback never fails.
		if message, ok := values.Index(-1).Value.Interface().(protoreflect.Message); ok {
			f(message.Interface())
		}
		return nil
	})
}

// findAll returns the messages of one type that visit finds.
func findAll[M proto.Message](root proto.Message) (found []M) {
	visit(root, func(m proto.Message) {
		if typed, ok := m.(M); ok {
			found = append(found, typed)
		}
	})
	return found
}

// validate runs the generated validators, which do not look into Any fields by themselves. It also
// applies Envoy's rule that a domain occurs only once in a table.
func validate(root proto.Message) (err error) {
	domains := map[string]bool{}
	visit(root, func(m proto.Message) {
		if v, ok := m.(interface{ Validate() error }); ok && err == nil {
			err = v.Validate()
		}
		if host, ok := m.(*routev3.VirtualHost); ok {
			for _, domain := range host.Domains {
				if domains[domain] {
					err = fmt.Errorf("duplicate domain %q", domain)
				}
				domains[domain] = true
			}
		}
	})
	return err
}
