// Command fairlead-bootstrap installs clusters whose API load balancers are Kubernetes Services.
//
// A new cluster needs its API's address before it can run a Service. This command therefore reserves static
// addresses first, renders Services that request them, and moves the DNS names from the temporary bootstrap host to
// those addresses. Start reading at NewRoot in internal/command.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"fairlead.dev/fairlead/bootstrap/internal/cloud/aws"
	"fairlead.dev/fairlead/bootstrap/internal/cloud/azure"
	"fairlead.dev/fairlead/bootstrap/internal/cloud/gcp"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/command"
)

func main() {
	root := command.NewRoot(command.Clouds{
		cluster.AWS:   aws.Connect,
		cluster.Azure: azure.Connector{}.Connect,
		cluster.GCP:   gcp.Connector{}.Connect,
	}, command.Zones{
		Route53:  aws.Route53,
		AzureDNS: azure.Connector{}.Zone,
		CloudDNS: gcp.Connector{}.Zone,
	})
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := root.ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "fairlead-bootstrap:", err)
		os.Exit(1)
	}
}
