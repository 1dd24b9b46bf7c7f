package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	"github.com/spf13/cobra"
)

func newProxyJoinCommand() *cobra.Command {
	var path, name string
	c := &cobra.Command{
		Use:   "join",
		Short: "Connect this host to the hub with a join token",
		Long: `Read a token of "fairlead token create proxy" from standard input, check that the hub accepts it,
and write the proxy's kubeconfig. Start the proxy before the token expires. With --token-lifetime, it
then uses up the token and renews its own credentials. A running proxy picks up the new token.`,
		Example: "  kubectl fairlead token create proxy edge-1 --pool edge | ssh root@edge-1 fairlead proxy join",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), 1<<20))
			if err != nil {
				return fmt.Errorf("reading the join token: %w", err)
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), 30*time.Second)
			defer cancel()
			kubeconfig, token, err := credential.Redeem(ctx, string(text))
			if err != nil {
				return err
			}
			if token.Namespace != v1alpha1.ProxyNamespace || token.Name != name {
				return fmt.Errorf("the token is for %s/%s; create one with kubectl fairlead token create proxy %s --pool POOL, or set --name", token.Namespace, token.Name, name)
			}
			if err := credential.File(path).Save(ctx, string(kubeconfig)); err != nil {
				return fmt.Errorf("writing the kubeconfig: %w", err)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "✓ Wrote %s. Start the proxy before %s.\n", path, token.Expires.UTC().Format(time.RFC3339))
			return err
		},
	}
	host, _ := os.Hostname() // If this fails, the user must set --name.
	c.Flags().StringVar(&name, "name", host, "name of this proxy")
	c.Flags().StringVar(&path, "kubeconfig", "/etc/fairlead/hub.kubeconfig", "path of the kubeconfig to write")
	return c
}
