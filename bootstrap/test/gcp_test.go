//go:build long

package test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cloud/gcp"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/command"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"google.golang.org/api/compute/v1"
)

// startGCP serves the Compute API for a cluster in a Shared VPC. An operation takes effect only when
// the client waits for it.
func startGCP(t *testing.T) *simulator {
	const region = "/projects/own/regions/europe-west1"
	var (
		mu        sync.Mutex
		addresses = map[string]*compute.Address{}
		operation func() *compute.OperationError
		serial    int
	)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"access_token": "token", "expires_in": 3600}`)
	})
	handle := func(pattern string, f func(*http.Request) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if r.Header.Get("Authorization") != "Bearer token" {
				w.WriteHeader(http.StatusUnauthorized)
			} else if name := r.PathValue("name"); name != "" && addresses[name] == nil {
				w.WriteHeader(http.StatusNotFound)
			} else if err := json.NewEncoder(w).Encode(f(r)); err != nil {
				t.Error(err)
			}
		})
	}
	running := compute.Operation{Name: "op", Status: "RUNNING"}
	handle("GET "+region+"/addresses/{name}", func(r *http.Request) any { return addresses[r.PathValue("name")] })
	handle("POST "+region+"/addresses", func(r *http.Request) any {
		a := &compute.Address{}
		err := json.NewDecoder(r.Body).Decode(a)
		operation = func() *compute.OperationError {
			if err != nil || a.AddressType == "INTERNAL" && a.Subnetwork != "projects/host/regions/europe-west1/subnetworks/nodes" {
				return &compute.OperationError{Errors: []*compute.OperationErrorErrors{{Code: "RESOURCE_NOT_FOUND"}}}
			}
			serial++
			a.Address, a.Subnetwork = fmt.Sprint("192.0.2.", serial), "https://www.googleapis.com/compute/v1/"+a.Subnetwork
			addresses[a.Name] = a
			return nil
		}
		return running
	})
	handle("DELETE "+region+"/addresses/{name}", func(r *http.Request) any {
		operation = func() *compute.OperationError { delete(addresses, r.PathValue("name")); return nil }
		return running
	})
	handle("POST "+region+"/operations/op/wait", func(*http.Request) any { return compute.Operation{Status: "DONE", Error: operation()} })
	records := &zone{}
	mux.Handle("/dns/", records.cloudDNSAPI())
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	key, err := rsa.GenerateKey(rand.Reader, 1024)
	kubetest.Must(t, err)
	keyPEM := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	account := marshal(t, map[string]string{"type": "service_account", "client_email": "a@example.com", "private_key": keyPEM, "token_uri": server.URL + "/token"})
	edit := func(name string, f func(*compute.Address)) {
		mu.Lock()
		defer mu.Unlock()
		f(addresses[name])
	}
	return &simulator{
		zones: command.Zones{CloudDNS: gcp.Connector{Endpoint: server.URL}.Zone}, records: records,
		clouds: command.Clouds{cluster.GCP: gcp.Connector{Endpoint: server.URL}.Connect},
		status: "type: GCP, gcp: {projectID: own, region: europe-west1}", config: "gcp: {networkProjectID: host, controlPlaneSubnet: nodes}",
		secret: map[string]string{"service_account.json": account}, password: strings.Split(keyPEM, "\n")[1],
		flags:   "--platform gcp --gcp-project own --gcp-network-project host --region europe-west1 --subnet nodes",
		env:     map[string]string{"GOOGLE_APPLICATION_CREDENTIALS": write(t, t.TempDir()+"/key.json", account)},
		perSlot: 1,
		reserved: func() (out []string) {
			mu.Lock()
			defer mu.Unlock()
			for _, a := range addresses {
				out = append(out, a.Address)
			}
			return out
		},
		attach: func(a address.Address, service bool) func() {
			user := "/projects/own/zones/europe-west1-b/instances/vm"
			if service {
				user = region + "/forwardingRules/a0123456789abcdef0123456789abcde"
			}
			edit(a.Name, func(a *compute.Address) { a.Users = []string{user} })
			return func() { edit(a.Name, func(a *compute.Address) { a.Users = nil }) }
		},
		disown: func(a address.Address) { edit(a.Name, func(a *compute.Address) { a.Description = "" }) },
	}
}

func checkGCP(t *testing.T, s *simulator) {
	c := s.openShift(t, "Internal", "IPv4", "")
	c.fail("reserve --subnet other", "failed to reserve demo-rsvd-private-ipv4: RESOURCE_NOT_FOUND")
	c.succeed("reserve")
	c.fail("render --subnet other", "correct --subnet")
	s.secret["service_account.json"] = s.password
	s.openShift(t, "Internal", "IPv4", "").fail("reserve", "99_cloud-creds-secret.yaml: data.service_account.json")
	s.env["GOOGLE_APPLICATION_CREDENTIALS"] += ".absent"
	s.kubeadm(t, "").fail("reserve", "found no GCP credentials")
}
