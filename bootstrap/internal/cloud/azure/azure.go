// Package azure reserves addresses and writes DNS records on Azure.
//
// Azure has no resource that reserves a private address. This package holds one as a frontend of
// the internal load balancer, which the cloud controller manager then reuses for the Services.
//
// The addresses and records are for a new cluster's API. Start at Connector.Connect and Connector.Zone.
package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/arm"
	azcloud "github.com/Azure/azure-sdk-for-go/sdk/azcore/cloud"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v9"
	"k8s.io/utils/ptr"
)

// pinPort is the port of an inbound NAT rule that has no backend. The rule marks a frontend as ours,
// because frontends have no tags. It also keeps the cloud controller manager from deleting the
// frontend together with the last Service.
const pinPort int32 = 65000

func pinName(frontend string) string { return frontend + "-" + address.OwnerTag }

// Connector creates clients. The zero value uses the SDK's HTTP client.
type Connector struct{ Transport policy.Transporter }

type cloud struct {
	ips                    *armnetwork.PublicIPAddressesClient
	balancers              *armnetwork.LoadBalancersClient
	subnets                *armnetwork.SubnetsClient
	cluster                *cluster.Cluster
	infraID, group, region string
	// internal is the name that the cloud controller manager gives the internal load balancer.
	internal             string
	internalID, subnetID string
}

// Connect returns the client with which fairlead-bootstrap reserves and releases Azure addresses for the load
// balancers of a cluster's API. It authenticates with the cluster's credentials file or the SDK's default
// credential chain.
func (o Connector) Connect(ctx context.Context, c *cluster.Cluster) (address.Cloud, error) {
	secret, err := c.Credentials()
	if err != nil {
		return nil, err
	}
	subscription := cmp.Or(c.Azure.Subscription, secret["azure_subscription_id"], os.Getenv("AZURE_SUBSCRIPTION_ID"))
	if subscription == "" || c.Region == "" {
		return nil, errors.New("the Azure subscription or region is unknown: set --azure-subscription and --region")
	}
	credential, options, err := o.authenticate(ctx, c, secret)
	if err != nil {
		return nil, err
	}
	clients, err := armnetwork.NewClientFactory(subscription, credential, options)
	if err != nil {
		return nil, err
	}
	id := func(group, path string) string {
		return fmt.Sprintf("/subscriptions/%s/resourceGroups/%s/providers/Microsoft.Network/%s", subscription, group, path)
	}
	internal := c.InfraID + "-internal"
	return &cloud{
		ips: clients.NewPublicIPAddressesClient(), balancers: clients.NewLoadBalancersClient(),
		subnets: clients.NewSubnetsClient(), cluster: c,
		infraID: c.InfraID, group: c.Azure.ResourceGroup, region: c.Region,
		internal: internal, internalID: id(c.Azure.ResourceGroup, "loadBalancers/"+internal),
		subnetID: id(c.Azure.NetworkResourceGroup, "virtualNetworks/"+c.Azure.VirtualNetwork+"/subnets/"+c.Subnet),
	}, nil
}

// authenticate uses the service principal in secret, or else the SDK's default credential chain. It requests a
// token at once, so that bad credentials fail here with advice, not in a later API call.
func (o Connector) authenticate(
	ctx context.Context, c *cluster.Cluster, secret map[string]string,
) (azcore.TokenCredential, *arm.ClientOptions, error) {
	environment, ok := map[string]azcloud.Configuration{
		"AzurePublicCloud":       azcloud.AzurePublic,
		"AzureUSGovernmentCloud": azcloud.AzureGovernment,
		"AzureChinaCloud":        azcloud.AzureChina,
	}[c.Azure.Cloud]
	if !ok {
		return nil, nil, fmt.Errorf("the Azure cloud %q is not supported: "+
			"correct --azure-cloud, or reserve the addresses yourself and pass them to render", c.Azure.Cloud)
	}

	options := azcore.ClientOptions{Cloud: environment, Transport: o.Transport}
	var credential azcore.TokenCredential
	var err error
	fix := "check " + c.CredentialsFile
	if password := secret["azure_client_secret"]; password != "" {
		credential, err = azidentity.NewClientSecretCredential(secret["azure_tenant_id"], secret["azure_client_id"], password,
			&azidentity.ClientSecretCredentialOptions{ClientOptions: options})
	} else {
		fix = `run "az login", or set AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET`
		credential, err = azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{ClientOptions: options})
	}
	if err == nil {
		_, err = credential.GetToken(ctx, policy.TokenRequestOptions{
			Scopes: []string{environment.Services[azcloud.ResourceManager].Audience + "/.default"},
		})
	}
	if err != nil {
		return nil, nil, fmt.Errorf("failed to authenticate to Azure: %s: %w", fix, err)
	}
	return credential, &arm.ClientOptions{ClientOptions: options}, nil
}

// HasOutbound reports whether the control plane's subnet has a NAT gateway or a default route.
//
// "check" asks this for a cluster without a public load balancer, because the internal load balancer takes away the
// default outbound access of its targets.
func (c *cloud) HasOutbound(ctx context.Context) (bool, error) {
	got, err := c.subnets.Get(ctx, c.cluster.Azure.NetworkResourceGroup, c.cluster.Azure.VirtualNetwork, c.cluster.Subnet,
		&armnetwork.SubnetsClientGetOptions{Expand: new("routeTable")})
	if err != nil {
		return false, err
	}
	p := value(got.Properties)
	// With UserDefinedRouting, the route can also come from a gateway by BGP, which the subnet does not show.
	if p.NatGateway != nil || c.cluster.Azure.OutboundType == "UserDefinedRouting" {
		return true, nil
	}
	return slices.ContainsFunc(value(value(p.RouteTable).Properties).Routes, func(r *armnetwork.Route) bool {
		hop := value(value(r.Properties).NextHopType)
		return value(value(r.Properties).AddressPrefix) == "0.0.0.0/0" &&
			hop != armnetwork.RouteNextHopTypeInternet && hop != armnetwork.RouteNextHopTypeNone
	}), nil
}

// Find implements address.Cloud. A public address is a public IP resource, and a private one is a frontend of the
// cluster's internal load balancer. A missing address is returned unchanged.
func (c *cloud) Find(ctx context.Context, a address.Address) ([]address.Address, error) {
	find := c.findPrivate
	if a.Scope == address.Public {
		find = c.findPublic
	}
	if err := find(ctx, &a); err != nil && !notFound(err) {
		return nil, err
	}
	if a.IP.IsValid() && cluster.FamilyOf(a.IP) != a.Family {
		a.Problem = fmt.Sprintf(`it is not an %s address; delete it and run "fairlead-bootstrap reserve"`, a.Family)
	}
	return []address.Address{a}, nil
}

// findPublic fills in a from the public IP resource of the same name. It sets Problem if the API's Service could
// not use the address, because another resource has it or its SKU is not Standard.
func (c *cloud) findPublic(ctx context.Context, a *address.Address) error {
	got, err := c.ips.Get(ctx, c.group, a.Name, nil)
	if err != nil {
		return err
	}
	p := value(got.Properties)
	a.Exists, a.Owned = true, c.owns(got.Tags)
	a.IP, _ = netip.ParseAddr(value(p.IPAddress)) // It is empty until Azure assigns one.
	if p.IPConfiguration != nil {
		id := value(p.IPConfiguration.ID)
		a.SetUser(id, strings.Contains(strings.ToLower(id), "/loadbalancers/"+c.infraID+"/"))
	}
	if p.NatGateway != nil {
		a.SetUser(value(p.NatGateway.ID), false)
	}
	if value(value(got.SKU).Name) != armnetwork.PublicIPAddressSKUNameStandard {
		a.Problem = `its SKU is not Standard; delete it and run "fairlead-bootstrap reserve"`
	}
	return nil
}

// findPrivate fills in a from the internal load balancer's frontend of the same name, if there is one. The frontend
// counts as created by this tool if it has the marker NAT rule (see pinPort), and as in use if it has any other
// rule.
func (c *cloud) findPrivate(ctx context.Context, a *address.Address) error {
	lb, err := c.getInternal(ctx)
	if err != nil {
		return err
	}
	f := frontend(lb, a.Name)
	if f == nil {
		return nil
	}
	a.Exists = true
	a.IP, _ = netip.ParseAddr(value(f.PrivateIPAddress)) // It is empty until Azure assigns one.
	for _, rule := range slices.Concat(f.LoadBalancingRules, f.InboundNatRules, f.InboundNatPools, f.OutboundRules) {
		if id := value(rule.ID); strings.HasSuffix(id, "/"+pinName(a.Name)) {
			a.Owned = true
		} else {
			// Rules on other ports do not keep the Services from using the frontend.
			a.SetUser(id, true)
		}
	}
	if subnet := value(value(f.Subnet).ID); !strings.EqualFold(subnet, c.subnetID) {
		a.Problem = fmt.Sprintf("it is in %s, not in %s; correct --subnet", subnet, c.subnetID)
	} else if value(f.PrivateIPAllocationMethod) != armnetwork.IPAllocationMethodStatic {
		a.Problem = fmt.Sprintf("it is not static; change the assignment of this frontend of load balancer %s", c.internal)
	}
	return nil
}

// Create reserves a static address for a load balancer of the cluster's API, and sets a.IP. The owner tag marks
// a public address as created by fairlead-bootstrap, which releases only its own.
func (c *cloud) Create(ctx context.Context, a *address.Address) error {
	if a.Scope == address.Private {
		return c.createPrivate(ctx, a)
	}
	poller, err := c.ips.BeginCreateOrUpdate(ctx, c.group, a.Name, armnetwork.PublicIPAddress{
		Location: &c.region, Tags: map[string]*string{address.OwnerTag: &c.infraID},
		SKU: &armnetwork.PublicIPAddressSKU{Name: new(armnetwork.PublicIPAddressSKUNameStandard)},
		Properties: &armnetwork.PublicIPAddressPropertiesFormat{
			PublicIPAllocationMethod: new(armnetwork.IPAllocationMethodStatic),
			PublicIPAddressVersion:   new(armnetwork.IPVersion(a.Family)),
		},
	}, nil)
	got, err := wait(ctx, poller, err)
	if err != nil {
		return err
	}
	a.IP, err = netip.ParseAddr(value(value(got.Properties).IPAddress))
	return err
}

// createPrivate reserves a private address by adding a frontend to the internal load balancer, which it creates if
// necessary. Azure has no separate resource for such an address. The frontend is dynamic at first, so that Azure
// chooses a free address without a race, and a second update makes it static.
func (c *cloud) createPrivate(ctx context.Context, a *address.Address) error {
	lb, err := c.getInternal(ctx)
	if notFound(err) {
		lb = armnetwork.LoadBalancer{
			Location: &c.region, Tags: map[string]*string{address.OwnerTag: &c.infraID},
			SKU:        &armnetwork.LoadBalancerSKU{Name: new(armnetwork.LoadBalancerSKUNameStandard)},
			Properties: &armnetwork.LoadBalancerPropertiesFormat{},
		}
	} else if err != nil {
		return err
	}
	p := lb.Properties
	p.FrontendIPConfigurations = append(p.FrontendIPConfigurations, &armnetwork.FrontendIPConfiguration{
		Name: &a.Name,
		Properties: &armnetwork.FrontendIPConfigurationPropertiesFormat{
			Subnet: &armnetwork.Subnet{ID: &c.subnetID}, PrivateIPAddressVersion: new(armnetwork.IPVersion(a.Family)),
			PrivateIPAllocationMethod: new(armnetwork.IPAllocationMethodDynamic),
		},
	})
	p.InboundNatRules = append(p.InboundNatRules, &armnetwork.InboundNatRule{
		Name: new(pinName(a.Name)),
		Properties: &armnetwork.InboundNatRulePropertiesFormat{
			FrontendIPConfiguration: &armnetwork.SubResource{ID: new(c.internalID + "/frontendIPConfigurations/" + a.Name)},
			Protocol:                new(armnetwork.TransportProtocolTCP), FrontendPort: new(pinPort), BackendPort: new(pinPort),
		},
	})
	if lb, err = c.putInternal(ctx, lb); err != nil {
		return err
	}
	f := frontend(lb, a.Name)
	if a.IP, err = netip.ParseAddr(value(value(f).PrivateIPAddress)); err != nil {
		return fmt.Errorf("load balancer %s has no address for the new frontend: %w", c.internal, err)
	}
	f.PrivateIPAllocationMethod = new(armnetwork.IPAllocationMethodStatic)
	_, err = c.putInternal(ctx, lb)
	return err
}

// Delete implements address.Cloud. It releases a private address by removing its frontend and marker NAT rule from
// the internal load balancer. If this tool created that load balancer and no frontends or load balancing rules
// remain, Delete removes the load balancer itself.
func (c *cloud) Delete(ctx context.Context, a address.Address) error {
	if a.Scope == address.Public {
		poller, err := c.ips.BeginDelete(ctx, c.group, a.Name, nil)
		_, err = wait(ctx, poller, err)
		return err
	}
	lb, err := c.getInternal(ctx)
	if err != nil {
		return err
	}
	p := lb.Properties
	p.FrontendIPConfigurations = slices.DeleteFunc(p.FrontendIPConfigurations, func(f *armnetwork.FrontendIPConfiguration) bool {
		return value(f.Name) == a.Name
	})
	p.InboundNatRules = slices.DeleteFunc(p.InboundNatRules, func(r *armnetwork.InboundNatRule) bool {
		return value(r.Name) == pinName(a.Name)
	})
	if len(p.FrontendIPConfigurations)+len(p.LoadBalancingRules) > 0 || !c.owns(lb.Tags) {
		_, err = c.putInternal(ctx, lb)
		return err
	}
	poller, err := c.balancers.BeginDelete(ifUnchanged(ctx, lb), c.group, c.internal, nil)
	_, err = wait(ctx, poller, err)
	return err
}

func (c *cloud) owns(tags map[string]*string) bool { return value(tags[address.OwnerTag]) == c.infraID }

func (c *cloud) getInternal(ctx context.Context) (armnetwork.LoadBalancer, error) {
	got, err := c.balancers.Get(ctx, c.group, c.internal, nil)
	got.Properties = new(value(got.Properties))
	return got.LoadBalancer, err
}

func (c *cloud) putInternal(ctx context.Context, lb armnetwork.LoadBalancer) (armnetwork.LoadBalancer, error) {
	poller, err := c.balancers.BeginCreateOrUpdate(ifUnchanged(ctx, lb), c.group, c.internal, lb, nil)
	got, err := wait(ctx, poller, err)
	return got.LoadBalancer, err
}

// ifUnchanged makes a request fail if another client, such as the cloud controller manager, has
// changed the load balancer since it was read.
func ifUnchanged(ctx context.Context, lb armnetwork.LoadBalancer) context.Context {
	if lb.Etag == nil {
		return ctx
	}
	return policy.WithHTTPHeader(ctx, http.Header{"If-Match": {*lb.Etag}})
}

func frontend(lb armnetwork.LoadBalancer, name string) *armnetwork.FrontendIPConfigurationPropertiesFormat {
	for _, f := range value(lb.Properties).FrontendIPConfigurations {
		if value(f.Name) == name {
			return f.Properties
		}
	}
	return nil
}

// wait takes the results of a Begin method and returns the result of the operation.
func wait[T any](ctx context.Context, poller *runtime.Poller[T], err error) (result T, _ error) {
	if err != nil {
		return result, err
	}
	return poller.PollUntilDone(ctx, &runtime.PollUntilDoneOptions{Frequency: 2 * time.Second})
}

// notFound is false for an unknown subscription, so that a typo does not look like a clean release.
func notFound(err error) bool {
	e, ok := errors.AsType[*azcore.ResponseError](err)
	return ok && e.StatusCode == http.StatusNotFound && e.ErrorCode != "SubscriptionNotFound"
}

func value[T any](p *T) T { return ptr.Deref(p, *new(T)) }
