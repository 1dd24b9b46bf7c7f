package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"fairlead.dev/fairlead/test/framework/kube/hollow"
)

// runHollowNodes simulates all nodes of one cluster.
func runHollowNodes(ctx context.Context, args []string) error {
	fs := pflag.NewFlagSet("hollow-nodes", pflag.ContinueOnError)
	kubeconfig := fs.String("kubeconfig", "", "path to a kubeconfig with cluster-admin permissions")
	cluster := fs.String("cluster-name", "", "cluster name that Pods include in their responses")
	specs := fs.StringArray("node", nil, "NAME=IPv4[,IPv6][,zone=ZONE]; repeat for each node, always in the same order")
	heartbeat := fs.Duration("heartbeat", 10*time.Second, "interval between node Lease renewals")
	healthzPort := fs.Uint16("healthz-port", 10256, "port of each node's kube-proxy health endpoint")
	if err := fs.Parse(args); err != nil {
		return err
	}
	nodes := []hollow.NodeSpec{}
	for _, s := range *specs {
		n, err := hollow.ParseNodeSpec(s)
		if err != nil {
			return err
		}
		n.HealthzPort = *healthzPort
		nodes = append(nodes, n)
	}
	cfg, err := clientcmd.BuildConfigFromFlags("", *kubeconfig)
	if err != nil {
		return fmt.Errorf("reading kubeconfig: %w", err)
	}
	cfg.QPS = -1 // Disable client-side rate limiting.
	cfg.ContentType = "application/vnd.kubernetes.protobuf"
	cfg.AcceptContentTypes = "application/vnd.kubernetes.protobuf,application/json"
	cfg.UserAgent = "hollow-nodes"
	client, err := kubernetes.NewForConfig(cfg)
	if err != nil {
		return fmt.Errorf("creating client: %w", err)
	}
	return hollow.Run(ctx, hollow.Options{
		Client:    client,
		Cluster:   *cluster,
		Nodes:     nodes,
		Heartbeat: *heartbeat,
		Log:       slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
}
