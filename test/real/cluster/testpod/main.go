// Command testpod is the workload of the real-cluster tests.
//
//	testpod pause    waits for SIGTERM, as the sandbox container
//	testpod serve    answers HTTP and UDP on port 8080, in the format of package traffic
//	testpod apps     stands in for the applications of TestPopularIngresses
//	testpod request ADDRESS:PORT
//	                 sends ten requests each over TCP and UDP, and fails with the first error
//
// After SIGTERM the server exits as soon as its held connections are closed.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"fairlead.dev/fairlead/test/framework/traffic"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if os.Args[1] == "request" {
		if err := request(ctx, traffic.Route{Address: netip.MustParseAddrPort(os.Args[2])}); err != nil {
			log.Fatal(err)
		}
		return
	}

	var held sync.WaitGroup
	// In place of agnhost, a Pod's second container for UDP stays idle, because the first serves both protocols.
	if os.Args[1] == "serve" && !slices.Contains(os.Args, "--http=false") {
		go func() { log.Fatal(serveUDP()) }()
		go func() { log.Fatal(serveHTTP(&held)) }()
	}
	if os.Args[1] == "apps" {
		if err := startApps(); err != nil {
			log.Fatal(err)
		}
	}
	<-ctx.Done()
	held.Wait()
}

func request(ctx context.Context, route traffic.Route) error {
	for range 10 {
		if _, err := route.Request(ctx, "/"); err != nil {
			return fmt.Errorf("TCP: %w", err)
		}

		flow, err := route.OpenFlow(ctx)
		if err != nil {
			return err
		}
		_, err = flow.Request(ctx, "ping")
		flow.Close()
		if err != nil {
			return fmt.Errorf("UDP: %w", err)
		}
	}
	return nil
}

func answer(client, path string) []byte {
	b, err := json.Marshal(traffic.Response{Identity: traffic.Identity{Cluster: "kubeadm", Pod: os.Getenv("HOSTNAME")}, Client: client, Path: path})
	if err != nil {
		log.Fatal(err)
	}
	return append(b, '\n')
}

func serveHTTP(held *sync.WaitGroup) error {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { w.Write(answer(r.RemoteAddr, r.URL.Path)) })
	if key := os.Getenv("KEY_AUTHORIZATION"); key != "" {
		mux.HandleFunc("/.well-known/acme-challenge/", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, key) })
	}
	mux.HandleFunc("/authenticate/", func(w http.ResponseWriter, r *http.Request) {
		if _, err := r.Cookie("session"); err != nil {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	mux.HandleFunc("/hold", func(w http.ResponseWriter, r *http.Request) {
		held.Add(1)
		defer held.Done()
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n%s", answer(r.RemoteAddr, r.URL.Path))
		io.Copy(conn, buffered)
	})
	return http.ListenAndServe(":8080", mux)
}

func serveUDP() error {
	conn, err := net.ListenPacket("udp", ":8080")
	if err != nil {
		return err
	}
	for buf := make([]byte, 1500); ; {
		if n, from, err := conn.ReadFrom(buf); err == nil {
			conn.WriteTo(answer(from.String(), string(buf[:n])), from)
		}
	}
}
