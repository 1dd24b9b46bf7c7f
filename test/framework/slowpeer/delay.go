package slowpeer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Delay gives the IPv4 connections of one local TCP port a round-trip time, until stop is called. Not every
// kernel has netem, so it routes their packets to a TUN device, and writes them back later.
//
// It changes the routing rules, so call it only in a network namespace that the test has created.
func Delay(port uint16, roundTrip time.Duration) (stop func() error, err error) {
	name := fmt.Sprint("delay", port)
	device, err := openTUN(name)
	if err != nil {
		return nil, err
	}
	go reflect(device, roundTrip/2)

	// The kernel would otherwise drop a packet that comes back with a local source address.
	settings := map[string]string{
		name + "/accept_local":   "1",
		name + "/route_localnet": "1",
		name + "/rp_filter":      "0",
		"all/rp_filter":          "0",
	}
	for setting, value := range settings {
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+setting, []byte(value), 0))
	}
	// The rule for local addresses comes first by default. These fail if an earlier call has moved it.
	_ = ip("rule add priority 10 table local protocol static")
	_ = ip("rule delete priority 0")

	rules := func(verb string) error {
		const rule = "rule %s priority 1 iif lo ipproto tcp %s %d table %[3]d"
		return errors.Join(ip(rule, verb, "sport", port), ip(rule, verb, "dport", port))
	}
	err = errors.Join(err,
		ip("link set %s mtu 32000 txqueuelen 10000 up", name),
		ip("route add default dev %s src 127.0.0.1 table %d", name, port),
		rules("add"))
	if err != nil {
		device.Close()
		return nil, err
	}
	return func() error { return errors.Join(rules("delete"), device.Close()) }, nil
}

func ip(format string, args ...any) error {
	command := fmt.Sprintf(format, args...)
	if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", command, err, out)
	}
	return nil
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)

	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("opening /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("creating the device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// reflect writes each packet back after the delay, until the device is closed.
func reflect(device *os.File, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 20_000)
	defer close(queue)
	go func() {
		for p := range queue {
			<-time.After(time.Until(p.due))
			_, _ = device.Write(p.data) // TCP repeats a lost packet.
		}
	}()

	buffer := make([]byte, 64<<10)
	for {
		n, err := device.Read(buffer)
		if err != nil {
			return
		}
		queue <- packet{data: slices.Clone(buffer[:n]), due: time.Now().Add(delay)}
	}
}
