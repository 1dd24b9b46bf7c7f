// Package loopback lets tests and the demo share the loopback interface with each other and with
// the machine's other programs.
//
// Tests avoid each other by address: each listens on its own part of 127.0.0.0/8, which it reserves
// with Claim. They avoid other programs by port, because a program that listens on all addresses
// occupies its port in that part too.
package loopback

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
)

// ErrClaimed indicates that another test or demo has reserved the addresses.
var ErrClaimed = errors.New("in use by another test or demo")

// Claim reserves a range of addresses until the result is closed or the process exits. It detects
// equal ranges, but not overlapping ones.
func Claim(addresses netip.Prefix) (io.Closer, error) {
	// An abstract socket needs no port or file, and belongs to the network namespace.
	claim, err := net.Listen("unix", "@fairlead-loopback-"+addresses.String())
	if errors.Is(err, syscall.EADDRINUSE) {
		err = ErrClaimed
	}
	if err != nil {
		return nil, fmt.Errorf("reserving %s: %w", addresses, err)
	}
	return claim, nil
}

const (
	firstPort = 1024
	// portCount and portStep have no common divisor, so Port tries every port.
	portCount = 65535 - firstPort
	portStep  = 10000
)

// Port returns preferred, unless another program occupies it for TCP or UDP. It then returns a free
// substitute, such as 18080 for 8080. Neighboring ports get different substitutes. The caller's own
// listeners do not change the result.
func Port(preferred uint16) uint16 {
	port := preferred
	for range portCount {
		if !occupied(port) {
			return port
		}
		port = uint16(firstPort + (int(port)-firstPort+portStep)%portCount)
	}
	return preferred // No port is free, which the caller's listener will report.
}

// PortRange returns the longest run of free ports between first and last, inclusive. If all are
// occupied, it returns its arguments.
func PortRange(first, last uint16) (from, to uint16) {
	from, to = first, last
	length, longest := 0, 0
	for port := int(first); port <= int(last); port++ {
		if occupied(uint16(port)) {
			length = 0
			continue
		}
		length++
		if length > longest {
			longest = length
			from, to = uint16(port-length+1), uint16(port)
		}
	}
	return from, to
}

// occupied reports whether a program listens on the port for all addresses.
func occupied(port uint16) bool {
	// No test listens in 127.224.0.0/12. A random address keeps concurrent probes apart.
	ip := netip.AddrFrom4([4]byte{127, 224 + rand.N[byte](16), rand.N[byte](255), rand.N[byte](255)})
	address := netip.AddrPortFrom(ip, port).String()

	tcp, err := net.Listen("tcp4", address)
	if err != nil {
		return errors.Is(err, syscall.EADDRINUSE)
	}
	defer tcp.Close()

	udp, err := net.ListenPacket("udp4", address)
	if err != nil {
		return errors.Is(err, syscall.EADDRINUSE)
	}
	defer udp.Close()
	return false
}
