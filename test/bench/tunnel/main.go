// Command tunnel measures the availability and the cost of tunnels to tenants. It needs root. Run it with
// `make bench-tunnel`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"fairlead.dev/fairlead/test/bench/report"
	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

type bench struct {
	ctx           context.Context
	quick, kernel bool
	profileDir    string
	results       report.Report
	// dir holds the files of the current part.
	dir string
}

// failure carries an error from must to runPart.
type failure struct{ error }

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func value[T any](v T, err error) T {
	must(err)
	return v
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench/tunnel:", err)
		os.Exit(1)
	}
}

func run() error {
	if socket := os.Getenv(workerEnv); socket != "" {
		return runWorker(socket)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctrllog.SetLogger(logr.Discard()) // Without a logger, controller-runtime prints a stack trace.
	b := &bench{ctx: ctx}
	flag.BoolVar(&b.quick, "quick", false, "use small sizes, to which most limits do not apply")
	flag.BoolVar(&b.kernel, "kernel", false, "use the kernel's WireGuard and count the CPU time of the whole machine, which must be idle")
	flag.StringVar(&b.profileDir, "profile", "", "save CPU profiles of the parts cpu and tenants in this `directory`")
	parts := flag.String("parts", "cpu,memory,tenants,availability", "comma-separated parts to run")
	var output report.Format
	flag.Var(&output, "o", report.FormatUsage)
	flag.Parse()
	b.results = report.Report{IsTrial: b.quick || b.kernel, Progress: os.Stderr}

	var errs []error
	for name := range strings.SplitSeq(*parts, ",") {
		errs = append(errs, b.runPart(name))
	}
	return errors.Join(errors.Join(errs...), b.results.Print(os.Stdout, output, nil), b.results.Err())
}

func (b *bench) runPart(name string) (err error) {
	parts := map[string]func(){"cpu": b.cpu, "memory": b.memory, "tenants": b.tenants, "availability": b.availability}
	if parts[name] == nil {
		return fmt.Errorf("unknown part %q", name)
	}
	if err := b.ctx.Err(); err != nil {
		return err
	}

	defer func() {
		switch p := recover().(type) {
		case nil:
			err = os.RemoveAll(b.dir)
		case failure:
			err = fmt.Errorf("%s: %w; the logs are in %s", name, p.error, b.dir)
		default:
			panic(p)
		}
	}()
	b.dir = value(os.MkdirTemp("", "bench-tunnel"))
	parts[name]()
	return nil
}

func (b *bench) size(full, quick int) int {
	if b.quick {
		return quick
	}
	return full
}
