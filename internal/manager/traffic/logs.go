package traffic

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/origin"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	logBufferEntries = 500
	// logRefreshInterval is how soon a reader follows a change of its object's Routes.
	logRefreshInterval = 2 * time.Second
	// maxLoggedRoutes limits the Routes in one log subscription. It equals the number of parents that a
	// Gateway API route can have.
	maxLoggedRoutes = 32
)

type logReader struct {
	subscription stream.LogSubscription
	buffer       *telemetry.LogBuffer
}

// serveLogs streams the access logs of one tenant object, such as an Ingress. The proxies are subscribed to
// the object's Routes for as long as the reader stays connected.
func (a *Aggregator) serveLogs(ctx context.Context, session *stream.Session) error {
	object := session.Request.Selector
	if object.Tenant == "" {
		return stream.Refuse("access logs need the name of a tenant")
	}
	routes, err := a.routesOf(ctx, object)
	if err != nil {
		return err
	}
	if len(routes) == 0 {
		name := strings.TrimPrefix(object.Namespace+"/"+object.Name, "/")
		return stream.Refuse("%s %s is not served by Fairlead; check its name, its class and its events", object.Kind, name)
	}

	reader := &logReader{
		subscription: stream.LogSubscription{Tenant: object.Tenant, Routes: routes, Filter: session.Request.Filter},
		buffer:       telemetry.NewLogBuffer(logBufferEntries),
	}
	var id uint64
	a.changeDemand(func() {
		a.lastSubscription++
		id = a.lastSubscription
		a.logReaders[id] = reader
	})
	defer a.changeDemand(func() { delete(a.logReaders, id) })

	go a.refreshLogReader(ctx, reader, object)
	return session.SendLogs(ctx, reader.buffer)
}

// refreshLogReader first adds a batch without entries, which tells the client that its request was
// accepted. It then keeps the reader's Routes and its warning about missing proxies up to date until ctx is
// done.
func (a *Aggregator) refreshLogReader(ctx context.Context, reader *logReader, object telemetry.Selector) {
	warning := a.logWarning(object.Tenant)
	reader.buffer.Add(telemetry.LogBatch{Warning: warning})

	for backoff.Sleep(ctx, logRefreshInterval) {
		routes, err := a.routesOf(ctx, object)
		if err == nil && !slices.Equal(routes, reader.subscription.Routes) {
			a.changeDemand(func() { reader.subscription.Routes = routes })
		}
		if current := a.logWarning(object.Tenant); current != warning {
			warning = current
			reader.buffer.Add(telemetry.LogBatch{Warning: warning})
		}
	}
}

// logWarning returns why a tenant's access logs may be incomplete, or "".
func (a *Aggregator) logWarning(tenant string) string {
	if missing := a.missingProxies(tenant); len(missing) > 0 {
		return "these proxies are not reporting, so their requests are missing: " + strings.Join(missing, ", ")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.proxies) == 0 {
		return "no proxy is reporting its traffic"
	}
	return ""
}

// routesOf returns up to maxLoggedRoutes Routes that were generated from a tenant object, sorted by name.
func (a *Aggregator) routesOf(ctx context.Context, object telemetry.Selector) ([]lb.ObjectRef, error) {
	list := &v1alpha1.RouteList{}
	if err := a.hub.List(ctx, list, client.InNamespace(object.Tenant), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Routes: %w", err)
	}

	var routes []lb.ObjectRef
	for i := range list.Items {
		route := &list.Items[i]
		if origin.ObjectOf(lb.KindRoute, route) == telemetry.Object(object) {
			routes = append(routes, lb.ObjectRef{Kind: lb.KindRoute, Namespace: route.Namespace, Name: route.Name})
		}
	}
	slices.SortFunc(routes, func(a, b lb.ObjectRef) int { return cmp.Compare(a.Name, b.Name) })
	return routes[:min(len(routes), maxLoggedRoutes)], nil
}

// deliverLogs sanitizes a proxy's log entries, marks them with the proxy's name, and passes them to the
// reader of a subscription. It drops them if the reader has disconnected.
func (a *Aggregator) deliverLogs(proxy string, subscription uint64, batch telemetry.LogBatch) {
	var reader *logReader
	a.locked(func() { reader = a.logReaders[subscription] })
	if reader == nil {
		return
	}

	for i, entry := range batch.Entries {
		entry.Proxy = proxy
		batch.Entries[i] = entry.Sanitized()
	}
	if batch.Warning != "" {
		batch.Warning = "proxy " + proxy + ": " + batch.Warning
	}
	reader.buffer.Add(batch)
}
