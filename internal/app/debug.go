package app

import (
	"log/slog"
	"net/http"
	"net/http/pprof"
)

// ServeDebug serves pprof profiles under /debug/pprof/ until the process exits. Profiles are
// sensitive, so address should be a loopback address. ServeDebug retries while the address is in
// use, for example by a previous process that is still stopping.
func ServeDebug(address string, log *slog.Logger) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	serveWithRetry(func() (func(), error) { return serveHTTP(address, nil, mux, log) }, log) // The server runs until the process exits.
}
