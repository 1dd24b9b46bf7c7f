package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/traffic"
)

// clientInterval is the time between the client's requests to each address.
const clientInterval = 40 * time.Millisecond

// clientResult counts the requests of the client.
type clientResult struct {
	Sent, Failed int
	Failures     map[traffic.Failure]int
}

// countTraffic sends requests to the addresses while do runs. The client is a separate process,
// so that its requests do not wait for the goroutines of the simulated agents.
func countTraffic(ctx context.Context, addresses []string, do func(context.Context) error) (result clientResult, err error) {
	self, err := os.Executable()
	if err != nil {
		return result, err
	}
	var output bytes.Buffer
	command := exec.CommandContext(ctx, self, append([]string{"-client"}, addresses...)...)
	command.Stdout = &output
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	if err != nil {
		return result, err
	}
	if err := command.Start(); err != nil {
		return result, err
	}

	err = do(ctx)
	input.Close()
	if err := errors.Join(err, command.Wait()); err != nil {
		return result, err
	}
	err = json.Unmarshal(output.Bytes(), &result)
	return result, err
}

// runClient sends requests to the addresses in the arguments until standard input is closed, and
// prints a clientResult.
func runClient(ctx context.Context, _ options) error {
	sending, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()

	var mu sync.Mutex
	result := clientResult{Failures: map[traffic.Failure]int{}}
	send := func(address string) {
		_, err := traffic.Request(ctx, netip.MustParseAddrPort(address), "/")
		mu.Lock()
		defer mu.Unlock()
		result.Sent++
		if err != nil {
			result.Failed++
			result.Failures[traffic.KindOf(err)]++
		}
	}

	var requests sync.WaitGroup
	for tick := time.Tick(clientInterval); sending.Err() == nil; <-tick {
		for _, address := range flag.Args() {
			requests.Go(func() { send(address) })
		}
	}
	requests.Wait()
	return json.NewEncoder(os.Stdout).Encode(result)
}
