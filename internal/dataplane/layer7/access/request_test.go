package access

import (
	"net/http"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestTemplateVariablesDescribeTheRequest(t *testing.T) {
	f := newFixture(t)
	r := newRequest("Cookie", "a=1; b=2", "Cookie", "c=3", "Team", "red fox", "Team", "blue")
	r.Host = "Shop.test:8443"
	r.URI = "/cart?id=1&next=%2F"
	c := f.newCheck(lb.ExternalAuth{}, r)
	c.user = "ann"

	for template, want := range map[lb.Template]string{
		"costs 5$$":              "costs 5$",
		"${scheme}":              "https",
		"${host}":                "shop.test",
		"${port}":                "443",
		"${method}":              "DELETE",
		"${path}":                "/cart",
		"${uri}":                 "/cart?id=1&next=%2F",
		"${query}":               "id=1&next=%2F",
		"${client}":              "192.0.2.1",
		"${user}":                "ann",
		"${header.Host}":         "Shop.test:8443",
		"${header.team}":         "red fox,blue",
		"${escaped.header.team}": "red%20fox%2Cblue",
		"${cookie.b}${cookie.c}": "23",
		"${cookie.missing}":      "",
		"${param.next}":          "%2F",
	} {
		got, err := c.expand(template)
		f.must(err)
		f.equal(string(template), got, want)
	}
}

func TestExpansionIsLimitedToTheByte(t *testing.T) {
	f := newFixture(t)
	for length, fits := range map[int]bool{maxExpandedBytes: true, maxExpandedBytes + 1: false} {
		_, err := f.newCheck(lb.ExternalAuth{}, newRequest("Long", strings.Repeat("a", length))).expand("${header.long}")
		if (err == nil) != fits {
			t.Errorf("%d bytes: got the error %v, want them to fit: %t", length, err, fits)
		}
	}
}

func TestHostnameKeepsIPv6Addresses(t *testing.T) {
	for _, host := range []string{"[2001:db8::1]", "[2001:DB8::1]:443"} {
		if got := hostname(host); got != "[2001:db8::1]" {
			t.Errorf("%s: got %s, want [2001:db8::1]", host, got)
		}
	}
}

func TestHeadersThatControlTheDataPlaneAreRemoved(t *testing.T) {
	header := http.Header{}
	for _, name := range []string{"", ":path", "Connection", "X_Envoy_Retry_On", "X.Fairlead.Path", "X-User"} {
		header.Set(name, "1")
	}
	removeConnectionHeaders(header)
	if len(header) != 1 || header.Get("X-User") == "" {
		t.Errorf("got %v, want only X-User", header)
	}
}
