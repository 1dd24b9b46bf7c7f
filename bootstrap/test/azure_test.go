//go:build long

package test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cloud/azure"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/command"
	azfake "github.com/Azure/azure-sdk-for-go/sdk/azcore/fake"
	network "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v9/fake"
)

const (
	azurePassword = "azure-client-secret"
	azureSubnet   = "/subscriptions/sub/resourceGroups/net/providers/Microsoft.Network/virtualNetworks/vnet/subnets/nodes"
	azureBalancer = "/subscriptions/sub/resourceGroups/demo-rg/providers/Microsoft.Network/loadBalancers/demo-internal"
)

// azureCloud holds the state behind the SDK's fake servers. The test calls it from one goroutine at
// a time. The keys of its maps are "group/name".
type azureCloud struct {
	t         *testing.T
	network   *fake.ServerFactoryTransport
	ips       map[string]*network.PublicIPAddress
	balancers map[string]*network.LoadBalancer
	serial    int
	records   zone
}

// Do serves Microsoft Entra ID and DNS itself, and passes other requests to the fake servers.
func (c *azureCloud) Do(r *http.Request) (*http.Response, error) {
	w, lb := httptest.NewRecorder(), c.balancers["demo-rg/demo-internal"]
	const tenant = "https://login.microsoftonline.com/tenant"
	switch {
	case r.URL.Path == azureBalancer && r.Method != http.MethodGet && lb != nil && r.Header.Get("If-Match") != *lb.Etag:
		w.WriteHeader(http.StatusPreconditionFailed)
	case strings.Contains(strings.ToLower(r.URL.Path), "dnszones/"):
		c.records.azureAPI().ServeHTTP(w, r)
	case r.URL.Host == "management.azure.com":
		return c.network.Do(r)
	case r.Method == http.MethodGet:
		fmt.Fprintf(w, `{"tenant_discovery_endpoint": "%s/v2.0/.well-known/openid-configuration", "issuer": "%[1]s/v2.0",
			"authorization_endpoint": "%[1]s/authorize", "token_endpoint": "%[1]s/token"}`, tenant)
	case r.PostFormValue("client_secret") == azurePassword:
		fmt.Fprint(w, `{"access_token": "token", "expires_in": 3600}`)
	default:
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"error": "invalid_client"}`)
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

func (c *azureCloud) allocate(version *network.IPVersion) *string {
	c.serial++
	if *version == network.IPVersionIPv6 {
		return new(fmt.Sprint("2001:db8::", c.serial))
	}
	return new(fmt.Sprint("192.0.2.", c.serial))
}

func found[T any](response T) (r azfake.Responder[T], _ azfake.ErrorResponder) {
	r.SetResponse(http.StatusOK, response, nil)
	return r, azfake.ErrorResponder{}
}

func done[T any](response T) (r azfake.PollerResponder[T], _ azfake.ErrorResponder) {
	r.SetTerminalResponse(http.StatusOK, response, nil)
	return r, azfake.ErrorResponder{}
}

func absent[T any]() (r azfake.Responder[T], e azfake.ErrorResponder) {
	e.SetResponseError(http.StatusNotFound, "ResourceNotFound")
	return r, e
}

func (c *azureCloud) servers() *fake.ServerFactory {
	var f fake.ServerFactory
	ips, balancers := &f.PublicIPAddressesServer, &f.LoadBalancersServer
	ips.Get = func(_ context.Context, group, name string, _ *network.PublicIPAddressesClientGetOptions) (azfake.Responder[network.PublicIPAddressesClientGetResponse], azfake.ErrorResponder) {
		if ip := c.ips[group+"/"+name]; ip != nil {
			return found(network.PublicIPAddressesClientGetResponse{PublicIPAddress: *ip})
		}
		return absent[network.PublicIPAddressesClientGetResponse]()
	}
	ips.BeginCreateOrUpdate = func(_ context.Context, group, name string, ip network.PublicIPAddress, _ *network.PublicIPAddressesClientBeginCreateOrUpdateOptions) (azfake.PollerResponder[network.PublicIPAddressesClientCreateOrUpdateResponse], azfake.ErrorResponder) {
		if *ip.Properties.PublicIPAllocationMethod == network.IPAllocationMethodStatic {
			ip.Properties.IPAddress = c.allocate(ip.Properties.PublicIPAddressVersion)
		}
		c.ips[group+"/"+name] = &ip
		return done(network.PublicIPAddressesClientCreateOrUpdateResponse{PublicIPAddress: ip})
	}
	ips.BeginDelete = func(_ context.Context, group, name string, _ *network.PublicIPAddressesClientBeginDeleteOptions) (azfake.PollerResponder[network.PublicIPAddressesClientDeleteResponse], azfake.ErrorResponder) {
		delete(c.ips, group+"/"+name)
		return done(network.PublicIPAddressesClientDeleteResponse{})
	}
	balancers.Get = func(_ context.Context, group, name string, _ *network.LoadBalancersClientGetOptions) (azfake.Responder[network.LoadBalancersClientGetResponse], azfake.ErrorResponder) {
		if lb := c.balancers[group+"/"+name]; lb != nil {
			return found(network.LoadBalancersClientGetResponse{LoadBalancer: *lb})
		}
		return absent[network.LoadBalancersClientGetResponse]()
	}
	balancers.BeginCreateOrUpdate = func(_ context.Context, group, name string, lb network.LoadBalancer, _ *network.LoadBalancersClientBeginCreateOrUpdateOptions) (azfake.PollerResponder[network.LoadBalancersClientCreateOrUpdateResponse], azfake.ErrorResponder) {
		c.complete(&lb)
		c.balancers[group+"/"+name] = &lb
		return done(network.LoadBalancersClientCreateOrUpdateResponse{LoadBalancer: lb})
	}
	balancers.BeginDelete = func(_ context.Context, group, name string, _ *network.LoadBalancersClientBeginDeleteOptions) (azfake.PollerResponder[network.LoadBalancersClientDeleteResponse], azfake.ErrorResponder) {
		delete(c.balancers, group+"/"+name)
		return done(network.LoadBalancersClientDeleteResponse{})
	}
	f.SubnetsServer.Get = func(_ context.Context, _, _, name string, _ *network.SubnetsClientGetOptions) (azfake.Responder[network.SubnetsClientGetResponse], azfake.ErrorResponder) {
		subnet := network.Subnet{Properties: &network.SubnetPropertiesFormat{}}
		if name == "with-nat" {
			subnet.Properties.NatGateway = &network.SubResource{ID: new("gateway")}
		}
		return found(network.SubnetsClientGetResponse{Subnet: subnet})
	}
	return &f
}

// complete checks a load balancer's references and sets its read-only fields.
func (c *azureCloud) complete(lb *network.LoadBalancer) {
	c.serial++
	lb.Etag = new(fmt.Sprint(c.serial))
	frontends := map[string]*network.FrontendIPConfigurationPropertiesFormat{}
	for _, f := range lb.Properties.FrontendIPConfigurations {
		p := f.Properties
		if *p.Subnet.ID != azureSubnet {
			c.t.Errorf("frontend %s refers to the unknown subnet %s", *f.Name, *p.Subnet.ID)
		}
		if *p.PrivateIPAllocationMethod == network.IPAllocationMethodDynamic {
			p.PrivateIPAddress = c.allocate(p.PrivateIPAddressVersion)
		}
		p.InboundNatRules = nil
		frontends[azureBalancer+"/frontendIPConfigurations/"+*f.Name] = p
	}
	for _, r := range lb.Properties.InboundNatRules {
		if p := frontends[*r.Properties.FrontendIPConfiguration.ID]; p != nil {
			p.InboundNatRules = append(p.InboundNatRules, &network.SubResource{ID: new(azureBalancer + "/inboundNatRules/" + *r.Name)})
		} else {
			c.t.Errorf("rule %s refers to an unknown frontend", *r.Name)
		}
	}
}

func startAzure(t *testing.T) *simulator {
	c := &azureCloud{t: t, ips: map[string]*network.PublicIPAddress{}, balancers: map[string]*network.LoadBalancer{}}
	c.network = fake.NewServerFactoryTransport(c.servers())
	s := &simulator{
		zones: command.Zones{AzureDNS: azure.Connector{Transport: c}.Zone}, records: &c.records,
		clouds: command.Clouds{cluster.Azure: azure.Connector{Transport: c}.Connect},
		status: "type: Azure, azure: {networkResourceGroupName: net}", config: "azure: {region: westeurope, virtualNetwork: vnet, controlPlaneSubnet: nodes}",
		secret:   map[string]string{"azure_subscription_id": "sub", "azure_tenant_id": "tenant", "azure_client_id": "client", "azure_client_secret": azurePassword},
		password: azurePassword,
		flags:    "--platform azure --region westeurope --azure-network-resource-group net --azure-virtual-network vnet --subnet nodes",
		env:      map[string]string{},
		perSlot:  1,
		reserved: func() (out []string) {
			for _, ip := range c.ips {
				out = append(out, *ip.Properties.IPAddress)
			}
			for name, lb := range c.balancers {
				if len(lb.Properties.FrontendIPConfigurations) == 0 {
					out = append(out, "the empty load balancer "+name)
				}
				for _, f := range lb.Properties.FrontendIPConfigurations {
					if *f.Properties.PrivateIPAllocationMethod == network.IPAllocationMethodStatic {
						out = append(out, *f.Properties.PrivateIPAddress)
					}
				}
			}
			return out
		},
		attach: func(a address.Address, service bool) func() {
			if a.Scope == address.Private {
				p := c.balancers["demo-rg/demo-internal"].Properties.FrontendIPConfigurations[0].Properties
				p.LoadBalancingRules = []*network.SubResource{{ID: new(azureBalancer + "/loadBalancingRules/api")}}
				return func() { p.LoadBalancingRules = nil }
			}
			p, user := c.ips["demo-rg/"+a.Name].Properties, "other"
			if service {
				user = infraID
			}
			p.IPConfiguration = &network.IPConfiguration{ID: new(path.Join(path.Dir(azureBalancer), user, "frontendIPConfigurations/api"))}
			return func() { p.IPConfiguration = nil }
		},
		disown: func(a address.Address) { c.ips["demo-rg/"+a.Name].Tags = nil },
	}
	for key, value := range s.secret {
		s.env[strings.ToUpper(key)] = value
	}
	return s
}

func checkAzure(t *testing.T, s *simulator) {
	c := s.openShift(t, "Internal", "IPv4", "")
	c.succeed("reserve")
	for subnet, want := range map[string]bool{"nodes": true, "with-nat": false} {
		if out, err := c.run("check --pre --subnet " + subnet); err == nil || strings.Contains(out, "attach a NAT gateway") != want {
			t.Errorf("check of subnet %s: got %q and %v", subnet, out, err) // The address is unsuitable for the second subnet.
		}
	}
	c.fail("render --subnet other", "correct --subnet")
	s.secret["azure_client_secret"] += "-expired"
	s.openShift(t, "Internal", "IPv4", "").fail("reserve", "99_cloud-creds-secret.yaml")
}
