package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/testkit"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// InstalledAgent runs the agent that "fairlead join" or "fairlead replace" installs in a cluster. Simulated nodes run
// no containers, so it does the kubelet's part: it starts a process while the Deployment exists, and keeps a file
// in step with the Secret that holds the hub's kubeconfig.
type InstalledAgent struct {
	fleet  *Fleet
	tenant *Tenant

	mu sync.Mutex
	// process is nil while the cluster has no agent.
	process    *Component
	kubeconfig []byte
}

// UseInstalledAgents prepares a Fleet with two tenant clusters for "fairlead replace". It stops both agents, deletes
// the second cluster's Tenant, and returns an InstalledAgent for each cluster. Neither has an agent yet.
func (f *Fleet) UseInstalledAgents(ctx context.Context) ([]*InstalledAgent, error) {
	var agents []*InstalledAgent
	for _, t := range f.Tenants {
		if err := t.Agent.Stop(ctx); err != nil {
			return nil, err
		}
		agents = append(agents, &InstalledAgent{fleet: f, tenant: t})
	}
	if out, err := f.Command(ctx, "leave", f.Tenants[1].Name()).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("deleting the second Tenant: %w\n%s", err, out)
	}

	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	var all sync.WaitGroup
	for _, a := range agents {
		all.Go(func() { a.run(running) })
	}
	f.Defer(func() {
		stop()
		all.Wait()
	})
	return agents, nil
}

// InstallCommand returns a command that installs an agent, such as join, with the flags that a Fleet needs.
func (f *Fleet) InstallCommand(ctx context.Context, args ...string) *exec.Cmd {
	return f.Command(ctx, append(args, "--image=fairlead:test", "--server="+f.Hub.RESTConfig().Host)...)
}

func (a *InstalledAgent) run(ctx context.Context) {
	for backoff.Sleep(ctx, 50*time.Millisecond) {
		// An API server that a test has stopped does not stop the agent.
		if err := a.sync(ctx); err != nil && !errors.Is(err, syscall.ECONNREFUSED) && ctx.Err() == nil {
			a.fleet.options.Logf("running the agent of %s: %v", a.tenant.Name(), err)
		}
	}
}

func (a *InstalledAgent) sync(ctx context.Context) error {
	deployment, secret := &appsv1.Deployment{}, &v1.Secret{}
	err := a.tenant.API.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}, deployment)
	if err == nil {
		err = a.tenant.API.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-hub"}, secret)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if apierrors.IsNotFound(err) || deployment.DeletionTimestamp != nil {
		return a.stop(ctx)
	}
	if err != nil {
		return err
	}

	path := filepath.Join(a.fleet.Dir, a.tenant.Name()+"-installed.kubeconfig")
	if next := secret.Data["kubeconfig"]; !bytes.Equal(next, a.kubeconfig) {
		if err := errors.Join(os.WriteFile(path+".new", next, 0o600), os.Rename(path+".new", path)); err != nil {
			return err
		}
		a.kubeconfig = next
	}
	if a.process != nil {
		return nil
	}
	return a.start(ctx, deployment.Spec.Template.Spec.Containers[0].Args, path)
}

// start uses those of the Deployment's arguments that do not depend on a Pod's network or files.
func (a *InstalledAgent) start(ctx context.Context, deployed []string, hubKubeconfig string) error {
	own, err := a.fleet.writeKubeconfig(ctx, agentAccount(a.tenant.Cluster), nil)
	if err != nil {
		return err
	}

	args := slices.DeleteFunc(slices.Clone(deployed), func(arg string) bool {
		return strings.Contains(arg, "-address=") || slices.Contains([]string{"--leader-elect", "--metrics-secure"}, arg)
	})
	args = append(args, "--hub-kubeconfig="+hubKubeconfig, "--kubeconfig="+own,
		fmt.Sprintf("--kube-proxy-health-port=%d", a.tenant.KubeProxyPort()))

	command := testkit.Command{Name: "installed-agent-" + a.tenant.Name(), Path: a.fleet.Binary, Args: args}
	a.process, err = a.fleet.start(command, agentHost+slices.Index(a.fleet.Tenants, a.tenant)+1)
	return err
}

func (a *InstalledAgent) stop(ctx context.Context) error {
	if a.process == nil {
		return nil
	}
	process := a.process
	a.process = nil
	return process.Stop(ctx)
}

// Restart stops the agent's process, after which a new one starts.
func (a *InstalledAgent) Restart(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.stop(ctx)
}

// Log returns what the cluster's agents have logged.
func (a *InstalledAgent) Log() (string, error) {
	log, err := os.ReadFile(filepath.Join(a.fleet.Dir, "installed-agent-"+a.tenant.Name()+".log"))
	return string(log), err
}
