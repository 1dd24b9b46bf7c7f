//go:build long

package capi_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	testcluster "fairlead.dev/fairlead/test/real/cluster"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

const machineFinalizer = "test.fairlead.dev/host"

// namespaceMachineSpec is the spec of a NamespaceMachine.
type namespaceMachineSpec struct {
	// ProvisionedAfter is Bootstrap to wait for the bootstrap data to finish, or Node to also wait
	// until the Node is visible through the Cluster's endpoint. Cluster API copies the addresses to
	// the Machine only afterward, and both steps need the endpoint.
	ProvisionedAfter string `json:"provisionedAfter"`
	// ReportUnreachableAddress lists another InternalIP before the host's address.
	ReportUnreachableAddress bool `json:"reportUnreachableAddress"`
}

// machineProvider is a Cluster API infrastructure provider whose Machines are hosts in Linux
// namespaces. Each host is used once. A NamespaceCluster is provisioned at once and has no endpoint.
type machineProvider struct {
	api     client.Client
	network *testcluster.Namespaces
	logf    func(format string, args ...any)
	// fail ends the test, because a host cannot recover from a failed bootstrap.
	fail func(error)

	mu   sync.Mutex
	free []testcluster.Host
	// instances holds the hosts that are in use, by the name of their NamespaceMachine.
	instances  map[string]*instance
	bootstraps sync.WaitGroup
}

// instance is a host that runs a Machine.
type instance struct {
	testcluster.Host
	// bootstrapped is closed when the bootstrap data has run successfully.
	bootstrapped chan struct{}
	cancel       context.CancelFunc
	providerID   string
}

// bootstrap runs a Machine's bootstrap data on a host, in the background. It calls fail if that fails before
// ctx ends.
func bootstrap(ctx context.Context, jobs *sync.WaitGroup, host testcluster.Host, providerID, data string, fail func(error)) *instance {
	ctx, cancel := context.WithCancel(ctx)
	i := &instance{Host: host, bootstrapped: make(chan struct{}), cancel: cancel, providerID: providerID}
	jobs.Go(func() {
		err := i.runCloudConfig(ctx, data)
		if err == nil {
			close(i.bootstrapped)
		} else if ctx.Err() == nil {
			fail(fmt.Errorf("bootstrapping %s: %w", host.Name(), err))
		}
	})
	return i
}

// run reconciles all objects periodically until ctx ends.
func (p *machineProvider) run(ctx context.Context) error {
	defer p.bootstraps.Wait()
	ticker := time.NewTicker(labPollInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}

		err := errors.Join(
			p.forEach(ctx, "NamespaceCluster", p.setProvisioned),
			p.forEach(ctx, "NamespaceMachine", p.reconcileMachine),
		)
		if err != nil && ctx.Err() == nil {
			p.logf("the infrastructure provider will retry: %v", err)
		}
	}
}

func (p *machineProvider) forEach(ctx context.Context, kind string, reconcile func(context.Context, *unstructured.Unstructured) error) error {
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(infraObject(kind+"List", "", "").GroupVersionKind())
	if err := p.api.List(ctx, list); err != nil {
		return err
	}

	var errs []error
	for i := range list.Items {
		errs = append(errs, reconcile(ctx, &list.Items[i]))
	}
	return errors.Join(errs...)
}

func isProvisioned(o *unstructured.Unstructured) bool {
	provisioned, _, _ := unstructured.NestedBool(o.Object, "status", "initialization", "provisioned")
	return provisioned
}

func (p *machineProvider) setProvisioned(ctx context.Context, o *unstructured.Unstructured) error {
	if isProvisioned(o) {
		return nil
	}
	p.logf("%s %s is provisioned", o.GetKind(), o.GetName())
	return p.api.Status().Patch(ctx, o, mergePatch(`{"status":{"initialization":{"provisioned":true}}}`))
}

func mergePatch(format string, args ...any) client.Patch {
	return client.RawPatch(client.Merge.Type(), fmt.Appendf(nil, format, args...))
}

func (p *machineProvider) reconcileMachine(ctx context.Context, o *unstructured.Unstructured) error {
	if o.GetDeletionTimestamp() != nil {
		return p.deleteMachine(ctx, o)
	}
	if isProvisioned(o) {
		return nil
	}

	machine, err := p.ownerOf(ctx, o)
	if machine == nil || machine.Spec.Bootstrap.DataSecretName == nil {
		return err
	}
	var parsed struct {
		Spec namespaceMachineSpec `json:"spec"`
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &parsed); err != nil {
		return err
	}

	host := p.running()[o.GetName()]
	if host == nil {
		return p.createMachine(ctx, o, machine)
	}
	if err := p.reportAddresses(ctx, o, parsed.Spec, host.IP()); err != nil {
		return err
	}

	select {
	case <-host.bootstrapped:
	default:
		return nil
	}
	if parsed.Spec.ProvisionedAfter == "Node" {
		if err := p.checkNode(ctx, machine, host.Name()); err != nil {
			return err
		}
	}

	if err := p.api.Patch(ctx, o, mergePatch(`{"spec":{"providerID":%q}}`, host.providerID)); err != nil {
		return err
	}
	return p.setProvisioned(ctx, o)
}

// ownerOf returns the Machine of a NamespaceMachine, or nil if it has none yet.
func (p *machineProvider) ownerOf(ctx context.Context, o client.Object) (*capiv1.Machine, error) {
	owner := metav1.GetControllerOf(o)
	if owner == nil || owner.Kind != "Machine" {
		return nil, nil
	}

	machine := &capiv1.Machine{}
	if err := p.api.Get(ctx, client.ObjectKey{Namespace: o.GetNamespace(), Name: owner.Name}, machine); err != nil {
		return nil, err
	}
	return machine, nil
}

// running returns the hosts that are in use, by the name of their NamespaceMachine.
func (p *machineProvider) running() map[string]*instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.instances)
}

// createMachine takes a free host and starts the Machine's bootstrap data on it.
func (p *machineProvider) createMachine(ctx context.Context, o *unstructured.Unstructured, machine *capiv1.Machine) error {
	data, err := readSecretValue(ctx, p.api, machine.Namespace, *machine.Spec.Bootstrap.DataSecretName)
	if err != nil {
		return err
	}
	if err := p.api.Patch(ctx, o, mergePatch(`{"metadata":{"finalizers":[%q]}}`, machineFinalizer)); err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.free) == 0 {
		p.fail(fmt.Errorf("no host is free for Machine %s", machine.Name))
		return nil
	}
	host := p.free[0]
	p.free = p.free[1:]
	p.instances[o.GetName()] = bootstrap(ctx, &p.bootstraps, host, "namespace://"+host.Name(), string(data), p.fail)
	p.logf("Machine %s runs on %s", machine.Name, host.Name())
	return nil
}

func (p *machineProvider) reportAddresses(ctx context.Context, o *unstructured.Unstructured, spec namespaceMachineSpec, ip netip.Addr) error {
	if _, reported, _ := unstructured.NestedSlice(o.Object, "status", "addresses"); reported {
		return nil
	}

	addresses := capiv1.MachineAddresses{{Type: capiv1.MachineInternalIP, Address: ip.String()}}
	if spec.ReportUnreachableAddress {
		unreachable := netip.AddrFrom4([4]byte{10, 99, 0, ip.As4()[3]})
		addresses = slices.Insert(addresses, 0, capiv1.MachineAddress{Type: capiv1.MachineInternalIP, Address: unreachable.String()})
	}
	list, err := json.Marshal(addresses)
	if err != nil {
		return err
	}
	return p.api.Status().Patch(ctx, o, mergePatch(`{"status":{"addresses":%s}}`, list))
}

// checkNode returns an error unless a Node is visible through the endpoint of the Machine's Cluster.
func (p *machineProvider) checkNode(ctx context.Context, machine *capiv1.Machine, node string) error {
	config, err := workloadConfig(ctx, p.api, machine.Namespace, machine.Spec.ClusterName)
	if err != nil {
		return err
	}
	config.Timeout = 5 * time.Second
	workload, err := corev1client.NewForConfig(config)
	if err != nil {
		return err
	}

	_, err = workload.Nodes().Get(ctx, node, metav1.GetOptions{})
	return err
}

// deleteMachine cuts the host's power, as deleting a virtual machine does.
func (p *machineProvider) deleteMachine(ctx context.Context, o *unstructured.Unstructured) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if host := p.instances[o.GetName()]; host != nil {
		host.cancel()
		if err := p.network.PowerOff(host.Host); err != nil {
			return err
		}
		delete(p.instances, o.GetName())
		p.logf("%s is powered off", host.Name())
	}

	return client.IgnoreNotFound(p.api.Patch(ctx, o, mergePatch(`{"metadata":{"finalizers":null}}`)))
}

// runCloudConfig implements the parts of cloud-init that the kubeadm bootstrap provider uses.
func (i *instance) runCloudConfig(ctx context.Context, data string) error {
	var config struct {
		Files    []struct{ Path, Permissions, Content string } `json:"write_files"`
		Commands []string                                      `json:"runcmd"`
	}
	data = strings.NewReplacer(
		"{{ ds.meta_data.provider_id }}", i.providerID,
		"{{ ds.meta_data.local_hostname }}", i.Name(),
		"{{ local_hostname }}", i.Name(),
	).Replace(data)
	if err := yaml.Unmarshal([]byte(data), &config); err != nil {
		return err
	}

	for _, f := range config.Files {
		_, err := testcluster.Run(ctx, i, f.Content, "install", "-D", "-m", cmp.Or(f.Permissions, "0644"), "/dev/stdin", f.Path)
		if err != nil {
			return err
		}
	}

	// The output goes to a file, because an open pipe would keep Run from returning when ctx ends.
	script := "exec >/var/log/cloud-init-output.log 2>&1\n" + strings.Join(config.Commands, "\n")
	_, err := testcluster.Run(ctx, i, "", "sh", "-c", script)
	return err
}

// workloadConfig returns the administrator's client configuration for a Cluster.
func workloadConfig(ctx context.Context, api client.Reader, namespace, cluster string) (*rest.Config, error) {
	kubeconfig, err := readSecretValue(ctx, api, namespace, cluster+"-kubeconfig")
	if err != nil {
		return nil, err
	}
	return clientcmd.RESTConfigFromKubeConfig(kubeconfig)
}

func readSecretValue(ctx context.Context, api client.Reader, namespace, name string) ([]byte, error) {
	secret := &corev1.Secret{}
	err := api.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, secret)
	return secret.Data["value"], err
}
