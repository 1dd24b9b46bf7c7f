//go:build long

package test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
)

const (
	region    = "eu-west-1"
	objectTag = "fairlead.dev/object"
)

// awsAPI identifies an AWS Query API.
type awsAPI struct{ service, version string }

var (
	ec2   = awsAPI{"ec2", "2016-11-15"}
	elbV1 = awsAPI{"elasticloadbalancing", "2012-06-01"}
	elbV2 = awsAPI{"elasticloadbalancing", "2015-12-01"}

	// instanceAddresses are the private addresses of the EC2 instances in the test VPC.
	instanceAddresses = []string{"10.0.0.10", "10.0.0.11", "10.0.0.12"}
)

// cloud is moto behind a proxy. The proxy enforces the IAM policy, injects faults, and adds the
// behavior that moto lacks: provisioning, draining and static addresses.
type cloud struct {
	t                       testing.TB
	url, moto               string
	vpc                     string
	subnets, securityGroups []string
	policy                  []statement

	// mu also serializes requests, because moto is not thread-safe.
	mu sync.Mutex
	// calls lists the provider's requests. Action is prefixed with the service, as in a policy.
	calls []url.Values
	// reject maps an action to the code of the error to return.
	reject map[string]string
	// crashAt, if positive, is the number of calls after which all responses are lost.
	crashAt int
	// provisioning keeps Network Load Balancers in that state.
	provisioning bool
	// draining, if not nil, holds XML for the deregistered targets of each pool.
	draining map[string]string
	// addresses holds a subnet ID, a space and XML for its static address, by load balancer name.
	addresses map[string]string
	// route53 handles the requests for that service.
	route53 http.Handler
	// reads caches responses until the next change, because moto needs about 10 ms for each.
	reads map[string]string
}

type statement struct {
	Sid       string
	Action    []string
	Condition struct{ Null map[string]string }
}

func startCloud(t testing.TB) *cloud {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	kubetest.Must(t, err)
	kubetest.Must(t, l.Close())
	c := &cloud{t: t, moto: "http://" + l.Addr().String(), addresses: map[string]string{}, reads: map[string]string{}}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	kubetest.StartProcess(t, testkit.Command{Path: "../../../bin/moto_server", Args: []string{"-H", "127.0.0.1", "-p", port}, Env: []string{"MOTO_EC2_LOAD_DEFAULT_AMIS=false"}})
	poll.Eventually(t, kubetest.Timeout, "moto to listen", func(context.Context) error {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	var policy struct{ Statement []statement }
	kubetest.Must(t, json.Unmarshal([]byte(readFile(t, "../iam-policy.json")), &policy))
	// AWS checks the implicit permissions while it handles another call, so the proxy never sees them.
	c.policy = slices.DeleteFunc(policy.Statement, func(s statement) bool { return strings.HasPrefix(s.Sid, "Implicit") })
	c.vpc = values(c.admin(ec2, "CreateVpc", "CidrBlock=10.0.0.0/16"), "vpcId")[0]
	for i, zone := range "abc" {
		c.subnets = append(c.subnets, values(c.admin(ec2, "CreateSubnet", "VpcId=%s&CidrBlock=10.0.%d.0/24&AvailabilityZone=%s%c", c.vpc, i, region, zone), "subnetId")[0])
		c.securityGroups = append(c.securityGroups, values(c.admin(ec2, "CreateSecurityGroup", "VpcId=%s&GroupName=g%d&GroupDescription=test", c.vpc, i), "groupId")[0])
		c.admin(ec2, "RunInstances", "ImageId=ami-1&MinCount=1&MaxCount=1&SubnetId=%s&PrivateIpAddress=%s", c.subnets[0], instanceAddresses[i])
	}
	s := httptest.NewServer(c)
	t.Cleanup(s.Close)
	c.url = s.URL
	return c
}

func readFile(t testing.TB, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	kubetest.Must(t, err)
	return string(b)
}

// values returns the text of all XML elements with the given name.
func values(xml, element string) (out []string) {
	for _, m := range regexp.MustCompile("<"+element+">([^<]*)<").FindAllStringSubmatch(xml, -1) {
		out = append(out, m[1])
	}
	return out
}

func (c *cloud) config() aws.Config {
	return aws.Config{BaseEndpoint: &c.url, Credentials: credentials.NewStaticCredentialsProvider("key", "secret", ""), RetryMaxAttempts: 1}
}

// set changes the proxy's settings.
func (c *cloud) set(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// sent returns the provider's requests for an Elastic Load Balancing action.
func (c *cloud) sent(action string) (out []url.Values) {
	c.set(func() {
		out = slices.DeleteFunc(slices.Clone(c.calls), func(v url.Values) bool { return v.Get("Action") != "elasticloadbalancing:"+action })
	})
	return out
}

// admin calls moto directly, as an administrator would, and returns the XML response.
func (c *cloud) admin(api awsAPI, action, format string, args ...any) string {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	status, body := c.query(api, action, fmt.Sprintf(format, args...))
	if status != http.StatusOK {
		c.t.Errorf("%s: status %d: %s", action, status, body)
	}
	return body
}

func (c *cloud) query(api awsAPI, action, params string) (int, string) {
	return c.forward(fmt.Sprintf("AWS4-HMAC-SHA256 Credential=key/20260101/%s/%s/aws4_request, SignedHeaders=host, Signature=0", region, api.service),
		fmt.Sprintf("Action=%s&Version=%s&%s", action, api.version, params))
}

func (c *cloud) forward(authorization, form string) (int, string) {
	credential, _, _ := strings.Cut(authorization, ",")
	if body, ok := c.reads[credential+form]; ok {
		return http.StatusOK, body
	}
	req, _ := http.NewRequest(http.MethodPost, c.moto+"/", strings.NewReader(form)) // The URL is valid.
	req.Header = http.Header{"Authorization": {authorization}, "Content-Type": {"application/x-www-form-urlencoded"}}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return http.StatusBadGateway, err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return http.StatusBadGateway, err.Error()
	}
	if !strings.HasPrefix(form, "Action=Describe") {
		clear(c.reads)
	} else if resp.StatusCode == http.StatusOK {
		c.reads[credential+form] = string(body)
	}
	return resp.StatusCode, string(body)
}

func (c *cloud) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ParseForm() != nil {
		return // The client gave up.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if strings.HasPrefix(r.URL.Path, "/2013-04-01/") {
		c.route53.ServeHTTP(w, r)
		return
	}
	form, authorization := r.PostForm, r.Header.Get("Authorization")
	action, service := form.Get("Action"), strings.Split(authorization, "/")[3]
	encoded := form.Encode()
	form.Set("Action", service+":"+action)
	c.calls = append(c.calls, form)
	code := c.reject[action]
	if service != "sts" && !c.allows(form) {
		c.t.Errorf("iam-policy.json does not allow %v", form)
		code = "AccessDenied"
	}
	status, body := 0, ""
	if code == "" && (c.crashAt == 0 || len(c.calls) <= c.crashAt) {
		status, body = c.forward(authorization, encoded)
		body = c.emulate(action, form, body)
	}
	if c.crashAt > 0 && len(c.calls) >= c.crashAt {
		code = "Interrupted"
	}
	if code != "" {
		status, body = http.StatusBadRequest, errorXML(code, len(c.calls))
	}
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}

func errorXML(code string, requestID int) string {
	return fmt.Sprintf("<ErrorResponse><Error><Code>%s</Code><Message>injected</Message></Error><RequestId>%d</RequestId></ErrorResponse>", code, requestID)
}

// allows evaluates the policy's actions and its conditions on tags.
func (c *cloud) allows(form url.Values) bool {
	i := slices.IndexFunc(c.policy, func(s statement) bool { return slices.Contains(s.Action, form.Get("Action")) })
	switch {
	case i < 0:
		return false
	case c.policy[i].Condition.Null["aws:RequestTag/"+objectTag] != "":
		return strings.Contains(form.Encode(), ".Key="+url.QueryEscape(objectTag))
	case c.policy[i].Condition.Null["aws:ResourceTag/"+objectTag] == "":
		return true
	}
	api, params := elbV2, "ResourceArns.member.1="+form.Get("LoadBalancerArn")+form.Get("ListenerArn")+form.Get("TargetGroupArn")+form.Get("ResourceArns.member.1")
	if form.Get("Version") == elbV1.version {
		api, params = elbV1, "LoadBalancerNames.member.1="+form.Get("LoadBalancerName")+form.Get("LoadBalancerNames.member.1")
	}
	status, tags := c.query(api, "DescribeTags", params)
	return status != http.StatusOK || slices.Contains(values(tags, "Key"), objectTag)
}

// emulate adds behavior that AWS documents to a response from moto.
func (c *cloud) emulate(action string, form url.Values, body string) string {
	pool := form.Get("TargetGroupArn") + form.Get("LoadBalancerName")
	switch action {
	case "CreateLoadBalancer":
		for i := 1; form.Has(fmt.Sprintf("SubnetMappings.member.%d.SubnetId", i)); i++ {
			field := func(name string) string { return form.Get(fmt.Sprintf("SubnetMappings.member.%d.%s", i, name)) }
			for _, name := range []string{"PrivateIPv4Address", "AllocationId"} {
				if a := field(name); a != "" {
					c.addresses[form.Get("Name")] = fmt.Sprintf("%s <%s>%s</%[2]s>", field("SubnetId"), name, a)
				}
			}
		}
	case "DescribeLoadBalancers":
		if subnet, a, ok := strings.Cut(c.addresses[form.Get("Names.member.1")], " "); ok {
			id := subnet + "</SubnetId>"
			body = strings.Replace(body, id, id+"<LoadBalancerAddresses><member>"+a+"</member></LoadBalancerAddresses>", 1)
		}
		if c.provisioning {
			body = strings.ReplaceAll(body, "<Code>active<", "<Code>provisioning<")
		}
	case "DeregisterTargets":
		if c.draining != nil {
			c.draining[pool] += "<member><Target><Id>" + form.Get("Targets.member.1.Id") + "</Id></Target><TargetHealth><State>draining</State></TargetHealth></member>"
		}
	case "DeregisterInstancesFromLoadBalancer":
		if c.draining != nil {
			c.draining[pool] += "<member><InstanceId>" + form.Get("Instances.member.1.InstanceId") + "</InstanceId><State>InService</State><Description>Instance deregistration currently in progress.</Description></member>"
		}
	case "DescribeTargetHealth", "DescribeInstanceHealth":
		for _, list := range []string{"<TargetHealthDescriptions>", "<InstanceStates>"} {
			body = strings.Replace(body, list, list+c.draining[pool], 1)
		}
	}
	return body
}

// resources returns the names of all load balancers and target groups.
func (c *cloud) resources() []string {
	return slices.Concat(values(c.admin(elbV1, "DescribeLoadBalancers", ""), "LoadBalancerName"),
		values(c.admin(elbV2, "DescribeLoadBalancers", ""), "LoadBalancerName"), values(c.admin(elbV2, "DescribeTargetGroups", ""), "TargetGroupName"))
}
