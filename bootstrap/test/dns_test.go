//go:build long

package test

import (
	"maps"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const (
	ownMark   = `10 "fairlead-owner=bootstrap-demo"`
	otherMark = `10 "fairlead-owner=other"`

	applyRecords = "dns apply --api-name api.example.com --internal-api-name api-int.example.com --stage 3" +
		" --public-address 203.0.113.1,2001:db8::1 --private-address 10.0.0.4,fd00::4"
	applyPrivate = applyRecords + " --view private"
	applyPublic  = applyRecords + " --view public"
	removePublic = applyPublic + " --publish Internal"
)

func TestBootstrapCloudDNS(t *testing.T) {
	for _, service := range []struct {
		name  string
		start func(*testing.T) *simulator
		zone  string
	}{
		// Azure reports the IDs of public zones with the type in lower case.
		{"azure public", startAzure, "--azure-dns-zone-id " + azureZones + "dnszones/example.com"},
		{"azure private", startAzure, "--azure-dns-zone-id " + azureZones + "privateDnsZones/example.com"},
		{"gcp", startGCP, "--gcp-dns-zone example"},
	} {
		s := service.start(t)
		for name, check := range map[string]func(cli){
			"stages":            cli.dnsStages,
			"foreign records":   cli.dnsForeignRecords,
			"concurrent writer": cli.dnsConcurrentWriter,
			"interruptions":     cli.dnsInterruptions,
			"wrong zone":        cli.dnsWrongZone,
			"other platform":    cli.dnsOnOtherPlatform,
		} {
			t.Run(service.name+"/"+name, func(t *testing.T) {
				s.records.reset(nil, nil)
				check(s.openShift(t, "External", "IPv4", service.zone))
			})
		}
	}
}

func (c cli) wantRecords(want records) {
	c.t.Helper()
	if diff := cmp.Diff(want, c.records.content()); diff != "" {
		c.t.Fatalf("records (-want +got):\n%s", diff)
	}
}

func publicRecords() records { return records{"api A": "10 203.0.113.1", "_fairlead.api TXT": ownMark} }

func (c cli) dnsStages() {
	const stage1 = applyPrivate + " --stage 1 --bootstrap-address 10.0.0.5"
	want := records{"api TXT": `60 "unrelated"`}
	c.records.reset(want, nil)
	c.succeed(stage1 + " --dry-run")
	c.wantRecords(want)

	c.succeed(stage1)
	want["_fairlead.api TXT"], want["_fairlead.api-int TXT"] = ownMark, ownMark
	want["api A"], want["api-int A"] = "10 10.0.0.5 10.0.0.4", "10 10.0.0.5 10.0.0.4"
	c.wantRecords(want)

	c.succeed(applyPrivate)
	want["api A"], want["api-int A"] = "10 10.0.0.4", "10 10.0.0.4"
	c.wantRecords(want)

	// A repeated command writes nothing.
	c.records.reset(want, func(records) bool { return false })
	c.succeed(applyPrivate)
}

func (c cli) dnsForeignRecords() {
	for _, foreign := range []records{
		{"api-int A": "60 192.0.2.9"},
		{"api-int AAAA": "60 2001:db8::9"},
		{"api-int CNAME": "60 example.org."},
		{"api-int A": "60"}, // An alias or a routing policy has no values.
		{"_fairlead.api-int TXT": otherMark},
		{"_fairlead.api-int TXT": `60 "unrelated"`},
	} {
		c.records.reset(foreign, nil)
		c.fail(applyPrivate, "does not own")
		c.succeed(removePublic + " --api-name api-int.example.com")
		c.wantRecords(foreign)
	}
}

func (c cli) dnsConcurrentWriter() {
	for _, race := range []struct {
		args          string
		before, other records
	}{
		{applyPublic, records{}, records{"api A": "60 192.0.2.9"}},
		{applyPublic, records{}, records{"_fairlead.api TXT": otherMark}},
		{applyPublic + " --ttl 20", publicRecords(), records{"_fairlead.api TXT": otherMark}},
		{removePublic, publicRecords(), records{"_fairlead.api TXT": otherMark}},
		{removePublic, publicRecords(), records{"api A": "60 192.0.2.9"}},
	} {
		c.records.reset(race.before, func(current records) bool {
			maps.Copy(current, race.other)
			return true
		})
		c.fail(race.args, "another client changed the records")

		want := maps.Clone(race.before)
		maps.Copy(want, race.other)
		c.wantRecords(want)
	}
}

// dnsInterruptions stops a creation and a removal at each of their writes, and repeats the command.
func (c cli) dnsInterruptions() {
	for _, change := range []struct {
		args          string
		before, after records
	}{
		{applyPublic, records{}, publicRecords()},
		{removePublic, publicRecords(), records{}},
	} {
		for allowed := range 3 {
			writes := 0
			c.records.reset(change.before, func(records) bool {
				writes++
				return writes <= allowed
			})
			if _, err := c.run(change.args); err != nil {
				c.records.reset(c.records.content(), nil)
				c.succeed(change.args)
			}
			c.wantRecords(change.after)
		}
	}
}

func (c cli) dnsWrongZone() {
	c.fail(applyPrivate+" --internal-api-name api.notexample.com", "is not in the zone")
	c.args += "-absent"
	c.fail(removePublic, "failed to read the zone")
	c.wantRecords(records{})
}

// dnsOnOtherPlatform writes both IP families at the zone's apex, for a cluster on AWS.
func (c cli) dnsOnOtherPlatform() {
	for key, value := range c.env {
		c.t.Setenv(key, value)
	}
	onAWS := &simulator{status: "type: AWS", secret: map[string]string{"aws_access_key_id": "key"}}
	c.args += " " + onAWS.openShift(c.t, "External", "IPv4,IPv6", "--controller aws-load-balancer-controller").args
	const apex = applyPublic + " --api-name example.com --gcp-dns-project own"

	c.succeed(apex)
	c.wantRecords(records{"@ A": "10 203.0.113.1", "@ AAAA": "10 2001:db8::1", "_fairlead TXT": ownMark})
	c.succeed(apex + " --ip-families IPv4")
	c.wantRecords(records{"@ A": "10 203.0.113.1", "_fairlead TXT": ownMark})
}
