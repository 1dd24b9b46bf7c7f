//go:build e2e

package dataplanetest_test

import (
	"flag"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer4/hybrid"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	"fairlead.dev/fairlead/test/framework/dataplanetest"
)

var update = flag.Bool("update", false, "regenerate the feature table from the test results")

func factories() []dataplanetest.Factory {
	return []dataplanetest.Factory{
		{
			Name: builtin.Name,
			New: func(o dataplanetest.Options) (dataplane.Dataplane, error) {
				ports := hostports.New(hostports.Options{Proxy: "test", Logger: o.Logger})
				return builtin.New(builtin.Options{Logger: o.Logger, Suspect: o.Suspect, Ports: ports}), nil
			},
			Addresses: dataplanetest.Local,
			Limits: map[string]string{
				"Crash":                "connections pass through the proxy process and close when it exits",
				"Upgrade":              "connections pass through the proxy process and close when it exits",
				"ProxyProtocolRestart": "connections pass through the proxy process and close when it exits",
			},
		},
		{
			Name: nftables.Name,
			New: func(o dataplanetest.Options) (dataplane.Dataplane, error) {
				ports := hostports.New(hostports.Options{Proxy: "test", Logger: o.Logger})
				kernel, err := nftables.New(nftables.Options{Logger: o.Logger, Ports: ports})
				if err != nil {
					return nil, err
				}
				userSpace := builtin.New(builtin.Options{Logger: o.Logger, Suspect: o.Suspect, Ports: ports})
				return hybrid.New(kernel, userSpace, ports), nil
			},
			Addresses: dataplanetest.Routed,
			Limits: map[string]string{
				"IdleTimeout":  "an idle connection expires silently, and the client is reset when it next sends",
				"ConnectRetry": "the kernel does not retry connections; a failed target is excluded once its health check fails",
			},
		},
	}
}

func TestMain(m *testing.M) { dataplanetest.Main(m, factories()) }

func TestDataplanes(t *testing.T) {
	dataplanetest.Run(t, factories(), dataplanetest.Page{Path: "../../../docs/reference/data-planes.md", Rewrite: *update})
}
