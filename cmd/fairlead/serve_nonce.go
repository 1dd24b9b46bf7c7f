package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"fairlead.dev/fairlead/internal/cli/check"
	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
)

// newServeNonceCommand returns the hidden command that runs in the test Pod of "check --connectivity". It answers
// every HTTP request with the nonce, a value by which the client recognizes that it reached this Pod.
func newServeNonceCommand() *cobra.Command {
	return &cobra.Command{
		Use: "serve-nonce NONCE", Short: `Run the workload of "check --connectivity"`, Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			server := &http.Server{
				Addr: fmt.Sprintf(":%d", check.ConnectivityPort), ReadHeaderTimeout: 10 * time.Second,
				Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, args[0]) }),
			}
			context.AfterFunc(cmd.Context(), func() { _ = server.Close() })
			if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		},
	}
}

// newRequestNonceCommand returns the hidden command that runs in the client Pod of "check --connectivity". It fails
// unless the URL answers with the nonce that "serve-nonce" was given.
func newRequestNonceCommand() *cobra.Command {
	return &cobra.Command{
		Use: "request-nonce URL NONCE", Short: `Run the client of "check --connectivity"`, Hidden: true, Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := check.RequestNonce(cmd.Context(), args[0], args[1])
			if err == nil || cmd.Context().Err() != nil {
				return err
			}
			// The kubelet copies this file to the Pod's status, where the check reads it.
			return errors.Join(err, os.WriteFile(corev1.TerminationMessagePathDefault, []byte(err.Error()), 0o600))
		},
	}
}
