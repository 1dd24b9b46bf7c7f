// Command replace measures how long "fairlead replace" takes to move many Services and Ingresses, relative to their
// first creation. Run it with `make bench-replace`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	className = "bench"
	// roundTimeout keeps a broken run from hanging.
	roundTimeout = 10 * time.Minute
)

func main() {
	var format report.Format
	flag.Var(&format, "o", "output format, text or json")
	objects := flag.Int("objects", 300, "number of Services, and of Ingresses")
	rounds := flag.Int("rounds", 3, "number of rounds, each with new clusters")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *objects, *rounds, format)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/replace:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, objects, rounds int, format report.Format) error {
	var creations, moves []float64
	for i := range rounds {
		creation, move, err := measureRound(ctx, objects)
		if err != nil {
			return err
		}
		logf("round %d: the creation took %s, and the move %s", i+1, creation.Round(time.Millisecond), move.Round(time.Millisecond))
		creations = append(creations, creation.Seconds())
		moves = append(moves, move.Seconds())
	}

	results := report.Report{IsTrial: report.IsAnyFlagSet("objects")}
	name := fmt.Sprintf("%d Services and %d Ingresses", objects, objects)
	results.Note(name+": first creation", "s", stats.Median(creations), "until all show their address")
	results.Note(name+": move", "s", stats.Median(moves), "the whole command, with its comparison and the agent's installation")
	results.AddRatio(name+": move, relative to the creation", stats.IntervalOf(stats.Ratios(moves, creations)), report.AtMost(1.5, 2), "")
	return errors.Join(results.Print(os.Stdout, format, nil), results.Err())
}

func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// measureRound creates the objects in one cluster, copies them to another, and moves the Tenant there.
func measureRound(ctx context.Context, objects int) (creation, move time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	root, err := testkit.ModuleRoot()
	if err != nil {
		return 0, 0, err
	}
	f, err := fleet.Start(ctx, fleet.Options{Binary: filepath.Join(root, "bin/fairlead"), Tenants: 2, Ingress: true, Logf: logf})
	defer func() { err = errors.Join(err, f.Stop(), f.Remove()) }()
	if err != nil {
		return 0, 0, err
	}
	if err := prepare(ctx, f); err != nil {
		return 0, 0, err
	}
	old, next := f.Tenants[0], f.Tenants[1]

	started := time.Now()
	if err := createObjects(ctx, old, objects); err != nil {
		return 0, 0, err
	}
	if err := poll.Until(ctx, 500*time.Millisecond, "all addresses", func(ctx context.Context) error { return checkServed(ctx, old) }); err != nil {
		return 0, 0, err
	}
	creation = time.Since(started)

	if err := createObjects(ctx, next, objects); err != nil {
		return 0, 0, err
	}
	flags := []string{"replace", old.Name(), "--from-kubeconfig=" + old.Kubeconfig(), "--to-kubeconfig=" + next.Kubeconfig()}
	flags = append(flags, fmt.Sprint("--target-cidr=", netip.PrefixFrom(next.Nodes()[0].Address, 24).Masked()))
	err = poll.Until(ctx, time.Second, "the new cluster's endpoints", func(ctx context.Context) error {
		return runCommand(f.InstallCommand(ctx, append(flags, "--dry-run")...))
	})
	if err != nil {
		return 0, 0, err
	}

	started = time.Now()
	err = runCommand(f.InstallCommand(ctx, flags...))
	return creation, time.Since(started), err
}

// prepare joins the first cluster, gives its Tenant enough addresses, and starts the Pods in both clusters.
func prepare(ctx context.Context, f *fleet.Fleet) error {
	if _, err := f.UseInstalledAgents(ctx); err != nil {
		return err
	}
	tenant := f.Tenants[0].Name()
	pool := &v1alpha1.AddressPool{Name: className, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{f.Network.LargeRange().String()}}}
	class := &v1alpha1.LoadBalancerClass{Name: className}
	class.Spec = v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: fleet.ProxyPool}, AddressPools: []string{pool.Name}}

	return errors.Join(
		f.LiftQuota(ctx, tenant),
		f.Hub.API.Create(ctx, pool),
		f.Hub.API.Create(ctx, class),
		f.ApplyExample(ctx, f.Tenants[0].Cluster, "web.yaml"),
		f.ApplyExample(ctx, f.Tenants[1].Cluster, "web.yaml"),
		runCommand(f.InstallCommand(ctx, "join", tenant, "--ingress", "--tenant-kubeconfig="+f.Tenants[0].Kubeconfig())),
	)
}

func runCommand(command *exec.Cmd) error {
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("fairlead %s: %w\n%s", command.Args[1], err, out[max(len(out)-2000, 0):])
	}
	return nil
}

// createObjects creates Services one after another, as kubectl does, and an Ingress for each.
func createObjects(ctx context.Context, t *fleet.Tenant, count int) error {
	for i := range count {
		service := fleet.WebService(fmt.Sprint("web-", i), className)
		backend := networkingv1.IngressBackend{
			Service: &networkingv1.IngressServiceBackend{Name: service.Name, Port: networkingv1.ServiceBackendPort{Number: fleet.WebPort}},
		}
		path := networkingv1.HTTPIngressPath{Path: "/", PathType: new(networkingv1.PathTypePrefix), Backend: backend}
		rule := networkingv1.IngressRule{Host: service.Name + ".example.com"}
		rule.HTTP = &networkingv1.HTTPIngressRuleValue{Paths: []networkingv1.HTTPIngressPath{path}}
		ingress := &networkingv1.Ingress{Namespace: service.Namespace, Name: service.Name}
		ingress.Spec = networkingv1.IngressSpec{IngressClassName: new("fairlead"), Rules: []networkingv1.IngressRule{rule}}

		if err := errors.Join(t.API.Create(ctx, service), t.API.Create(ctx, ingress)); err != nil {
			return err
		}
	}
	return nil
}

// checkServed returns an error unless all Services are programmed, and all Ingresses have an address.
func checkServed(ctx context.Context, t *fleet.Tenant) error {
	services, ingresses := &v1.ServiceList{}, &networkingv1.IngressList{}
	if err := errors.Join(t.API.List(ctx, services, client.InNamespace(v1.NamespaceDefault)), t.API.List(ctx, ingresses)); err != nil {
		return err
	}
	for _, s := range services.Items {
		if s.Spec.Type == v1.ServiceTypeLoadBalancer && !meta.IsStatusConditionTrue(s.Status.Conditions, feedback.ConditionProgrammed) {
			return fmt.Errorf("the Service %s has the conditions %v", s.Name, s.Status.Conditions)
		}
	}
	for _, ingress := range ingresses.Items {
		if len(ingress.Status.LoadBalancer.Ingress) == 0 {
			return fmt.Errorf("the Ingress %s has no address", ingress.Name)
		}
	}
	return nil
}
