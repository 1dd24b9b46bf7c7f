// Package capi sets up the Cluster API controllers. They run in the manager, or in the agent
// of a management cluster whose hub is another cluster.
//
// The subpackage clusterendpoint gives a Cluster its control plane endpoint, and targetsync keeps Machines in
// the load balancer. The subpackages externalcontrolplane and unmanagedcluster implement Cluster API's
// provider contracts for clusters that another system runs. Start at Setup.
package capi

import (
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterendpoint"
	"fairlead.dev/fairlead/internal/manager/controller/capi/externalcontrolplane"
	"fairlead.dev/fairlead/internal/manager/controller/capi/targetsync"
	"fairlead.dev/fairlead/internal/manager/controller/capi/unmanagedcluster"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Names returns the names of all Cluster API controllers.
func Names() []string {
	return []string{clusterendpoint.Name, externalcontrolplane.Name, unmanagedcluster.Name, targetsync.Name}
}

// RemoteHub is the agent's view of a hub in another cluster.
type RemoteHub interface {
	targetsync.RemoteHub
	clusterendpoint.RemoteHub
	// PauseReason returns why the agent must not write to the management cluster now, or "".
	PauseReason() string
}

// Options configures the controllers.
type Options struct {
	// Controllers lists the controllers to run. Entries that are not in Names are ignored.
	Controllers []string
	Metrics     prometheus.Registerer
	Versions    *kube.Versions
	// ProxyTracker and Backends report the status of targets. They are nil when running in the agent.
	ProxyTracker *proxytracker.Tracker
	Backends     backend.Registry
	// AllowLocalControlPlanes lets ExternalControlPlanes use loopback and link-local addresses.
	AllowLocalControlPlanes bool
	// SourceRanges is clusterendpoint.Options.SourceRanges.
	SourceRanges []string
}

// Setup adds the controllers to the hub's manager.
func Setup(m *setup.Manager, o Options) error {
	_, err := add(m, o, contract.Manager(), nil)
	return err
}

// SetupRemote adds all controllers to the agent of a management cluster. The agent calls enqueue
// when the hub's status of a LoadBalancer changes. SetupRemote sets o.Controllers and o.Versions itself.
func SetupRemote(m *setup.Manager, hub RemoteHub, o Options) (enqueue func(types.NamespacedName), err error) {
	m.Paused = func() bool { return hub.PauseReason() != "" }
	o.Controllers = Names()
	o.Versions = kube.NewVersions()
	queue, err := add(m, o, contract.Agent(), hub)
	if err != nil {
		return nil, err
	}
	return func(key types.NamespacedName) { queue.AddAfter(key.Namespace, key.Name, targetsync.ReportDelay) }, nil
}

// add sets up the enabled controllers. It returns the queue of the targetsync controller, if that
// is enabled.
func add(m *setup.Manager, o Options, component contract.Component, hub RemoteHub) (queue *kube.Queue, err error) {
	reader, mapper := m.GetAPIReader(), m.GetRESTMapper()
	for _, name := range Names() {
		if !slices.Contains(o.Controllers, name) {
			continue
		}
		switch log := m.Logger.With("controller", name); name {
		case clusterendpoint.Name:
			err = clusterendpoint.New(clusterendpoint.Options{
				Logger: log, Client: m.Client, Reader: reader, Mapper: mapper, Component: component, RemoteHub: hub,
				Events: setup.Recorder[*unstructured.Unstructured](m, "Create"), SourceRanges: o.SourceRanges,
			}).SetupWithManager(m)
		case externalcontrolplane.Name:
			err = externalcontrolplane.New(externalcontrolplane.Options{Logger: log, Client: m.Client, Reader: reader, Mapper: mapper, Component: component, AllowLocal: o.AllowLocalControlPlanes}).SetupWithManager(m)
		case unmanagedcluster.Name:
			err = unmanagedcluster.New(unmanagedcluster.Options{Client: m.Client, Reader: reader, Mapper: mapper}).SetupWithManager(m, component)
		case targetsync.Name:
			r := targetsync.New(targetsync.Options{
				Logger: log, Client: m.Client, Cache: m.GetCache(), Reader: reader,
				Clusters:  clusterendpoint.New(clusterendpoint.Options{Logger: log, Client: m.Client, Reader: reader, Mapper: mapper}),
				RemoteHub: hub, ProxyTracker: o.ProxyTracker, Backends: o.Backends, Versions: o.Versions,
				Events: setup.Recorder[*clusterv1.LoadBalancer](m, "Release"), Now: time.Now,
				TargetEvents: setup.Recorder[client.Object](m, "Drain"),
			})
			o.Metrics.MustRegister(targetsync.NewCollector(r))
			queue, err = r.Queue, r.SetupWithManager(m)
		}
		if err != nil {
			return nil, fmt.Errorf("setting up controller %s: %w", name, err)
		}
	}
	return queue, nil
}
