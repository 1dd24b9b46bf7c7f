package traffic

import (
	"context"
	"io"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/telemetry"
)

const clearScreen = "\x1b[H\x1b[2J"

// TopOverhead is the number of lines that a table needs in addition to its objects.
const TopOverhead = 6

// Top prints the current traffic.
type Top struct {
	Selector telemetry.Selector
	// Limit is the largest number of objects, or 0 for all.
	Limit int
	// Watch prints every snapshot instead of one. With Redraw, each replaces the previous one on a terminal.
	Watch, Redraw bool
	// JSON prints each snapshot as one line.
	JSON bool
	// ShowTenants adds a column.
	ShowTenants bool
	Out, ErrOut io.Writer
}

// Run implements "fairlead top". It prints the current traffic rates once or, with Watch, until ctx is done.
// With Watch, it reconnects if the stream breaks.
func (t Top) Run(ctx context.Context, source Source) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	var writeErr error
	received := 0
	show := func(snapshot telemetry.Snapshot) {
		received++
		// The first snapshot can be several seconds old, because proxies report less often without readers.
		if (!t.Watch && received == 1) || ctx.Err() != nil {
			return
		}
		writeErr = t.print(snapshot)
		if writeErr != nil || !t.Watch {
			stop()
		}
	}

	run := func(connected func()) error {
		return source.Rates(ctx, t.Selector, t.Limit, func(snapshot telemetry.Snapshot) {
			if t.Watch {
				connected()
			}
			show(snapshot)
		})
	}
	lost := func(err error) { output.NewPrinter(t.ErrOut).Line("Warning: reconnecting: %v", err) }
	if err := follow(ctx, run, lost); err != nil {
		return err
	}
	return writeErr
}

// print prints one update of "fairlead top". With Redraw, the table replaces the previous one on the terminal.
func (t Top) print(snapshot telemetry.Snapshot) error {
	if t.JSON {
		return output.WriteJSONLine(t.Out, snapshot)
	}

	var screen strings.Builder // A single write avoids flicker.
	if t.Redraw {
		screen.WriteString(clearScreen)
	}
	t.writeTable(output.NewPrinter(&screen), snapshot)
	if t.Watch && !t.Redraw {
		screen.WriteString("\n")
	}
	_, err := io.WriteString(t.Out, screen.String())
	return err
}

func (t Top) writeTable(p *output.Printer, snapshot telemetry.Snapshot) {
	total := snapshot.Total
	p.Line("%s  Requests: %s  Connections: %s  Errors: %s", snapshot.Time.Local().Format(time.TimeOnly),
		output.Rate(total.RequestsPerSecond), output.Rate(total.ConnectionsPerSecond), output.Percent(total.ErrorRatio()))

	head := "NAME RATE ERRORS P50 P99 RECEIVED SENT"
	if t.Selector.Namespace == "" {
		head = "NAMESPACE " + head
	}
	if t.ShowTenants {
		head = "TENANT " + head
	}
	var rows [][]string
	for _, object := range snapshot.Objects {
		rows = append(rows, t.row(object))
	}
	p.Table(head, rows)

	if len(rows) == 0 {
		p.Line("No matching object has had traffic through Fairlead's proxies.")
	}
	if snapshot.Omitted > 0 {
		p.Line("... and %d more; use --limit=0 to show all", snapshot.Omitted)
	}
	if len(snapshot.MissingProxies) > 0 {
		p.Line("Warning: these proxies are not reporting, so their traffic is missing: %s", strings.Join(snapshot.MissingProxies, ", "))
	}
}

// row returns the cells of one object in the table of "fairlead top", in the order of writeTable's header. The
// latency is empty if none was measured, as at layer 4.
func (t Top) row(o telemetry.ObjectRates) []string {
	var row []string
	if t.ShowTenants {
		row = append(row, o.Tenant)
	}
	if t.Selector.Namespace == "" {
		row = append(row, o.Namespace)
	}

	var p50, p99 string
	if o.LatencyP99Seconds > 0 {
		p50 = output.Latency(o.LatencyP50Seconds)
		p99 = output.Latency(o.LatencyP99Seconds)
	}
	return append(row,
		strings.ToLower(o.Kind)+"/"+o.Name,
		output.Rate(o.PerSecond()),
		output.Percent(o.ErrorRatio()),
		p50,
		p99,
		output.Bandwidth(o.ReceivedBytesPerSecond),
		output.Bandwidth(o.SentBytesPerSecond),
	)
}
