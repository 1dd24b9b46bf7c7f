// Command occupy runs a command while it listens on TCP and UDP ports of all addresses, as other
// programs on a contributor's machine do. It never reads from these sockets.
//
// Usage: occupy PORT[,PORT...] COMMAND [ARG...]
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: occupy PORT[,PORT...] COMMAND [ARG...]")
		os.Exit(2)
	}
	if err := run(strings.Split(os.Args[1], ","), os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "running %s: %v\n", os.Args[2], err)
		os.Exit(1)
	}
}

func run(ports, args []string) error {
	for _, port := range ports {
		for _, network := range []string{"tcp", "udp"} {
			socket, err := listen(network, ":"+port)
			if errors.Is(err, syscall.EADDRINUSE) {
				fmt.Fprintf(os.Stderr, "port %s/%s is already in use\n", port, network)
				continue
			}
			if err != nil {
				return err
			}
			defer socket.Close()
		}
	}

	command := exec.Command(args[0], args[1:]...)
	command.Stdin, command.Stdout, command.Stderr = os.Stdin, os.Stdout, os.Stderr
	return command.Run()
}

func listen(network, address string) (io.Closer, error) {
	if network == "udp" {
		return net.ListenPacket(network, address)
	}
	return net.Listen(network, address)
}
