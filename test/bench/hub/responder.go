package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"time"
)

// nodeResponder is a process that answers for the nodes of the simulated tenants. In the benchmark's
// own process, a garbage collection among 1,000 agents would make all nodes fail their health checks.
type nodeResponder struct {
	command   *exec.Cmd
	addresses io.WriteCloser
	confirmed *bufio.Reader
}

func startNodeResponder(ctx context.Context) (*nodeResponder, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	command := exec.CommandContext(ctx, self, "-responder")
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return &nodeResponder{command: command, addresses: input, confirmed: bufio.NewReader(output)}, command.Start()
}

// listen returns once the process accepts connections at the address.
func (r *nodeResponder) listen(address netip.AddrPort) error {
	_, err := fmt.Fprintln(r.addresses, address)
	if err == nil {
		_, err = r.confirmed.ReadString('\n')
	}
	if err != nil {
		return fmt.Errorf("listening on %s for a simulated node: %w", address, err)
	}
	return nil
}

func (r *nodeResponder) stop() {
	r.addresses.Close()
	_ = r.command.Wait() // The process has printed its own error.
}

// runResponder listens on the address in each line of standard input, and confirms it with a line.
func runResponder(ctx context.Context, _ options) error {
	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		l, err := config.Listen(ctx, "tcp", lines.Text())
		if err != nil {
			return err
		}
		go answerChecks(l)
		fmt.Println(l.Addr())
	}
	return lines.Err()
}

// answerChecks passes all health checks until l is closed. An http.Server would take a large part
// of the machine for a fleet's checks.
func answerChecks(l net.Listener) {
	request := make([]byte, 512)
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(request); err == nil {
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
		conn.Close()
	}
}
