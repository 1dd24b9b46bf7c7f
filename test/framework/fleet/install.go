package fleet

import (
	"context"
	"errors"
	"sync"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/telemetry/stream"
)

// install installs the CRDs in the hub and the RBAC objects in all clusters.
func (f *Fleet) install(ctx context.Context) error {
	errs := make([]error, len(f.Tenants))
	var all sync.WaitGroup
	for i, t := range f.Tenants {
		all.Go(func() { errs[i] = f.installTenant(ctx, t) })
	}
	err := f.installHub(ctx)
	all.Wait()
	return errors.Join(append(errs, err)...)
}

func (f *Fleet) installTenant(ctx context.Context, t *Tenant) error {
	if err := rbac.InstallTenant(ctx, t.RESTConfig()); err != nil || !f.options.Ingress {
		return err
	}
	return rbac.InstallIngress(ctx, t.RESTConfig())
}

func (f *Fleet) installHub(ctx context.Context) error {
	err := f.Hub.install(ctx, crd.Install, rbac.InstallServiceBackend, rbac.InstallHub)
	if err != nil || f.options.PrepareHub == nil {
		return err
	}
	return f.options.PrepareHub(ctx, f.Hub)
}

// Reinstall installs Fairlead again after the hub's etcd was erased, and restarts every component
// with a new token. It does not restore LoadBalancers or Addresses; Fairlead must recover those
// itself.
func (f *Fleet) Reinstall(ctx context.Context) error {
	if err := f.installHub(ctx); err != nil {
		return err
	}
	if err := f.applyHub(ctx); err != nil {
		return err
	}
	if _, err := f.writeKubeconfig(ctx, f.managerAccount(), nil); err != nil {
		return err
	}
	if _, err := f.publishTraffic(ctx, f.Hub, stream.Manager, managerHost); err != nil {
		return err
	}
	if err := f.Manager.Restart(ctx); err != nil {
		return err
	}
	for _, p := range f.Proxies {
		if _, err := f.registerProxy(ctx, p.Name, p.relay); err != nil {
			return err
		}
		if err := p.Restart(ctx); err != nil {
			return err
		}
	}
	for _, t := range f.Tenants {
		if _, err := f.writeKubeconfig(ctx, f.tenantAccount(t.Name()), nil); err != nil {
			return err
		}
		if err := t.Agent.Restart(ctx); err != nil {
			return err
		}
	}
	return nil
}
