// Package gcp reserves regional addresses and writes DNS records on Google Cloud for a new cluster's API. Start at
// Connector.Connect for addresses, and at Connector.Zone for DNS.
package gcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"
	"google.golang.org/api/compute/v1"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
)

const (
	credentialsKey = "service_account.json"
	// sharedVIP lets the forwarding rules of two Services use one internal address.
	sharedVIP = "SHARED_LOADBALANCER_VIP"
)

// serviceRule matches the forwarding rules that the cloud controller manager names after the UID
// of a Service.
var serviceRule = regexp.MustCompile(`/forwardingRules/a[0-9a-f]{31}$`)

// Connector creates clients. The zero value uses Google's public endpoint.
type Connector struct{ Endpoint string }

type cloud struct {
	api             *compute.Service
	project, region string
	subnet          string
	// marker is the description of our addresses. Labels would need a second, non-atomic call.
	marker string
}

// Connect authenticates with the cluster's credentials file or Application Default Credentials.
func (o Connector) Connect(ctx context.Context, c *cluster.Cluster) (address.Cloud, error) {
	if c.GCP.Project == "" || c.Region == "" {
		return nil, errors.New("the GCP project or region is unknown: set --gcp-project and --region")
	}
	tokens, err := authenticate(ctx, c, compute.ComputeScope)
	if err != nil {
		return nil, err
	}
	api, err := compute.NewService(ctx, option.WithTokenSource(tokens), option.WithEndpoint(o.Endpoint))
	if err != nil {
		return nil, err
	}
	return &cloud{
		api: api, project: c.GCP.Project, region: c.Region, marker: address.OwnerTag + "=" + c.InfraID,
		subnet: fmt.Sprintf("projects/%s/regions/%s/subnetworks/%s", c.GCP.NetworkProject, c.Region, c.Subnet),
	}, nil
}

// authenticate fetches a first token, so that an error names the credentials as its cause.
func authenticate(ctx context.Context, c *cluster.Cluster, scope string) (oauth2.TokenSource, error) {
	tokens, err := tokenSource(ctx, c, scope)
	if err != nil {
		return nil, err
	}
	if _, err := tokens.Token(); err != nil {
		return nil, fmt.Errorf("failed to authenticate to GCP: check %s: %w", cmp.Or(c.CredentialsFile, "the Application Default Credentials"), err)
	}
	return tokens, nil
}

// tokenSource uses the service account key from the OpenShift install directory if there is one, and otherwise
// Application Default Credentials.
func tokenSource(ctx context.Context, c *cluster.Cluster, scope string) (oauth2.TokenSource, error) {
	secret, err := c.Credentials(credentialsKey)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		tokens, err := google.DefaultTokenSource(ctx, scope)
		if err != nil {
			return nil, fmt.Errorf(`found no GCP credentials: set GOOGLE_APPLICATION_CREDENTIALS, or run "gcloud auth application-default login": %w`, err)
		}
		return tokens, nil
	}
	config, err := google.JWTConfigFromJSON([]byte(secret[credentialsKey]), scope)
	if err != nil {
		// The parser's error can quote the key.
		return nil, fmt.Errorf("%s: data.%s is not a service account key: correct the file, or remove it to use Application Default Credentials", c.CredentialsFile, credentialsKey)
	}
	return config.TokenSource(ctx), nil
}

// Find implements address.Cloud. It looks up the address by name, and sets Problem if the API's Services could not
// use it, for example because it is in another subnet. A missing address is returned unchanged.
func (c *cloud) Find(ctx context.Context, a address.Address) ([]address.Address, error) {
	got, err := c.api.Addresses.Get(c.project, c.region, a.Name).Context(ctx).Do()
	if e, ok := errors.AsType[*googleapi.Error](err); ok && e.Code == http.StatusNotFound {
		return []address.Address{a}, nil
	} else if err != nil {
		return nil, err
	}
	a.Exists, a.Owned = true, got.Description == c.marker
	a.IP, _ = netip.ParseAddr(got.Address) // It is empty while the status is RESERVING.
	for _, user := range got.Users {
		a.SetUser(user, serviceRule.MatchString(user))
	}
	const fix = `; delete it and run "fairlead-bootstrap reserve"`
	switch {
	case a.Scope == address.Public && (got.AddressType != "EXTERNAL" || got.NetworkTier != "PREMIUM"):
		a.Problem = "it is not an EXTERNAL address in the PREMIUM tier" + fix
	case a.Scope == address.Private && got.Purpose != sharedVIP:
		a.Problem = "its purpose is not " + sharedVIP + fix
	case a.Scope == address.Private && !strings.HasSuffix(got.Subnetwork, c.subnet):
		a.Problem = fmt.Sprintf("it is in %s, not in %s; correct --subnet", got.Subnetwork, c.subnet)
	}
	return []address.Address{a}, nil
}

// Create implements address.Cloud. It reserves an external address, or an internal one that several Services can
// share, and stores the IP address that GCP chose in a.
func (c *cloud) Create(ctx context.Context, a *address.Address) error {
	want := &compute.Address{Name: a.Name, Description: c.marker, AddressType: "EXTERNAL", NetworkTier: "PREMIUM"}
	if a.Scope == address.Private {
		want = &compute.Address{Name: a.Name, Description: c.marker, AddressType: "INTERNAL", Purpose: sharedVIP, Subnetwork: c.subnet}
	}
	if err := c.run(ctx, c.api.Addresses.Insert(c.project, c.region, want).Context(ctx).Do); err != nil {
		return err
	}
	got, err := c.api.Addresses.Get(c.project, c.region, a.Name).Context(ctx).Do()
	if err != nil {
		return err
	}
	a.IP, err = netip.ParseAddr(got.Address)
	return err
}

func (c *cloud) Delete(ctx context.Context, a address.Address) error {
	return c.run(ctx, c.api.Addresses.Delete(c.project, c.region, a.Name).Context(ctx).Do)
}

// run starts an operation and waits for its result.
func (c *cloud) run(ctx context.Context, start func(...googleapi.CallOption) (*compute.Operation, error)) error {
	op, err := start()
	for err == nil && op.Status != "DONE" {
		// Wait blocks on the server, but can return before the operation is done.
		op, err = c.api.RegionOperations.Wait(c.project, c.region, op.Name).Context(ctx).Do()
	}
	if err != nil || op.Error == nil {
		return err
	}
	var messages []string
	for _, e := range op.Error.Errors {
		messages = append(messages, e.Code+": "+e.Message)
	}
	return errors.New(strings.Join(messages, "; "))
}
