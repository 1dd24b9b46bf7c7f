//go:build long

package test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cloud/aws"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/command"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/route53"
)

var (
	reservationID = regexp.MustCompile(`scr-[0-9a-f]+`)
	nestedState   = regexp.MustCompile(`<state>\{[^<]*\bassociated[^<]*`)
)

// startMoto returns the URL of moto behind a proxy. The proxy applies the tags of a new subnet CIDR
// reservation, which moto drops, and repairs the state of a subnet's IPv6 range.
func startMoto(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	kubetest.Must(t, err)
	kubetest.Must(t, l.Close())
	_, port, _ := net.SplitHostPort(l.Addr().String())
	kubetest.StartProcess(t, testkit.Command{Path: "../../bin/moto_server", Args: []string{"-H", "127.0.0.1", "-p", port}, Env: []string{"MOTO_EC2_LOAD_DEFAULT_AMIS=false"}})
	poll.Eventually(t, kubetest.Timeout, "moto to listen", func(context.Context) error {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	post := func(r *http.Request, form url.Values) (int, []byte) {
		req := must(http.NewRequest(http.MethodPost, "http://"+l.Addr().String(), strings.NewReader(form.Encode())))
		req.Header = r.Header
		resp := must(http.DefaultClient.Do(req))
		defer resp.Body.Close()
		return resp.StatusCode, must(io.ReadAll(resp.Body))
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/2013-04-01/") { // Route 53
			httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Addr().String()}).ServeHTTP(w, r)
			return
		}
		creates := r.PostFormValue("Action") == "CreateSubnetCidrReservation"
		status, body := post(r, r.PostForm)
		if creates && r.PostFormValue("TagSpecification.1.ResourceType") == "subnet-cidr-reservation" {
			tags := url.Values{"Action": {"CreateTags"}, "Version": r.PostForm["Version"], "ResourceId.1": {string(reservationID.Find(body))}}
			for key, values := range r.PostForm {
				if tag, ok := strings.CutPrefix(key, "TagSpecification.1.Tag."); ok {
					tags["Tag."+tag] = values
				}
			}
			post(r, tags)
		}
		w.WriteHeader(status)
		w.Write(nestedState.ReplaceAll(body, []byte("<state>associated")))
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// must returns the result of a call that sets up or inspects the simulated cloud.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// startAWS creates a dual-stack VPC with a public and a private subnet in each of two zones. The
// first usable IPv4 address of each subnet is taken.
func startAWS(t *testing.T) *simulator {
	const region, password = "eu-west-1", "aws-secret-key"
	for _, name := range []string{"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"} {
		t.Setenv(name, os.DevNull)
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	ctx, endpoint := t.Context(), startMoto(t)
	api := ec2.New(ec2.Options{Region: region, BaseEndpoint: &endpoint, Credentials: credentials.NewStaticCredentialsProvider("key", password, "")})
	vpc := must(api.CreateVpc(ctx, &ec2.CreateVpcInput{CidrBlock: new("10.0.0.0/16"), AmazonProvidedIpv6CidrBlock: new(true)})).Vpc
	var subnets []string
	for i, role := range []string{"elb", "elb", "internal-elb", "internal-elb"} {
		id := must(api.CreateSubnet(ctx, &ec2.CreateSubnetInput{
			VpcId: vpc.VpcId, AvailabilityZone: new(region + []string{"a", "b"}[i%2]), CidrBlock: new(fmt.Sprintf("10.0.%d.0/24", i)),
			Ipv6CidrBlock: new(strings.Replace(*vpc.Ipv6CidrBlockAssociationSet[0].Ipv6CidrBlock, "00::/56", fmt.Sprintf("0%d::/64", i), 1)),
			TagSpecifications: []types.TagSpecification{{ResourceType: types.ResourceTypeSubnet, Tags: []types.Tag{
				{Key: new("kubernetes.io/cluster/" + infraID), Value: new("owned")}, {Key: new("kubernetes.io/role/" + role), Value: new("1")},
			}}},
		})).Subnet.SubnetId
		must(api.CreateNetworkInterface(ctx, &ec2.CreateNetworkInterfaceInput{SubnetId: id, PrivateIpAddress: new(fmt.Sprintf("10.0.%d.4", i))}))
		subnets = append(subnets, *id)
	}
	return &simulator{
		zones:  command.Zones{Route53: aws.Route53},
		clouds: command.Clouds{cluster.AWS: aws.Connect},
		status: fmt.Sprintf("type: AWS, aws: {region: %s, serviceEndpoints: [{name: ec2, url: %q}]}", region, endpoint),
		secret: map[string]string{"aws_access_key_id": "key", "aws_secret_access_key": password}, password: password,
		flags:   fmt.Sprintf("--platform aws --region %s --aws-public-subnets %s,%s --aws-private-subnets %s,%s", region, subnets[0], subnets[1], subnets[2], subnets[3]),
		env:     map[string]string{"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": password},
		perSlot: 2,
		reserved: func() (out []string) {
			for _, a := range must(api.DescribeAddresses(ctx, nil)).Addresses {
				out = append(out, *a.PublicIp)
			}
			for _, id := range subnets {
				got := must(api.GetSubnetCidrReservations(ctx, &ec2.GetSubnetCidrReservationsInput{SubnetId: &id}))
				for _, r := range append(got.SubnetIpv4CidrReservations, got.SubnetIpv6CidrReservations...) {
					out = append(out, strings.TrimSuffix(strings.TrimSuffix(*r.Cidr, "/32"), "/128"))
				}
			}
			return out
		},
		attach: func(a address.Address, service bool) func() {
			input := &ec2.CreateNetworkInterfaceInput{SubnetId: &a.Subnet, Description: new("NAT gateway")}
			if service {
				input.Description = new("ELB net/a0123456789abcdef0123456789abcde/1")
			}
			if a.Scope == address.Private {
				input.PrivateIpAddress = new(a.IP.String())
			}
			id := must(api.CreateNetworkInterface(ctx, input)).NetworkInterface.NetworkInterfaceId
			var association *string
			if a.Scope == address.Public {
				association = must(api.AssociateAddress(ctx, &ec2.AssociateAddressInput{AllocationId: &a.ID, NetworkInterfaceId: id})).AssociationId
			}
			return func() {
				if association != nil {
					must(api.DisassociateAddress(ctx, &ec2.DisassociateAddressInput{AssociationId: association}))
				}
				must(api.DeleteNetworkInterface(ctx, &ec2.DeleteNetworkInterfaceInput{NetworkInterfaceId: id}))
			}
		},
		disown: func(a address.Address) {
			must(api.DeleteTags(ctx, &ec2.DeleteTagsInput{Resources: []string{a.ID}, Tags: []types.Tag{{Key: new(address.OwnerTag)}}}))
		},
	}
}

func checkAWS(t *testing.T, s *simulator) {
	c := s.openShift(t, "Internal", "IPv4", "")
	c.fail("reserve --aws-private-subnets subnet-0", "subnet-0 does not exist")
	c.fail("reserve --infra-id other", "no subnet has the tags kubernetes.io/cluster/other")
	addresses, _ := c.change("reserve", 2, address.Created)
	if got := addresses[0].IP.As4()[3]; got != 5 {
		t.Errorf("reserved %s, want the first free address, which ends in 5", addresses[0])
	}
	c.succeed("check --pre")

	zones := route53.New(route53.Options{Region: "us-east-1", BaseEndpoint: new(s.env["AWS_ENDPOINT_URL"]), Credentials: credentials.NewStaticCredentialsProvider("key", "secret", "")})
	zone := must(zones.CreateHostedZone(t.Context(), &route53.CreateHostedZoneInput{Name: new("example.com"), CallerReference: new("test")})).HostedZone.Id
	t.Setenv("AWS_ENDPOINT_URL", s.env["AWS_ENDPOINT_URL"])
	apply := "dns apply --view private --api-name api.example.com --internal-api-name api-int.example.com --bootstrap-address 10.0.2.9 --route53-zone-id " + *zone
	for _, step := range []struct {
		args string
		want int
	}{{" --stage 1 --dry-run", 0}, {" --stage 1", 6}, {" --stage 3", 4}} {
		c.succeed(apply + step.args)
		got := 0
		for _, set := range must(zones.ListResourceRecordSets(t.Context(), &route53.ListResourceRecordSetsInput{HostedZoneId: zone})).ResourceRecordSets {
			if set.Type == "A" {
				got += len(set.ResourceRecords)
			}
		}
		if got != step.want {
			t.Errorf("after%s, the zone has %d addresses, want %d", step.args, got, step.want)
		}
	}
	s.env["AWS_ACCESS_KEY_ID"] = ""
	s.kubeadm(t, "").fail("reserve", "found no AWS credentials")
}
