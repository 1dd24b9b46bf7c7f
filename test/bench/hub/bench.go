package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/time/rate"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// concurrency is the number of clients that write objects in parallel.
	concurrency = 16
	namespace   = "default"
	port        = 8080
	// Fairlead implements benchClass. No controller implements otherClass, so Services of that class
	// measure the cost of Kubernetes alone.
	benchClass = "fairlead.dev/bench"
	otherClass = "example.com/other"
	// waitTimeout keeps a broken run from hanging. It is not a performance bound.
	waitTimeout = 3 * time.Minute
	// realTenantAddresses is the part of the address range that simulated tenants do not use.
	realTenantAddresses = 1024
)

// bench holds the state of one benchmark run.
type bench struct {
	*fleet.Fleet
	options options
	tenant  *fleet.Tenant
	events  *events
	// failures collects errors that are reported only after all measurements are done.
	failures []error
	// serviceCount is the number of Services that earlier measurements have left in the cluster.
	serviceCount int

	started time.Time
	// occasionally limits the progress messages of long steps.
	occasionally rate.Sometimes
	// auditEnd is how far the audit logs have been read.
	auditEnd offsets
	results  report.Report
	samples  []fleetSample
}

func newBench(ctx context.Context, f *fleet.Fleet, o options) (*bench, error) {
	b := &bench{Fleet: f, options: o, tenant: f.Tenants[0], started: time.Now()}
	b.results = report.Report{IsTrial: o.isTrial(), Progress: os.Stderr}
	b.occasionally.Interval = progressInterval
	b.auditEnd = make(offsets, len(b.controlPlanes()))

	pool := &v1alpha1.AddressPool{
		ObjectMeta: metav1.ObjectMeta{Name: "bench"},
		Spec:       v1alpha1.AddressPoolSpec{Ranges: []string{f.Network.LargeRange().String()}, SharingPolicy: v1alpha1.SharingNone},
	}
	if o.scale || o.fleet {
		pool.Spec.Ranges = []string{addressRange(f.Network.LargeRange().Addr(), realTenantAddresses)}
	}
	class := &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: "bench"},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: fleet.ProxyPool}, AddressPools: []string{"bench"}},
	}
	for _, o := range []client.Object{pool, class} {
		if err := f.Hub.API.Create(ctx, o); err != nil {
			return nil, fmt.Errorf("creating the benchmark's AddressPool and LoadBalancerClass: %w", err)
		}
	}
	objects, err := f.Network.Example("web.yaml")
	if err != nil {
		return nil, err
	}
	if err := b.tenant.Apply(ctx, objects...); err != nil {
		return nil, err
	}
	err = poll.Until(ctx, 50*time.Millisecond, "the Pods of Deployment web to be ready", func(ctx context.Context) error {
		d := &appsv1.Deployment{}
		if err := b.tenant.API.Get(ctx, client.ObjectKey{Namespace: namespace, Name: "web"}, d); err != nil {
			return err
		}
		if d.Status.ReadyReplicas != *d.Spec.Replicas {
			return fmt.Errorf("%d of %d replicas are ready", d.Status.ReadyReplicas, *d.Spec.Replicas)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	b.events, err = watchEvents(ctx, f)
	return b, err
}

func (b *bench) close() { b.events.stop() }

// progress prints a message with the time since the start.
func (b *bench) progress(format string, args ...any) {
	logf("%6s %s", time.Since(b.started).Round(time.Second), fmt.Sprintf(format, args...))
}

// newService returns a Service of type LoadBalancer that selects the Pods of the web example.
func newService(name, class string) *v1.Service {
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec: v1.ServiceSpec{
			Type:              v1.ServiceTypeLoadBalancer,
			LoadBalancerClass: ptr.To(class),
			Selector:          map[string]string{"app": "web"},
			Ports:             []v1.ServicePort{{Name: "http", Port: port}},
		},
	}
}

// forEach calls do for each item, with at most clients calls running in parallel.
func forEach[T any](items []T, clients int, do func(T) error) error {
	work := make(chan T)
	errs := make([]error, clients)
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			for item := range work {
				if err := do(item); err != nil && errs[i] == nil {
					errs[i] = err
				}
			}
		})
	}
	for _, item := range items {
		work <- item
	}
	close(work)
	all.Wait()
	return errors.Join(errs...)
}

func numberedNames(prefix string, n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("%s-%04d", prefix, i)
	}
	return out
}

// createAll creates the named Services with parallel clients and returns the elapsed time.
func (b *bench) createAll(ctx context.Context, names []string, class string, clients int) (time.Duration, error) {
	start := time.Now()
	err := forEach(names, clients, func(name string) error {
		if err := b.tenant.API.Create(ctx, newService(name, class)); err != nil {
			return fmt.Errorf("creating %s: %w", name, err)
		}
		return nil
	})
	return time.Since(start), err
}

// deleteAll deletes Services and waits until they are gone.
func (b *bench) deleteAll(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return forEach(names, concurrency, func(name string) error {
		s := newService(name, otherClass)
		if err := b.tenant.API.Delete(ctx, s); err != nil {
			return fmt.Errorf("deleting %s: %w", name, err)
		}
		return poll.Until(ctx, 20*time.Millisecond, name+" to be deleted", func(ctx context.Context) error {
			if err := b.tenant.API.Get(ctx, client.ObjectKeyFromObject(s), &v1.Service{}); !apierrors.IsNotFound(err) {
				return fmt.Errorf("got error %w, want NotFound", err)
			}
			return nil
		})
	})
}
