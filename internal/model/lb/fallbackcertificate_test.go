package lb

import "testing"

func TestFallbackCertificateYieldsToOtherRoutes(t *testing.T) {
	const name = "a.example.com"
	first := &Route{Name: "a", Precedence: "1", Hosts: []VirtualHost{{Name: name, Certificate: "class", CertificateIsFallback: true}}}
	port := HTTPPort{TLS: true, HasCertificate: func(id CertificateID) bool { return id.Name != "missing" }}

	for want, other := range map[string]VirtualHost{
		"own":      {Name: name, Certificate: "own"},
		"wildcard": {Name: "*.example.com", Depth: OneLabel, Certificate: "wildcard"},
		"class":    {Name: name, Certificate: "missing"},
	} {
		second := &Route{Name: "b", Precedence: "2", Hosts: []VirtualHost{other}}
		hosts := MergeHosts([]Attachment{{Tenant: "t", Route: first}, {Tenant: "t", Route: second}}, port)
		if got := hosts[len(hosts)-1].Certificate.Name; got != want {
			t.Errorf("got the certificate %q, want %q", got, want)
		}
	}
}

func TestUnknownNamesGetFallbackCertificate(t *testing.T) {
	route := &Route{
		Name:     "a",
		Hosts:    []VirtualHost{{Name: "a.example.com", Certificate: "own"}},
		Unlisted: &VirtualHost{Certificate: "class", CertificateIsFallback: true},
	}
	port := HTTPPort{TLS: true, HasCertificate: func(CertificateID) bool { return true }}

	got := FindHost(MergeHosts([]Attachment{{Tenant: "t", Route: route}}, port), "unknown.test")
	if got == nil || got.Certificate.Name != "class" || !got.SharesConnections || got.PrimaryRoute != "" {
		t.Errorf("got %+v, want the certificate of the class, shared connections and no Route", got)
	}
}
