package app

import (
	"context"
	"log/slog"

	agenttraffic "fairlead.dev/fairlead/internal/agent/traffic"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	managertraffic "fairlead.dev/fairlead/internal/manager/traffic"
	proxytraffic "fairlead.dev/fairlead/internal/proxy/traffic"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// reportTraffic sends the proxy's traffic data to the manager until stop is called.
func (o *ProxyOptions) reportTraffic(
	hub *rest.Config, layer4 dataplane.Dataplane, routes *layer7.Dataplane, logs telemetry.LogSource,
) (stop func(), err error) {
	client, err := stream.NewClient(hub, stream.Manager)
	if err != nil {
		return nil, err
	}
	counters := map[stream.Layer]telemetry.CounterReader{stream.Layer7: routes}
	if reader, ok := layer4.(telemetry.CounterReader); ok {
		counters[stream.Layer4] = reader
	}
	return proxytraffic.Start(proxytraffic.Options{Proxy: o.Name, Manager: client, Counters: counters, Logs: logs, Logger: o.Logger}), nil
}

// addTrafficServer makes the leading manager collect and serve traffic data.
func (o *ManagerOptions) addTrafficServer(mgr manager.Manager, hub *rest.Config) error {
	if o.TrafficAddress == "" {
		return nil
	}
	aggregator := managertraffic.New(mgr.GetCache())
	if err := mgr.Add(aggregator); err != nil {
		return err
	}
	server, err := stream.NewServer(hub, stream.Manager, aggregator)
	if err != nil {
		return err
	}
	return serveStreams(mgr, o.TrafficAddress, server, func() bool { return wasElected(mgr) }, o.Logger)
}

// addTrafficServer makes every agent relay traffic data to the users of its cluster.
func (o *AgentOptions) addTrafficServer(mgr manager.Manager, tenant, hub *rest.Config) error {
	if o.TrafficAddress == "" {
		return nil
	}
	client, err := stream.NewClient(hub, stream.Manager)
	if err != nil {
		return err
	}
	server, err := stream.NewServer(tenant, stream.Agent, &agenttraffic.Relay{Manager: client, Tenant: o.HubNamespace, Logger: o.Logger})
	if err != nil {
		return err
	}
	return serveStreams(mgr, o.TrafficAddress, server, func() bool { return true }, o.Logger)
}

// serveStreams serves the WebSocket streams of traffic metrics and access logs on every replica while mgr runs.
// While active returns false, clients are told to try another replica. The certificate is self-signed, because the
// API server's Service proxy does not verify it.
func serveStreams(mgr manager.Manager, address string, server *stream.Server, active func() bool, log *slog.Logger) error {
	certificates, err := selfSignedTLSConfig()
	if err != nil {
		return err
	}
	return mgr.Add(unelectedRunnable(func(ctx context.Context) error {
		stop := serveWithRetry(func() (func(), error) {
			return serveHTTP(address, certificates, server.HTTPHandler(ctx, active), log)
		}, log)
		defer stop()

		<-ctx.Done()
		return nil
	}))
}
