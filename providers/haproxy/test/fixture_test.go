//go:build long

package test

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"fairlead.dev/fairlead/providers/haproxy/api"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
)

const (
	systemNamespace = "fairlead-haproxy-system"
	targetPort      = 9000
	ioTimeout       = 10 * time.Second
)

// foreignConfig is the administrator's own configuration. Its defaults would break a TCP service.
const foreignConfig = `global
  nbthread 1
  maxconn 200
defaults
  mode http
  timeout connect 5s
  timeout client 1h
  timeout server 1h
listen foreign
  mode tcp
  bind %s
  server own %s
`

// appliance is an HAProxy with "fairlead-haproxy host", on the loopback subnet of a hub.
type appliance struct {
	haproxy, host *testkit.Process
	url           string
	// config, dir and socket are HAProxy's own file, the provider's directory and the master socket.
	config, dir, socket string
	// clientTLS and serverTLS are directories with credentials.
	clientTLS, serverTLS string
	foreign              netip.AddrPort
	targets              []string
}

func startAppliance(t *testing.T, hub *kubetest.Cluster, binary string) *appliance {
	t.Helper()
	root := t.TempDir()
	listen := netip.AddrPortFrom(hub.Address(100), 5557)
	a := &appliance{
		url:     "https://" + listen.String(),
		config:  filepath.Join(root, "haproxy.cfg"),
		dir:     t.TempDir(),
		socket:  filepath.Join(root, "master"),
		foreign: netip.AddrPortFrom(hub.Address(100), 8080),
	}
	a.clientTLS, a.serverTLS = issueCredentials(t, listen.Addr())
	for n := byte(240); n < 243; n++ {
		a.targets = append(a.targets, startTarget(t, hub.Address(n)))
	}

	writeFile(t, a.config, fmt.Sprintf(foreignConfig, a.foreign, netip.AddrPortFrom(hub.Address(242), targetPort)))
	a.haproxy = kubetest.StartProcess(t, testkit.Command{
		Path: "/usr/sbin/haproxy",
		Args: []string{"-W", "-S", a.socket, "-f", a.config, "-f", a.dir},
	})
	a.host = kubetest.StartProcess(t, testkit.Command{
		Path: binary,
		Args: []string{
			"host",
			"--listen-address", listen.String(),
			"--cert-dir", a.serverTLS,
			"--config", a.config,
			"--dir", a.dir,
			"--master-socket", a.socket,
			"--addresses", hub.Subnet().String(),
			"--allow-targets", hub.Subnet().String(),
			"--fallback-addresses", netip.PrefixFrom(hub.Address(200), 29).String(),
		},
	})

	waitForTarget(t, a.foreign, a.targets[2]).Close()
	poll.Eventually(t, kubetest.Timeout, "fairlead-haproxy host to listen", func(context.Context) error {
		conn, err := net.Dial("tcp", listen.String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return a
}

// worker returns the PID of HAProxy's current worker, which changes in a reload.
func (a *appliance) worker(t *testing.T) (pid string) {
	t.Helper()
	poll.Eventually(t, kubetest.Timeout, "the PID of HAProxy's worker", func(context.Context) error {
		conn, err := net.Dial("unix", a.socket)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(ioTimeout)); err != nil {
			return err
		}
		if _, err := io.WriteString(conn, "@1 show info\n"); err != nil {
			return err
		}

		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if value, found := strings.CutPrefix(lines.Text(), "Pid: "); found {
				pid = value
				return nil
			}
		}
		return io.ErrUnexpectedEOF
	})
	return pid
}

// installProvider creates the provider's CRDs and RBAC objects.
func installProvider(t *testing.T, hub *kubetest.Cluster) {
	t.Helper()
	files, err := filepath.Glob("../config/infrastructure.*.yaml")
	kubetest.Must(t, err)
	for _, file := range append(files, "../config/rbac.yaml", "../config/deployment.yaml") {
		apply(t, hub, readFile(t, file))
	}
	kubetest.Must(t, api.AddToScheme(hub.API.Scheme()))
}

func apply(t *testing.T, hub *kubetest.Cluster, manifest string) {
	t.Helper()
	kubetest.Must(t, testkit.Create(t.Context(), hub.RESTConfig(), fstest.MapFS{"manifest.yaml": {Data: []byte(manifest)}}))
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	kubetest.Must(t, err)
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	kubetest.Must(t, os.WriteFile(path, []byte(text), 0o600))
}

// startTarget answers each line with its own address, and returns that address.
func startTarget(t *testing.T, address netip.Addr) string {
	t.Helper()
	listener, err := net.Listen("tcp", netip.AddrPortFrom(address, targetPort).String())
	kubetest.Must(t, err)
	serveTarget(t, listener, address)
	return address.String()
}

func serveTarget(t *testing.T, listener net.Listener, address netip.Addr) {
	t.Cleanup(func() { listener.Close() })

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					fmt.Fprintln(conn, address)
				}
			}()
		}
	}()
}

// checkTarget returns an error unless conn leads to the target with the given address.
func checkTarget(conn net.Conn, want string) error {
	if err := conn.SetDeadline(time.Now().Add(ioTimeout)); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(conn); err != nil {
		return err
	}

	got, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return err
	}
	if got != want+"\n" {
		return fmt.Errorf("target %q answered, want %s", got, want)
	}
	return nil
}

// waitForTarget returns an open connection through at to the given target.
func waitForTarget(t *testing.T, at netip.AddrPort, target string) net.Conn {
	t.Helper()
	return waitForTargetVia(t, net.Dial, at, target)
}

func waitForTargetVia(t *testing.T, dial func(network, address string) (net.Conn, error), at netip.AddrPort, target string) net.Conn {
	t.Helper()
	var conn net.Conn
	poll.Every(t, 50*time.Millisecond, kubetest.Timeout, fmt.Sprintf("%s to lead to %s", at, target), func(context.Context) error {
		var err error
		conn, err = dial("tcp", at.String())
		if err != nil {
			return err
		}
		err = checkTarget(conn, target)
		if err != nil {
			conn.Close()
		}
		return err
	})
	t.Cleanup(func() { conn.Close() })
	return conn
}

// issueCredentials creates a CA, and returns directories with a client's and a server's credentials.
func issueCredentials(t *testing.T, server netip.Addr) (clientDir, serverDir string) {
	t.Helper()
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	kubetest.Must(t, err)
	ca := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "CA"},
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	kubetest.Must(t, err)

	issue := func(usage x509.ExtKeyUsage) string {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		kubetest.Must(t, err)
		keyDER, err := x509.MarshalPKCS8PrivateKey(key)
		kubetest.Must(t, err)
		leaf := &x509.Certificate{
			Subject:     pkix.Name{CommonName: "leaf"},
			NotAfter:    ca.NotAfter,
			ExtKeyUsage: []x509.ExtKeyUsage{usage},
			IPAddresses: []net.IP{server.AsSlice()},
		}
		leafDER, err := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
		kubetest.Must(t, err)

		dir := t.TempDir()
		for name, block := range map[string]*pem.Block{
			"ca.crt":  {Type: "CERTIFICATE", Bytes: caDER},
			"tls.crt": {Type: "CERTIFICATE", Bytes: leafDER},
			"tls.key": {Type: "PRIVATE KEY", Bytes: keyDER},
		} {
			writeFile(t, filepath.Join(dir, name), string(pem.EncodeToMemory(block)))
		}
		return dir
	}
	return issue(x509.ExtKeyUsageClientAuth), issue(x509.ExtKeyUsageServerAuth)
}
