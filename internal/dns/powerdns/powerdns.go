// Package powerdns publishes records with the HTTP API of a PowerDNS Authoritative Server. The API
// has no conditional update, so a record that someone creates between Get and Set is overwritten.
package powerdns

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dns"
)

// Publisher implements dns.Publisher.
type Publisher struct {
	// Zone has no final dot. URL has no path.
	Zone, URL, APIKey string
	// CABundle holds PEM certificates. If it is empty, the system's are used.
	CABundle string
}

type zone struct {
	RRSets []rrset `json:"rrsets"`
}

type rrset struct {
	Name       string   `json:"name"`
	Type       string   `json:"type"`
	TTL        uint32   `json:"ttl"`
	ChangeType string   `json:"changetype"`
	Records    []record `json:"records"`
}

type record struct {
	Content string `json:"content"`
}

// Get implements dns.Publisher.
func (p *Publisher) Get(ctx context.Context, name string) (dns.Record, error) {
	var sets []dns.RRSet
	for _, at := range []string{name, dns.OwnerName(name)} {
		var z zone
		if err := p.do(ctx, http.MethodGet, "?rrset_name="+url.QueryEscape(at+"."), nil, &z); err != nil {
			return dns.Record{}, err
		}
		for _, s := range z.RRSets {
			if s.Name != at+"." { // Versions before 4.6 return the whole zone.
				continue
			}
			for _, r := range s.Records {
				sets = append(sets, dns.RRSet{Name: s.Name, Type: s.Type, TTL: s.TTL, Values: []string{r.Content}})
			}
		}
	}
	return dns.FromRRSets(name, sets), nil
}

// Set implements dns.Publisher. In one request to the PowerDNS API, it replaces the record sets of desired,
// and deletes the types that only current has.
func (p *Publisher) Set(ctx context.Context, current, desired dns.Record) error {
	var z zone
	next := desired.RRSets()
	for _, s := range current.RRSets() {
		if !slices.ContainsFunc(next, func(n dns.RRSet) bool { return n.Type == s.Type }) {
			z.RRSets = append(z.RRSets, rrset{Name: s.Name, Type: s.Type, ChangeType: "DELETE", Records: []record{}})
		}
	}
	for _, s := range next {
		change := rrset{Name: s.Name, Type: s.Type, TTL: s.TTL, ChangeType: "REPLACE"}
		for _, v := range s.Values {
			change.Records = append(change.Records, record{v})
		}
		z.RRSets = append(z.RRSets, change)
	}

	body, err := json.Marshal(z)
	if err != nil {
		return err
	}
	return p.do(ctx, http.MethodPatch, "", body, nil)
}

// do sends a request for the zone, and decodes the response into out unless that is nil.
func (p *Publisher) do(ctx context.Context, method, query string, body []byte, out any) error {
	address := strings.TrimSuffix(p.URL, "/") + "/api/v1/servers/localhost/zones/" + p.Zone + "." + query
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("invalid PowerDNS URL: %w", err)
	}
	req.Header.Set("X-API-Key", p.APIKey)

	client, err := p.httpClient()
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("cannot reach PowerDNS at %s (%w); check the URL and the CA bundle", p.URL, errors.Unwrap(err))
	}
	defer resp.Body.Close()

	if err := p.checkStatus(resp); err != nil {
		return err
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// httpClient returns a client for one request to PowerDNS. It trusts CABundle if that is set, and follows no
// redirects, which would reveal the API key.
func (p *Publisher) httpClient() (*http.Client, error) {
	config := &tls.Config{}
	if p.CABundle != "" {
		config.RootCAs = x509.NewCertPool()
		ok := config.RootCAs.AppendCertsFromPEM([]byte(p.CABundle))
		if !ok {
			return nil, errors.New("the CA bundle for PowerDNS has no PEM certificate")
		}
	}

	return &http.Client{
		Timeout: 10 * time.Second,
		Transport: &http.Transport{
			Proxy:             http.ProxyFromEnvironment,
			TLSClientConfig:   config,
			DisableKeepAlives: true,
		},
		// A redirect would carry the API key.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// checkStatus turns an HTTP error from PowerDNS into a message that says what to fix.
func (p *Publisher) checkStatus(resp *http.Response) error {
	switch code := resp.StatusCode; {
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return fmt.Errorf("the API key was refused by PowerDNS at %s; use the value of the server's api-key setting", p.URL)
	case code == http.StatusNotFound:
		return fmt.Errorf("zone %s was not found in PowerDNS at %s; create the zone, and check that the API is enabled", p.Zone, p.URL)
	case code >= http.StatusMultipleChoices:
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 512)) // The status is enough if the body is unreadable.
		return fmt.Errorf("the request was rejected by PowerDNS at %s: %s: %s", p.URL, resp.Status, text)
	}
	return nil
}
