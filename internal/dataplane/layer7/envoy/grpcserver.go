package envoy

import (
	"context"
	"sync"
	"time"

	procv3 "github.com/envoyproxy/go-control-plane/envoy/service/ext_proc/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// maxMetadataBytes must exceed the metadata of every call, or gRPC closes the connection that all
	// tenants share. Envoy rejects a rule with a value above 16 KiB, and only addresses vary by request.
	maxMetadataBytes = 64 << 10
	// answerTime is how long a stopping proxy works on the questions that it has received. New ones wait
	// for the next process in the meantime.
	answerTime = 5 * time.Second

	// streamWorkers is the number of goroutines that are reused for calls. A new one would grow its stack for each call.
	streamWorkers = 64
	// Without fixed windows, gRPC follows nearly every call with a ping, to measure the connection.
	callWindowBytes, connectionWindowBytes = 64 << 10, 16 << 20
)

// grpcServer is the server that Envoy calls.
type grpcServer struct {
	*grpc.Server
	stopping   <-chan struct{}
	endStreams func()
	streams    sync.WaitGroup
}

// newGRPCServer returns the server for all of Envoy's calls to the proxy: xDS, access logs, and the checks of
// requests.
func newGRPCServer() *grpcServer {
	stopping := make(chan struct{})
	s := &grpcServer{stopping: stopping, endStreams: sync.OnceFunc(func() { close(stopping) })}
	s.Server = grpc.NewServer(
		grpc.MaxRecvMsgSize(64<<20), // A reconnecting Envoy lists all its resources of a type in one message.
		grpc.MaxHeaderListSize(maxMetadataBytes),
		grpc.WaitForHandlers(true),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.StaticStreamWindowSize(callWindowBytes),
		grpc.StaticConnWindowSize(connectionWindowBytes),
		grpc.StreamInterceptor(s.serveUntilStopping))
	return s
}

// serveUntilStopping keeps shutDown from waiting for streams, which can last forever.
func (s *grpcServer) serveUntilStopping(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	// Most of these streams end at once, and the others call untilStopping themselves.
	if info.FullMethod == procv3.ExternalProcessor_Process_FullMethodName {
		return serve(service, stream)
	}
	return s.untilStopping(func() error { return serve(service, stream) })
}

// untilStopping runs serve in a new goroutine, and returns early if the server stops. Once the stream's handler has
// returned, gRPC makes the calls in serve fail.
func (s *grpcServer) untilStopping(serve func() error) error {
	result := make(chan error, 1)
	s.streams.Go(func() { result <- serve() })
	select {
	case err := <-result:
		return err
	case <-s.stopping:
		return status.Error(codes.Unavailable, "the proxy is stopping")
	}
}

// shutDown first answers the received questions about authentication, because Envoy does not repeat them.
func (s *grpcServer) shutDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	context.AfterFunc(ctx, s.Stop)

	s.endStreams()
	s.GracefulStop()
	s.streams.Wait()
}
