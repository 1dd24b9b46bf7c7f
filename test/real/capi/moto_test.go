//go:build long

package capi_test

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
	"github.com/miekg/dns"
)

const (
	awsRegion = "eu-west-1"
	motoURL   = "http://127.0.0.1:5000"
	// labResolver is the DNS server of the test, the controllers and the hosts.
	labResolver = "10.77.0.3:53"
	// dnsAccount owns the hosted zone, as in providers/aws/examples/route53.yaml.
	dnsAccount = "111111111111"
)

// awsService identifies an AWS Query API.
type awsService struct{ name, version string }

var (
	ec2   = awsService{"ec2", "2016-11-15"}
	iam   = awsService{"iam", "2010-05-08"}
	elbV1 = awsService{"elasticloadbalancing", "2012-06-01"}
	elbV2 = awsService{"elasticloadbalancing", "2015-12-01"}
)

// awsEmulator is moto behind a proxy, which adds what moto lacks: load balancers that check their targets
// and forward connections, a DNS server, and the error DependencyViolation. It does not enforce security
// groups or IAM policies.
type awsEmulator struct {
	lab        *lab
	url        string
	hostedZone string

	// motoMu serializes the requests, because moto is not thread-safe.
	motoMu sync.Mutex
	// syncMu serializes syncBalancers, so that an older state cannot replace a newer one.
	syncMu sync.Mutex

	mu sync.Mutex
	// balancers is keyed by DNS name.
	balancers map[string]*emulatedBalancer
	// aliases maps the names in the hosted zone to those of load balancers.
	aliases     map[string]string
	lastAddress int
}

// startAWSEmulator starts moto with an image, a key pair, the provider's instance profiles and a hosted zone.
func (l *lab) startAWSEmulator() *awsEmulator {
	l.t.Helper()
	const image = `[{"ami_id": "ami-00000001", "name": "capa-ami-ubuntu-24.04-%s-1", "owner_id": "819546954734", "description": "",
		"state": "available", "public": true, "architecture": "x86_64", "virtualization_type": "hvm", "image_type": "machine",
		"hypervisor": "xen", "root_device_type": "ebs", "root_device_name": "/dev/sda1", "sriov": "simple", "platform": null}]`
	images := l.write("images.json", fmt.Sprintf(image, l.read("bin/cluster/version")))
	kubetest.StartProcess(l.t, testkit.Command{
		Name: "moto", Path: filepath.Join(root(l.t), "bin", "moto_server"),
		Args: []string{"-H", "127.0.0.1", "-p", "5000"},
		Env:  []string{"MOTO_AMIS_PATH=" + images},
	})
	poll.Eventually(l.t, waitTimeout, "moto to listen", func(ctx context.Context) error { return checkHTTP(ctx, motoURL+"/moto-api/") })

	a := &awsEmulator{lab: l, balancers: map[string]*emulatedBalancer{}}
	a.mustCall(ec2, "CreateKeyPair", "KeyName=default")
	for _, profile := range []string{"control-plane", "nodes"} {
		a.mustCall(iam, "CreateInstanceProfile", "InstanceProfileName="+profile+".cluster-api-provider-aws.sigs.k8s.io")
	}
	zone, err := a.callRoute53(http.MethodPost, "", "<CreateHostedZoneRequest><Name>corp.example.com</Name>"+
		"<CallerReference>1</CallerReference></CreateHostedZoneRequest>")
	kubetest.Must(l.t, err)
	a.hostedZone = strings.TrimPrefix(xmlValues(zone, "Id")[0], "/hostedzone/")

	server := httptest.NewServer(a)
	a.url = server.URL
	l.t.Cleanup(func() {
		server.Close()
		kubetest.Must(l.t, a.setBalancers(nil))
	})
	a.serveDNS()
	l.sh("ip route replace 10.0.0.0/16 dev nodes0") // The range of the VPC that the provider creates.
	return a
}

func (a *awsEmulator) environment() []string {
	return []string{"AWS_ENDPOINT_URL=" + a.url, "AWS_REGION=" + awsRegion, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret"}
}

// createNetwork creates a VPC. The result replaces the IDs in the examples with its own.
func (a *awsEmulator) createNetwork() *strings.Replacer {
	vpc := "VpcId=" + xmlValues(a.mustCall(ec2, "CreateVpc", "CidrBlock=10.0.0.0/16"), "vpcId")[0]
	subnet := func(cidr, zone string) string {
		return xmlValues(a.mustCall(ec2, "CreateSubnet", vpc+"&CidrBlock="+cidr+"&AvailabilityZone="+awsRegion+zone), "subnetId")[0]
	}
	group := xmlValues(a.mustCall(ec2, "CreateSecurityGroup", vpc+"&GroupName=api&GroupDescription=api"), "groupId")[0]
	return strings.NewReplacer("subnet-aaaa", subnet("10.0.0.0/24", "a"), "subnet-bbbb", subnet("10.0.1.0/24", "b"), "sg-cccc", group)
}

// send makes an HTTP request, and returns the response with its body.
func send(ctx context.Context, method, url string, header http.Header, body string) (*http.Response, string, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	maps.Copy(request.Header, header)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response, string(text), err
}

func (a *awsEmulator) sendToMoto(method, path string, header http.Header, body string) (*http.Response, string, error) {
	a.motoMu.Lock()
	defer a.motoMu.Unlock()
	return send(context.Background(), method, motoURL+path, header, body)
}

// callAs calls moto as an administrator, and returns the body of a successful response.
func (a *awsEmulator) callAs(service, method, path string, header http.Header, body string) (string, error) {
	header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=key/20260101/%s/%s/aws4_request", awsRegion, service))
	response, text, err := a.sendToMoto(method, path, header, body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", path, body, response.Status, text)
	}
	return text, err
}

func (a *awsEmulator) call(service awsService, action, parameters string) (string, error) {
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	return a.callAs(service.name, http.MethodPost, "/", header, fmt.Sprintf("Action=%s&Version=%s&%s", action, service.version, parameters))
}

func (a *awsEmulator) mustCall(service awsService, action, parameters string) string {
	a.lab.t.Helper()
	body, err := a.call(service, action, parameters)
	kubetest.Must(a.lab.t, err)
	return body
}

// describe is like call, and decodes the response.
func (a *awsEmulator) describe(service awsService, action, parameters string, into any) error {
	body, err := a.call(service, action, parameters)
	if err != nil {
		return err
	}
	return xml.Unmarshal([]byte(body), into)
}

func (a *awsEmulator) callRoute53(method, path, body string) (string, error) {
	header := http.Header{"X-Moto-Account-Id": {dnsAccount}, "Content-Type": {"application/xml"}}
	return a.callAs("route53", method, "/2013-04-01/hostedzone"+path, header, body)
}

// xmlValues returns the text of all elements with the given name.
func xmlValues(document, element string) []string {
	var values []string
	for _, match := range regexp.MustCompile("<"+element+">([^<]*)<").FindAllStringSubmatch(document, -1) {
		values = append(values, match[1])
	}
	return values
}

// ServeHTTP passes a request to moto. A change to a load balancer or record takes effect before the response.
func (a *awsEmulator) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	request, err := io.ReadAll(r.Body)
	if err != nil {
		return // The client gave up.
	}
	form, _ := url.ParseQuery(string(request)) // Not every service uses a form.
	action := form.Get("Action")
	if status, body := a.answerItself(action, form); status != 0 {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
		return
	}
	if strings.HasSuffix(action, "SecurityGroupIngress") {
		request = []byte(withPorts(form).Encode())
	}

	r.Header.Del("Accept-Encoding")
	response, body, err := a.sendToMoto(r.Method, r.URL.RequestURI(), r.Header, string(request))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	status := response.StatusCode
	if action == "DescribeTargetGroups" && form.Has("LoadBalancerArn") && strings.Contains(body, "TargetGroupNotFound") {
		status, body = http.StatusOK, queryResponse(action, "<TargetGroups/>") // AWS returns an empty list.
	}

	switch {
	case strings.Contains(r.Header.Get("Authorization"), "/"+elbV2.name+"/") && !strings.HasPrefix(action, "Describe"):
		err = a.syncBalancers()
	case r.Method == http.MethodPost && strings.Contains(r.URL.Path, "/rrset"):
		err = a.syncAliases()
	}
	if err != nil {
		a.lab.t.Errorf("emulating %s: %v", action, err)
	}
	w.Header().Set("Content-Type", response.Header.Get("Content-Type"))
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}

// withPorts adds the ports that moto requires of a security group rule for all ports.
func withPorts(form url.Values) url.Values {
	for name := range maps.Clone(form) {
		if rule, ok := strings.CutSuffix(name, "IpProtocol"); ok && !form.Has(rule+"FromPort") {
			form.Set(rule+"FromPort", "-1")
			form.Set(rule+"ToPort", "-1")
		}
	}
	return form
}

func queryResponse(action, result string) string {
	return fmt.Sprintf("<%[1]sResponse><%[1]sResult>%[2]s</%[1]sResult></%[1]sResponse>", action, result)
}

// answerItself returns the response to a request that moto would get wrong, or a status of 0.
func (a *awsEmulator) answerItself(action string, form url.Values) (status int, body string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.balancers {
		switch action {
		case "DeleteSubnet", "DeleteSecurityGroup":
			if id := form.Get("SubnetId") + form.Get("GroupId"); slices.Contains(b.config().uses, id) {
				return http.StatusBadRequest, "<Response><Errors><Error><Code>DependencyViolation</Code><Message>" +
					id + " has a dependent object</Message></Error></Errors></Response>"
			}
		case "DescribeTargetHealth", "DescribeInstanceHealth":
			if b.config().pool == form.Get("TargetGroupArn")+form.Get("LoadBalancerName") {
				return http.StatusOK, queryResponse(action, b.describeHealth(action))
			}
		}
	}
	return 0, ""
}

// checkEmpty returns an error if a load balancer or one of Fairlead's DNS records exists.
func (a *awsEmulator) checkEmpty(context.Context) error {
	records, err := a.callRoute53(http.MethodGet, "/"+a.hostedZone+"/rrset", "")
	if err != nil || strings.Contains(records, "my-cluster") {
		return fmt.Errorf("got the records %s and error %w", records, err)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.balancers) > 0 {
		return fmt.Errorf("got the load balancers %v", slices.Collect(maps.Keys(a.balancers)))
	}
	return nil
}

func (a *awsEmulator) virtualMachines(context.Context) (map[string]virtualMachine, error) {
	var response struct {
		Instances []struct {
			ID      string `xml:"instanceId"`
			State   string `xml:"instanceState>name"`
			Address string `xml:"privateIpAddress"`
			Zone    string `xml:"placement>availabilityZone"`
			Tags    []struct {
				Key   string `xml:"key"`
				Value string `xml:"value"`
			} `xml:"tagSet>item"`
		} `xml:"reservationSet>item>instancesSet>item"`
	}
	if err := a.describe(ec2, "DescribeInstances", "", &response); err != nil {
		return nil, err
	}

	vms := map[string]virtualMachine{}
	for _, i := range response.Instances {
		for _, tag := range i.Tags {
			if tag.Key == "MachineName" && i.State == "running" {
				vms[filepath.Base(tag.Value)] = virtualMachine{name: i.ID, providerID: "aws:///" + i.Zone + "/" + i.ID, address: i.Address}
			}
		}
	}
	return vms, nil
}

func (a *awsEmulator) connect(ctx context.Context, vm virtualMachine, host testcluster.Host) error {
	if err := useLabResolver(ctx, host); err != nil {
		return err
	}
	_, err := testcluster.Run(ctx, host, "", "ip", "address", "replace", vm.address+"/32", "dev", "eth0")
	return err
}

// resolvingCloud is another cloud whose guests can resolve the names in AWS.
type resolvingCloud struct{ emulatedCloud }

func (c resolvingCloud) connect(ctx context.Context, vm virtualMachine, host testcluster.Host) error {
	if err := useLabResolver(ctx, host); err != nil {
		return err
	}
	return c.emulatedCloud.connect(ctx, vm, host)
}

func resolverConfig() string { return "nameserver " + strings.TrimSuffix(labResolver, ":53") + "\n" }

func useLabResolver(ctx context.Context, host testcluster.Host) error {
	_, err := testcluster.Run(ctx, host, resolverConfig(), "tee", "/etc/resolv.conf")
	return err
}

// syncAliases reads the CNAME records of the hosted zone.
func (a *awsEmulator) syncAliases() error {
	body, err := a.callRoute53(http.MethodGet, "/"+a.hostedZone+"/rrset", "")
	if err != nil {
		return err
	}
	var response struct {
		Sets []struct {
			Name, Type string
			Value      string `xml:"ResourceRecords>ResourceRecord>Value"`
		} `xml:"ResourceRecordSets>ResourceRecordSet"`
	}
	if err := xml.Unmarshal([]byte(body), &response); err != nil {
		return err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.aliases = map[string]string{}
	for _, set := range response.Sets {
		if set.Type == "CNAME" {
			a.aliases[dns.Fqdn(set.Name)] = dns.Fqdn(set.Value)
		}
	}
	return nil
}

// serveDNS answers for the load balancers and their aliases, and becomes the resolver of the test and its children.
func (a *awsEmulator) serveDNS() {
	t := a.lab.t
	conn, err := net.ListenPacket("udp", labResolver)
	kubetest.Must(t, err)
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		_ = w.WriteMsg(a.resolve(query)) // The client retries.
	})}
	go server.ActivateAndServe() //nolint:errcheck // It ends when conn is closed.
	t.Cleanup(func() { conn.Close() })

	// The test has its own mount namespace.
	kubetest.Must(t, syscall.Mount(a.lab.write("resolv.conf", resolverConfig()), "/etc/resolv.conf", "", syscall.MS_BIND, ""))
	t.Cleanup(func() { kubetest.Must(t, syscall.Unmount("/etc/resolv.conf", syscall.MNT_DETACH)) })
}

func (a *awsEmulator) resolve(query *dns.Msg) *dns.Msg {
	a.mu.Lock()
	defer a.mu.Unlock()
	reply := (&dns.Msg{}).SetReply(query)
	reply.RecursionAvailable = true
	name := strings.ToLower(query.Question[0].Name)
	header := func(kind uint16) dns.RR_Header { return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET} }

	if target := a.aliases[name]; target != "" {
		reply.Answer = append(reply.Answer, &dns.CNAME{Hdr: header(dns.TypeCNAME), Target: target})
		name = target
	}
	switch b := a.balancers[strings.TrimSuffix(name, ".")]; {
	case b == nil:
		reply.Rcode = dns.RcodeNameError
	case query.Question[0].Qtype == dns.TypeA:
		reply.Answer = append(reply.Answer, &dns.A{Hdr: header(dns.TypeA), A: net.ParseIP(b.address)})
	}
	return reply
}
