package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// startApps starts one server for each Service in testdata/popular.
func startApps() error {
	certificate, err := selfSigned("backend")
	if err != nil {
		return err
	}

	for name, port := range map[app]string{"web": ":8080", "api": ":8081", "aux": ":8082", "grpc": ":8083", "tls": ":8443"} {
		listener, err := net.Listen("tcp", port)
		if err != nil {
			return err
		}

		server := &http.Server{Handler: name, Protocols: new(http.Protocols)}
		server.Protocols.SetHTTP1(true)
		server.Protocols.SetHTTP2(true)
		server.Protocols.SetUnencryptedHTTP2(name == "grpc")
		if name == "tls" {
			server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{certificate}}
			go func() { log.Fatal(server.ServeTLS(listener, "", "")) }()
		} else {
			go func() { log.Fatal(server.Serve(listener)) }()
		}
	}
	return nil
}

func selfSigned(name string) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// app is the name of a server. Except as an authenticator, it starts each response with a line of
// JSON that describes the request. A request can name a Pod that must misbehave if it gets it.
type app string

func (a app) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "/oauth2/auth", r.URL.Path == "/outpost.goauthentik.io/auth/nginx":
		authenticate(w, r)
	case r.Header.Get("X-Hang-On") == os.Getenv("HOSTNAME"):
		<-r.Context().Done()
	case r.Header.Get("X-Reset-On") == os.Getenv("HOSTNAME"):
		panic(http.ErrAbortHandler)
	case r.Header.Get("X-Unavailable-On") == os.Getenv("HOSTNAME"):
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.Header.Get("Upgrade") != "":
		a.upgrade(w, r)
	case r.Header.Get("Content-Type") == "application/grpc":
		a.streamWithTrailer(w, r)
	case r.Header.Get("Accept") == "text/event-stream":
		// The response never ends, so a proxy that buffers it delivers nothing.
		w.Header().Set("Content-Type", "text/event-stream")
		a.describe(w, r, 0)
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	default:
		if r.URL.Query().Has("large-cookies") {
			for i := range 10 {
				w.Header().Add("Set-Cookie", fmt.Sprintf("part%d=%s", i, strings.Repeat("x", 4000)))
			}
		}
		size, _ := io.Copy(io.Discard, r.Body)
		a.describe(w, r, size)
	}
}

func (a app) describe(w io.Writer, r *http.Request, size int64) {
	json.NewEncoder(w).Encode(map[string]any{
		"service": a,
		"pod":     os.Getenv("HOSTNAME"),
		"method":  r.Method,
		"host":    r.Host,
		"uri":     r.RequestURI,
		"proto":   r.Proto,
		"header":  r.Header,
		"size":    size,
	})
}

// upgrade accepts any protocol, and then echoes what it receives.
func (a app) upgrade(w http.ResponseWriter, r *http.Request) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()

	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
	a.describe(conn, r, 0)
	io.Copy(conn, buffered.Reader)
}

// streamWithTrailer uses HTTP/2 as a bidirectional gRPC call does. It echoes the request body.
func (a app) streamWithTrailer(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/grpc")
	a.describe(w, r, 0)

	buf := make([]byte, 1024)
	for {
		http.NewResponseController(w).Flush()
		n, err := r.Body.Read(buf)
		w.Write(buf[:n])
		if err != nil {
			break
		}
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
}

// authenticate accepts requests whose cookie "session" names a user.
func authenticate(w http.ResponseWriter, r *http.Request) {
	session, err := r.Cookie("session")
	if err != nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}

	w.Header().Set("X-Auth-Request-User", session.Value)
	w.Header().Set("X-Auth-Request-Email", session.Value+"@example.com")
	w.Header().Set("X-Authentik-Username", session.Value+"@"+r.Header.Get("X-Forwarded-Host"))
	w.WriteHeader(http.StatusAccepted)
}
