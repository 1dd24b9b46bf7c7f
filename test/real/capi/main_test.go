//go:build long

package capi_test

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/test/framework/netns"
)

// lan is the source address for local connections that nftables masquerades. The kernel cannot
// masquerade to a loopback address.
const lan = "192.0.2.1/24"

// serviceCIDR is the hub's ClusterIP range.
const serviceCIDR = "10.96.0.0/16"

// insideEnv is set in the child process that runs inside the network namespace.
const insideEnv = "FAIRLEAD_CAPI_INSIDE"

func TestMain(m *testing.M) {
	if os.Getenv(insideEnv) != "" {
		os.Exit(m.Run())
	}
	if err := runInside(); err != nil {
		var ended *exec.ExitError
		if errors.As(err, &ended) && ended.ExitCode() > 0 {
			os.Exit(ended.ExitCode())
		}
		fmt.Fprintln(os.Stderr, "running the tests in a network namespace:", err)
		os.Exit(1)
	}
}

// runInside re-executes the test binary in an isolated network namespace, and with its own mounts so
// that it can replace /etc/resolv.conf. The child is killed if this process exits.
func runInside() error {
	network := netns.New()
	defer network.Close()
	inside := network.Namespace("cluster-api")
	inside.Bridge("lan0") // The bridge has no ports.
	inside.Address("lan0", lan)
	inside.Sysctl("ipv4/ip_forward", "1") // Required by the nftables data plane.
	// Connecting to a ClusterIP requires a route, even though kube-proxy rewrites the destination.
	inside.Route(serviceCIDR, netip.MustParsePrefix(lan).Addr().Next().String())
	inside.LocalRoute(netip.MustParsePrefix(fmt.Sprintf(serviceMachineSubnet, 0)).Masked().Addr().String() + "/16")
	if err := network.Err(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, os.Args[1:]...)
	cmd.Env = append(os.Environ(), insideEnv+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Unshareflags: syscall.CLONE_NEWNS}
	return inside.Do(cmd.Run) // Pdeathsig is tied to the parent thread, which Do keeps locked.
}
