package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"fairlead.dev/fairlead/internal/cli/check"
	"github.com/spf13/cobra"
)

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
