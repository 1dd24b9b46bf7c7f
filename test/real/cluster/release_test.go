//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"fairlead.dev/fairlead/test/real/cluster"
)

const releaseVersion = "v0.1.0-test.1"

// TestRelease publishes a release, and follows the guides as a user who has no checkout.
func TestRelease(t *testing.T) {
	server := startReleaseServer(t)
	server.expectRefusal("set REGISTRY", "REGISTRY=")
	server.expectRefusal("set VERSION", "VERSION=0.1")
	server.expectRefusal("needs the tag", "GITHUB_RELEASE=true")

	// The second run finds the images and two charts of the first.
	server.rejectLastChart.Store(true)
	server.expectRefusal("quota exceeded")
	server.rejectLastChart.Store(false)
	if out, err := server.makeRelease(); err != nil {
		t.Fatalf("repeating the release: %v\n%s", err, out)
	}
	// The checks below show that this attempt changes nothing.
	server.expectRefusal("already published with other content", releaseTargets("linux_"+runtime.GOARCH))

	variables := server.userVariables()
	start := guide{env: server.env, text: server.read("docs/getting-started.md"), variables: variables}
	start.run("Download a release")
	start.on(client, variables+server.read("test/real/cluster/testdata/release.sh"))

	verify := guide{env: server.env, text: server.read("docs/guides/verify-a-release.md"), variables: variables}
	for _, heading := range []string{"Verify the files", "Verify the images and charts", "List the dependencies", "Use a mirror"} {
		verify.run(heading)
	}
	verify.fails(`cosign verify-blob "${SIGNER[@]}" --bundle checksums.txt.sigstore.json images.txt`, "signature")

	hub, tenant := setupWith(t, server.createClusters)
	start = gettingStarted(hub, tenant)
	start.variables += "unset IMAGE\n" + variables
	followReadme(start, tenant, "IMAGE=$(grep /fairlead: images.txt)")

	installCommand := regexp.MustCompile(`(?m)^helm install fairlead oci://.*`).FindString(start.text)
	if installCommand == "" {
		t.Fatal("the guide does not install the chart from a registry")
	}
	hub.on(client, start.variables+"kubectl config use-context hub\n"+installCommand)
	for _, heading := range []string{"Expose a Service", "Join a second cluster"} {
		if err := contains("the response", start.run(heading), `"hello-`); err != nil {
			t.Error(err)
		}
	}

	image := hub.on(client, variables+"grep /fairlead: images.txt")
	for _, e := range []env{hub, tenant} {
		got := e.kubectl(`get deployments,daemonsets -A -o json | jq -r '.. | .image? // empty' | grep fairlead | sort -u`)
		if got != image {
			t.Errorf("cluster %s runs %q, want %q", e.Name, got, image)
		}
	}
	if err := contains("the Proxy", hub.kubectl("get proxies -o yaml"), "version: "+releaseVersion); err != nil {
		t.Error(err)
	}
}

// releaseServer is a registry on the client host. It also serves bin/release under /download.
type releaseServer struct {
	env
	address string
	// dir has the TLS certificate and the signing key.
	dir             string
	rejectLastChart atomic.Bool
}

func startReleaseServer(t *testing.T) *releaseServer {
	const backend = "127.0.0.1:5001"
	s := &releaseServer{env: env{t: t}, address: client.IP().String() + ":5000", dir: t.TempDir()}
	s.on(client, fmt.Sprintf(`COSIGN_PASSWORD=test bin/tools/cosign generate-key-pair --output-key-prefix %[1]s/cosign
		openssl req -x509 -newkey rsa:2048 -nodes -keyout %[1]s/tls.key -out %[1]s/tls.crt \
			-subj /CN=registry -addext subjectAltName=IP:%[2]s`, s.dir, client.IP()))

	registry := client.Command(t.Context(), "bin/tools/crane", "registry", "serve", "--address", backend)
	if err := registry.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = registry.Wait() })

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: backend})
	proxy.Transport = &http.Transport{DialContext: client.Dial}
	mux := http.NewServeMux()
	mux.Handle("/download/", http.StripPrefix("/download/", http.FileServer(http.Dir("bin/release"))))
	mux.HandleFunc("/v2/", func(w http.ResponseWriter, r *http.Request) {
		if s.rejectLastChart.Load() && r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/charts/fairlead-aws/manifests/") {
			http.Error(w, `{"errors": [{"code": "DENIED", "message": "quota exceeded"}]}`, http.StatusForbidden)
			return
		}
		proxy.ServeHTTP(w, r)
	})

	listener, err := network.Listen(client, 5000)
	if err != nil {
		t.Fatal(err)
	}
	// This registry reads one upload at a time. With HTTP/2, the others would fill the connection's window.
	server := &http.Server{Handler: mux, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	go server.ServeTLS(listener, filepath.Join(s.dir, "tls.crt"), filepath.Join(s.dir, "tls.key"))
	t.Cleanup(func() { server.Close() })

	s.eventually("the registry answers", func() error {
		_, err := shell(client, fmt.Sprintf("curl -fsS --cacert %s/tls.crt https://%s/v2/", s.dir, s.address))
		return err
	})
	return s
}

// coordinates returns the variables that the publisher and the user share.
func (s *releaseServer) coordinates() []string {
	return []string{
		"VERSION=" + releaseVersion,
		"REGISTRY=" + s.address + "/project",
		"DOWNLOAD_URL=https://" + s.address + "/download",
		"SSL_CERT_FILE=" + s.dir + "/tls.crt",
	}
}

// releaseTargets selects the platforms of the main program. Cross compiling the others would take too long.
func releaseTargets(platforms string) string {
	targets := "TARGETS=fairlead=" + platforms
	for _, program := range []string{"fairlead-aws", "fairlead-haproxy", "fairlead-bootstrap", "kubectl-fairlead"} {
		targets += " " + program + "=linux_" + runtime.GOARCH
	}
	return targets
}

func (s *releaseServer) makeRelease(overrides ...string) (string, error) {
	args := []string{"make", "release", "SIGN=" + s.dir + "/cosign.key", releaseTargets("linux_amd64,linux_arm64")}
	args = append(args, s.coordinates()...)
	cmd := client.Command(s.t.Context(), append(args, overrides...)...)
	// The test's own environment locates the caches of Go and of the tools.
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "GITHUB_RELEASE=", "NO_PROXY=*", "DOCKER_CONFIG="+s.dir, "COSIGN_PASSWORD=test")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *releaseServer) expectRefusal(message string, overrides ...string) {
	s.t.Helper()
	if out, err := s.makeRelease(overrides...); err == nil || !strings.Contains(out, message) {
		s.t.Fatalf("make release %q returned %v, want a failure with %q:\n%s", overrides, err, message, out)
	}
}

// userVariables returns the start of a script that runs in an empty directory, without the checkout in its PATH.
func (s *releaseServer) userVariables() string {
	tools := s.t.TempDir()
	s.on(client, `for p in bin/{helm,cluster/bin/kubectl,tools/{cosign,crane}}; do ln -s "$(realpath $p)" `+tools+`/${p##*/}; done`)
	return fmt.Sprintf(`cd %s
		export %s PLATFORM=linux-%s MIRROR=%s/mirror
		export CURL_CA_BUNDLE=$SSL_CERT_FILE PATH=$PWD/bin:%s:/usr/bin:/bin
		SIGNER=(--key %s/cosign.pub --insecure-ignore-tlog)
		`, s.t.TempDir(), strings.Join(s.coordinates(), " "), runtime.GOARCH, s.address, tools, s.dir)
}

// createClusters returns a hub and a tenant whose nodes trust the registry, and have no image of Fairlead.
func (s *releaseServer) createClusters() (c [2]*cluster.Cluster, err error) {
	options := cluster.Options{WithoutFairleadImage: true}
	var wg sync.WaitGroup
	var errs [2]error
	wg.Go(func() { c[0], errs[0] = network.CreateWith(s.t.Context(), "hub", 1, options) })
	wg.Go(func() { c[1], errs[1] = network.CreateWith(s.t.Context(), "tenant", 2, options) })
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return c, err
	}

	for _, member := range c {
		for _, node := range member.Nodes {
			s.on(node, fmt.Sprintf("install -D %s/tls.crt /etc/containerd/certs.d/%s/ca.crt", s.dir, s.address))
			if images := s.on(node, "ctr -n k8s.io images ls -q"); strings.Contains(images, "fairlead") {
				return c, fmt.Errorf("node %s already has an image of Fairlead:\n%s", node.Name(), images)
			}
		}
	}
	return c, nil
}

func (s *releaseServer) read(path string) string {
	s.t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(text)
}
