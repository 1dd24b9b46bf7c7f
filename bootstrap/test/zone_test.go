//go:build long

package test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"

	clouddns "google.golang.org/api/dns/v1"
)

const azureZones = "/subscriptions/shared/resourceGroups/dns/providers/Microsoft.Network/"

// records maps "NAME TYPE" to "TTL VALUE...". Names are relative to example.com.
type records map[string]string

// zone simulates example.com behind the APIs of Azure DNS and Cloud DNS.
type zone struct {
	mu      sync.Mutex
	records records
	// allowWrite, if set, runs before each write. It can change the records or deny the request.
	allowWrite func(records) bool
}

func (z *zone) reset(content records, allowWrite func(records) bool) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.records, z.allowWrite = records{}, allowWrite
	maps.Copy(z.records, content)
}

func (z *zone) content() records {
	z.mu.Lock()
	defer z.mu.Unlock()
	return maps.Clone(z.records)
}

// handle authorizes requests, and responds with the status and JSON body that f returns.
func (z *zone) handle(mux *http.ServeMux, pattern string, f func(*http.Request) (int, any)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		z.mu.Lock()
		defer z.mu.Unlock()
		denied := r.Method != http.MethodGet && z.allowWrite != nil && !z.allowWrite(z.records)
		if denied || r.Header.Get("Authorization") != "Bearer token" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		status, body := f(r)
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // The client reports an incomplete body.
	})
}

// azureAPI serves a public or a private zone. A record set's content is also its ETag.
func (z *zone) azureAPI() http.Handler {
	mux := http.NewServeMux()
	for kind, fields := range map[string]map[string]string{
		"dnsZones":        {"TTL": "TTL", "A": "ARecords", "AAAA": "AAAARecords", "CNAME": "CNAMERecord", "TXT": "TXTRecords"},
		"privateDnsZones": {"TTL": "ttl", "A": "aRecords", "AAAA": "aaaaRecords", "CNAME": "cnameRecord", "TXT": "txtRecords"},
	} {
		path := azureZones + kind + "/example.com"
		z.handle(mux, "GET "+path, func(*http.Request) (int, any) { return http.StatusOK, struct{}{} })
		z.handle(mux, path+"/{type}/{name}", func(r *http.Request) (int, any) {
			key := r.PathValue("name") + " " + r.PathValue("type")
			current, exists := z.records[key]
			ifMatch := r.Header.Get("If-Match")
			switch {
			case ifMatch != "" && ifMatch != current, exists && r.Header.Get("If-None-Match") == "*":
				return http.StatusPreconditionFailed, nil
			case r.Method == http.MethodDelete:
				delete(z.records, key)
				return http.StatusOK, nil
			case r.Method == http.MethodPut:
				content, err := decodeAzureSet(r)
				if err != nil {
					return http.StatusBadRequest, nil
				}
				z.records[key] = content
			case !exists:
				return http.StatusNotFound, nil
			}
			return http.StatusOK, encodeAzureSet(fields, r.PathValue("type"), z.records[key])
		})
	}
	return mux
}

func decodeAzureSet(r *http.Request) (string, error) {
	var set struct {
		Properties struct {
			TTL         int
			ARecords    []struct{ IPv4Address string }
			AAAARecords []struct{ IPv6Address string }
			TXTRecords  []struct{ Value []string }
		}
	}
	err := json.NewDecoder(r.Body).Decode(&set)
	content := fmt.Sprint(set.Properties.TTL)
	for _, record := range set.Properties.ARecords {
		content += " " + record.IPv4Address
	}
	for _, record := range set.Properties.AAAARecords {
		content += " " + record.IPv6Address
	}
	for _, record := range set.Properties.TXTRecords {
		content += fmt.Sprintf(" %q", strings.Join(record.Value, ""))
	}
	return content, err
}

func encodeAzureSet(fields map[string]string, kind, content string) any {
	type object = map[string]any
	words := strings.Fields(content)
	var list []object
	for _, v := range words[1:] {
		switch kind {
		case "A":
			list = append(list, object{"ipv4Address": v})
		case "AAAA":
			list = append(list, object{"ipv6Address": v})
		case "TXT":
			list = append(list, object{"value": []string{strings.Trim(v, `"`)}})
		}
	}
	properties := object{fields["TTL"]: json.Number(words[0]), fields[kind]: list}
	if kind == "CNAME" {
		properties[fields[kind]] = object{"cname": words[1]}
	}
	return object{"etag": content, "properties": properties}
}

// cloudDNSAPI serves the managed zone "example". A change takes effect only when the client polls it.
func (z *zone) cloudDNSAPI() http.Handler {
	const path = "/dns/v1/projects/own/managedZones/example"
	relative := strings.NewReplacer(".example.com.", "", "example.com.", "@").Replace
	entry := func(set *clouddns.ResourceRecordSet) (key, content string) {
		return relative(set.Name) + " " + set.Type, fmt.Sprint(set.Ttl, " ", strings.Join(set.Rrdatas, " "))
	}
	var pending records

	mux := http.NewServeMux()
	z.handle(mux, "GET "+path, func(*http.Request) (int, any) {
		return http.StatusOK, clouddns.ManagedZone{DnsName: "example.com."}
	})
	z.handle(mux, "GET "+path+"/rrsets", func(r *http.Request) (int, any) {
		name := r.FormValue("name")
		var sets []any
		for key, content := range z.records {
			if kind, ok := strings.CutPrefix(key, relative(name)+" "); ok {
				words := strings.Fields(content)
				sets = append(sets, map[string]any{"name": name, "type": kind, "ttl": json.Number(words[0]), "rrdatas": words[1:]})
			}
		}
		return http.StatusOK, map[string]any{"rrsets": sets}
	})
	z.handle(mux, "POST "+path+"/changes", func(r *http.Request) (int, any) {
		var change clouddns.Change
		if err := json.NewDecoder(r.Body).Decode(&change); err != nil {
			return http.StatusBadRequest, nil
		}
		pending = maps.Clone(z.records)
		for _, set := range change.Deletions {
			key, content := entry(set)
			if pending[key] != content {
				return http.StatusPreconditionFailed, nil
			}
			delete(pending, key)
		}
		for _, set := range change.Additions {
			key, content := entry(set)
			if pending[key] != "" {
				return http.StatusConflict, nil
			}
			pending[key] = content
		}
		return http.StatusOK, clouddns.Change{Id: "1", Status: "pending"}
	})
	z.handle(mux, "GET "+path+"/changes/1", func(*http.Request) (int, any) {
		z.records = pending
		return http.StatusOK, clouddns.Change{Id: "1", Status: "done"}
	})
	return mux
}
