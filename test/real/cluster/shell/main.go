// Command shell starts empty clusters and opens a shell on the client host, for trying Fairlead by
// hand. The arguments are NAME=NODES[:PLUGIN|:nat], where PLUGIN is a cluster.CiliumMode, and
// "nat" puts the cluster behind a router named NAME-nat. Leaving the shell removes the clusters.
//
// While the clusters exist, `bin/hosts/NAME COMMAND...` runs a command on a node or on the client.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/test/real/cluster"
)

const hostsDir = "bin/hosts"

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
	defer func() { err = errors.Join(err, p.Close(), os.RemoveAll(hostsDir)) }()
	if err := errors.Join(os.RemoveAll(hostsDir), os.Mkdir(hostsDir, 0o755)); err != nil {
		return err
	}
	var kubeconfigs []string
	for _, arg := range os.Args[1:] {
		name, count, _ := strings.Cut(arg, "=")
		count, behindNAT := strings.CutSuffix(count, ":nat")
		count, plugin, hasPlugin := strings.Cut(count, ":")
		nodes, err := strconv.Atoi(count)
		if err != nil {
			return fmt.Errorf("invalid argument %q: want NAME=NODES[:PLUGIN|:nat]", arg)
		}
		fmt.Printf("Creating cluster %s; its kubectl context has the same name.\n", name)
		c, err := p.CreateWith(ctx, name, nodes, cluster.Options{BehindNAT: behindNAT})
		if err != nil {
			return err
		}
		kubeconfigs = append(kubeconfigs, c.Kubeconfig)
		hosts := slices.Clone(c.Nodes)
		if behindNAT {
			hosts = append(hosts, c.NAT)
		}
		for _, h := range hosts {
			if err := writeLauncher(ctx, h); err != nil {
				return err
			}
			fmt.Printf("  %s has address %s. Enter it with: %s/%[1]s bash\n", h.Name(), h.IP(), hostsDir)
		}
		if hasPlugin {
			fmt.Println("  Installing Cilium.")
			if err := p.InstallCilium(ctx, c, cluster.CiliumMode(plugin)); err != nil {
				return err
			}
		}
	}
	kubeconfig := "KUBECONFIG=" + strings.Join(kubeconfigs, ":")
	if err := writeLauncher(ctx, p.Client(), kubeconfig); err != nil {
		return err
	}
	fmt.Println("This shell runs on the client host. Exit it to remove the clusters.")
	shell := p.Client().Command(ctx, "bash", "--norc")
	shell.Env = append(shell.Env, "PS1=client# ", "TERM="+os.Getenv("TERM"), kubeconfig)
	shell.Stdin, shell.Stdout, shell.Stderr = os.Stdin, os.Stdout, os.Stderr
	return shell.Run()
}

// writeLauncher writes a script that runs its arguments on h, with additional environment variables.
func writeLauncher(ctx context.Context, h cluster.Host, env ...string) error {
	cmd := h.Command(ctx)
	script := "#!/bin/sh\nexec env -i"
	for _, word := range slices.Concat(cmd.Env, env, cmd.Args) {
		script += " '" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return os.WriteFile(filepath.Join(hostsDir, h.Name()), []byte(script+` "$@"`+"\n"), 0o755)
}
