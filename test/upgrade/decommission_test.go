//go:build long

package upgrade

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testDecommission runs `fairlead proxy decommission` twice: for a stopped proxy that keeps an
// address from being freed, and for a proxy that is serving traffic.
func (s *fixture) testDecommission() {
	s.t.Helper()
	ctx, p := s.t.Context(), s.Proxies[1]
	name, err := s.createService(ctx)
	kubetest.Must(s.t, err)
	a := s.mustWaitForService(ctx, name)
	kubetest.Must(s.t, p.Stop(ctx))
	kubetest.Must(s.t, s.deleteService(ctx, name))
	kubetest.Must(s.t, s.poll(ctx, s.Proxies[0].Name+" to confirm the address release", func(ctx context.Context) error {
		address, reports := &v1alpha1.Address{}, &v1alpha1.ProxyReportList{}
		if err := s.Hub.API.Get(ctx, client.ObjectKey{Name: a.String()}, address); err != nil {
			return err
		}
		if err := s.Hub.API.List(ctx, reports, client.InNamespace(s.tenant.Name())); err != nil {
			return err
		}
		for _, r := range reports.Items {
			if r.Name == s.Proxies[0].Name && slices.ContainsFunc(r.Addresses, func(e v1alpha1.ReportedAddress) bool {
				return e.Name == a.String() && e.State == v1alpha1.ReportedGone
			}) {
				return nil
			}
		}
		return fmt.Errorf("no confirmation in %d ProxyReports; the Address has phase %s", len(reports.Items), address.Spec.Phase)
	}))
	began := time.Now()
	kubetest.Must(s.t, s.decommission(ctx, p, time.Second))
	kubetest.Must(s.t, s.checkDecommissioned(ctx, p))
	left := time.Now()
	kubetest.Must(s.t, s.waitForRelease(ctx, a))
	s.t.Logf("decommissioning %s took %s; the address was released %s later", p.Name, left.Sub(began).Round(time.Millisecond), time.Since(left).Round(time.Millisecond))

	// After a restart, the proxy registers again and serves traffic.
	o, err := s.getProxy(ctx, p)
	kubetest.Must(s.t, err)
	kubetest.Must(s.t, p.Start())
	kubetest.Must(s.t, s.waitForNewInstance(ctx, p, o.Status.InstanceID))
	kubetest.Must(s.t, s.poll(ctx, "a response through "+p.Name, func(ctx context.Context) error {
		route := p.Route(s.web, webPort)
		_, err := route.Request(ctx, "/")
		return err
	}))

	// Decommission the running proxy. Open connections may drain until the timeout.
	route := p.Route(s.web, webPort)
	dial := route.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	open, err := dial(ctx, "tcp", route.Address.String())
	kubetest.Must(s.t, err)
	defer open.Close()
	p.DisableRestart()
	process := p.Process
	began = time.Now()
	const timeout = 3 * time.Second
	kubetest.Must(s.t, s.decommission(ctx, p, timeout))
	if took := time.Since(began); took < timeout {
		s.t.Errorf("%s was decommissioned after %s despite an open connection, want at least %s", p.Name, took, timeout)
	}
	kubetest.Must(s.t, process.Wait(ctx))
	kubetest.Must(s.t, s.checkDecommissioned(ctx, p))
	kubetest.Must(s.t, open.SetDeadline(time.Now().Add(2*time.Second)))
	if _, err := open.Write([]byte("GET / HTTP/1.1\r\nHost: web\r\n\r\n")); err == nil {
		_, err = open.Read(make([]byte, 1))
		if err == nil {
			s.t.Errorf("a connection still works after %s was decommissioned", p.Name)
		}
	}
}

// decommission runs `fairlead proxy decommission` on the proxy's host.
func (s *fixture) decommission(ctx context.Context, p *fleet.Proxy, timeout time.Duration) error {
	args := []string{"proxy", "decommission", "--timeout=" + timeout.String()}
	for _, flag := range p.Process.Command().Args {
		for _, same := range []string{"--name=", "--kubeconfig=", "--state-dir="} {
			if len(flag) > len(same) && flag[:len(same)] == same {
				args = append(args, flag)
			}
		}
	}
	return s.run(ctx, p, "decommission", args...)
}

// run runs the new binary on a proxy's host and waits for it to exit.
func (s *fixture) run(ctx context.Context, p *fleet.Proxy, name string, args ...string) error {
	c := testkit.Command{Name: name, Path: s.newBinary, Args: args, Host: p.Process.Command().Host, Log: filepath.Join(s.Dir, name+".log")}
	process, err := testkit.StartProcess(c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return process.Wait(ctx)
}

// checkDecommissioned returns an error unless the proxy is Decommissioned and refuses connections.
func (s *fixture) checkDecommissioned(ctx context.Context, p *fleet.Proxy) error {
	o, err := s.getProxy(ctx, p)
	if err != nil {
		return err
	}
	if o.Status.Phase != v1alpha1.ProxyDecommissioned {
		return fmt.Errorf("the phase of %s is %q", p.Name, o.Status.Phase)
	}
	return s.checkRefused(ctx, p, s.web)
}
