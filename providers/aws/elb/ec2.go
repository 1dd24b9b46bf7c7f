package elb

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	elbv2 "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2"
	"github.com/aws/smithy-go"
)

// The provider makes two read-only EC2 calls. It sends them itself, because the SDK's EC2 package
// has over a million lines and takes minutes to compile.

// maxFilterValues is EC2's limit on the filter values in one request, less one for the VPC.
const maxFilterValues = 199

// instances returns the primary private addresses, by instance ID, of the instances in the load
// balancer's VPC for which the named filter matches one of the values.
func (r *request) instances(ctx context.Context, filter string, values []string) (map[string]string, error) {
	addresses := map[string]string{}
	for chunk := range slices.Chunk(values, maxFilterValues) {
		query := url.Values{"Filter.1.Name": {"vpc-id"}, "Filter.1.Value.1": {r.lb.vpc}, "Filter.2.Name": {filter}}
		for i, v := range chunk {
			query.Set(fmt.Sprint("Filter.2.Value.", i+1), v)
		}
		for more := true; more; {
			var page struct {
				Instances []struct {
					ID      string `xml:"instanceId"`
					Address string `xml:"privateIpAddress"`
					State   string `xml:"instanceState>name"`
				} `xml:"reservationSet>item>instancesSet>item"`
				NextToken string `xml:"nextToken"`
			}
			if err := r.callEC2(ctx, "DescribeInstances", query, &page); err != nil {
				return nil, err
			}
			for _, i := range page.Instances {
				if i.Address != "" && i.State != "terminated" {
					addresses[i.ID] = i.Address
				}
			}
			query.Set("NextToken", page.NextToken)
			more = page.NextToken != ""
		}
	}
	return addresses, nil
}

// vpcRanges returns the IPv4 CIDRs of the load balancer's VPC.
func (r *request) vpcRanges(ctx context.Context) ([]netip.Prefix, error) {
	var out struct {
		Blocks []struct {
			CIDR  netip.Prefix `xml:"cidrBlock"`
			State string       `xml:"cidrBlockState>state"`
		} `xml:"vpcSet>item>cidrBlockAssociationSet>item"`
	}
	err := r.callEC2(ctx, "DescribeVpcs", url.Values{"VpcId.1": {r.lb.vpc}}, &out)
	var ranges []netip.Prefix
	for _, b := range out.Blocks {
		if b.State == "associated" {
			ranges = append(ranges, b.CIDR)
		}
	}
	return ranges, err
}

// callEC2 sends a request to the EC2 Query API, and decodes the XML response into out. Errors have
// the same types as the SDK's. It does not retry.
func (r *request) callEC2(ctx context.Context, action string, query url.Values, out any) (err error) {
	defer func() {
		if err != nil {
			err = &smithy.OperationError{ServiceID: "EC2", OperationName: action, Err: err}
		}
	}()
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_EC2"), aws.ToString(r.aws.BaseEndpoint))
	if endpoint == "" { // The SDK validates the Region and knows the domain of its partition.
		e, err := elbv2.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, elbv2.EndpointParameters{Region: &r.aws.Region})
		if err != nil {
			return err
		}
		endpoint = strings.Replace(e.URI.String(), "elasticloadbalancing", "ec2", 1)
	}
	query.Set("Action", action)
	query.Set("Version", "2016-11-15")
	body := []byte(query.Encode())
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(endpoint, "/")+"/", bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	credentials, err := r.aws.Credentials.Retrieve(ctx)
	if err != nil {
		return err
	}
	if err := v4.NewSigner().SignHTTP(ctx, credentials, req, fmt.Sprintf("%x", sha256.Sum256(body)), "ec2", r.aws.Region, time.Now()); err != nil {
		return err
	}
	resp, err := r.aws.HTTPClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	if resp.StatusCode == http.StatusOK {
		return xml.Unmarshal(body, out)
	}
	var failure struct {
		Code    string `xml:"Errors>Error>Code"`
		Message string `xml:"Errors>Error>Message"`
	}
	if xml.Unmarshal(body, &failure) != nil || failure.Code == "" {
		return fmt.Errorf("unexpected response %s", resp.Status)
	}
	return &smithy.GenericAPIError{Code: failure.Code, Message: failure.Message}
}
