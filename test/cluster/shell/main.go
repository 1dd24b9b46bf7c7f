// Command shell starts empty clusters and opens a shell on the client host, for trying Fairlead by
// hand. The arguments are NAME=NODES. Leaving the shell removes the clusters.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/test/cluster"
)

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	p, err := cluster.NewNamespaces(root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	var kubeconfigs []string
	for _, arg := range os.Args[1:] {
		name, count, _ := strings.Cut(arg, "=")
		nodes, err := strconv.Atoi(count)
		if err != nil {
			return fmt.Errorf("invalid argument %q: want NAME=NODES", arg)
		}
		fmt.Printf("Creating cluster %s; its kubectl context has the same name.\n", name)
		c, err := p.Create(ctx, name, nodes)
		if err != nil {
			return err
		}
		kubeconfigs = append(kubeconfigs, c.Kubeconfig)
		for _, h := range c.Nodes {
			fmt.Printf("  %s has address %s. Enter it with: %s\n", h.Name(), h.IP(), h.Command(ctx))
		}
	}
	fmt.Println("This shell runs on the client host. Exit it to remove the clusters.")
	shell := p.Client().Command(ctx, "bash", "--norc")
	shell.Env = append(shell.Env, "PS1=client# ", "TERM="+os.Getenv("TERM"), "KUBECONFIG="+strings.Join(kubeconfigs, ":"))
	shell.Stdin, shell.Stdout, shell.Stderr = os.Stdin, os.Stdout, os.Stderr
	return shell.Run()
}
