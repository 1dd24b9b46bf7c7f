package host

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

const (
	commandTimeout = 5 * time.Second
	reloadTimeout  = 20 * time.Second
	pollInterval   = 20 * time.Millisecond
	// workerGone starts the master's answer to a command for a worker that has exited.
	workerGone = "Can't find the target PID"
)

// errReloadFailed means that HAProxy kept its previous configuration.
var errReloadFailed = errors.New("HAProxy failed to load the configuration")

// master is the path of HAProxy's master CLI socket. Unlike a stats socket, it also reaches the old
// workers, which keep the connections from before a reload.
type master string

// processes is the answer to "show proc".
type processes struct {
	reloads int
	// current and old are the PIDs of workers.
	current string
	old     []string
}

// row is a frontend or a server in the answer to "show stat".
type row struct {
	section, server string
	// address is the server's host and port.
	address             string
	status, checkStatus string
	weight              int
	connections         int64
}

func (r row) isFrontend() bool { return r.server == "FRONTEND" }

// path names a server in commands.
func (r row) path() string { return r.section + "/" + r.server }

// send runs one command on the CLI socket of HAProxy's master process, and returns the answer. HAProxy reports
// a failed command in the answer's text, which the caller must check.
func (m master) send(ctx context.Context, command string) (string, error) {
	dialer := net.Dialer{Timeout: commandTimeout}
	conn, err := dialer.DialContext(ctx, "unix", string(m))
	if err != nil {
		return "", fmt.Errorf("HAProxy is unreachable: %w; start it with the options -W and -S %s", err, m)
	}
	defer conn.Close()

	if err := conn.SetDeadline(time.Now().Add(commandTimeout)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, command+"\n"); err != nil {
		return "", fmt.Errorf("sending %q to HAProxy: %w", command, err)
	}
	if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
		return "", fmt.Errorf("sending %q to HAProxy: %w", command, err)
	}

	answer, err := io.ReadAll(conn)
	if err != nil {
		return "", fmt.Errorf("reading HAProxy's answer to %q: %w", command, err)
	}
	return strings.TrimSpace(string(answer)), nil
}

// ask runs a command in a worker and returns the answer.
func (m master) ask(ctx context.Context, worker, command string) (string, error) {
	return m.send(ctx, "@!"+worker+" "+command)
}

// change runs a command that modifies a server. HAProxy has no status codes, so any answer but the
// known confirmations is an error.
func (m master) change(ctx context.Context, worker, command string) error {
	answer, err := m.ask(ctx, worker, command)
	if err != nil {
		return err
	}
	if !slices.Contains([]string{"", "New server registered.", "Server deleted."}, answer) {
		return fmt.Errorf("HAProxy refused %q: %s", command, answer)
	}
	return nil
}

func (m master) processes(ctx context.Context) (processes, error) {
	answer, err := m.send(ctx, "show proc")
	if err != nil {
		return processes{}, err
	}
	return parseProcesses(answer)
}

// parseProcesses reads HAProxy's answer to "show proc": the number of reloads, the PID of the current worker, and
// the PIDs of the old workers that still serve connections from before a reload.
func parseProcesses(answer string) (processes, error) {
	var out processes
	heading := ""
	for line := range strings.Lines(answer) {
		fields := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "#"):
			heading = strings.TrimSpace(line)
		case len(fields) < 3:
		case fields[1] == "master":
			reloads, err := strconv.Atoi(fields[2])
			if err != nil {
				return processes{}, fmt.Errorf("reading HAProxy's reload count: %w", err)
			}
			out.reloads = reloads
		case heading == "# workers":
			out.current = fields[0]
		case heading == "# old workers":
			out.old = append(out.old, fields[0])
		}
	}
	if out.current == "" {
		return processes{}, errors.New("HAProxy reports no worker; check its log, and that --master-socket names the socket of its option -S")
	}
	return out, nil
}

// rows returns a worker's frontends and servers in the sections whose names start with prefix.
func (m master) rows(ctx context.Context, worker, prefix string) ([]row, error) {
	answer, err := m.ask(ctx, worker, "show stat")
	if err != nil {
		return nil, err
	}
	return parseRows(answer, prefix)
}

// oldRows is like rows for an old worker, which exits after its last connection. It then has no rows.
func (m master) oldRows(ctx context.Context, worker, prefix string) ([]row, error) {
	var rows []row
	var failure error
	// A worker that is exiting does not answer, but the master lists it for another moment.
	err := wait.PollUntilContextTimeout(ctx, pollInterval, time.Second, true, func(ctx context.Context) (bool, error) {
		var answer string
		answer, failure = m.ask(ctx, worker, "show stat")
		if failure == nil && !strings.HasPrefix(answer, workerGone) {
			rows, failure = parseRows(answer, prefix)
		}
		return failure == nil, nil
	})
	return rows, cmp.Or(failure, err)
}

// parseRows reads HAProxy's CSV answer to "show stat", and returns the frontends and servers of the sections whose
// names start with prefix. It omits the summary row of each backend.
func parseRows(answer, prefix string) ([]row, error) {
	if !strings.HasPrefix(answer, "# pxname,") {
		return nil, fmt.Errorf("HAProxy did not show its statistics, perhaps because it is reloading: %.200q", answer)
	}

	// Skip other sections before decoding, so that their content cannot cause an error.
	var own strings.Builder
	for line := range strings.Lines(answer) {
		if own.Len() == 0 || strings.HasPrefix(line, prefix) {
			own.WriteString(line)
		}
	}
	reader := csv.NewReader(strings.NewReader(own.String()))
	reader.LazyQuotes = true
	records, err := reader.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("reading HAProxy's statistics: %w", err)
	}

	columns := map[string]int{}
	for i, name := range records[0] {
		columns[name] = i
	}

	var out []row
	for _, record := range records[1:] {
		r := row{
			section:     record[0],
			server:      record[columns["svname"]],
			address:     record[columns["addr"]],
			status:      record[columns["status"]],
			checkStatus: strings.TrimPrefix(record[columns["check_status"]], "* "), // The star marks a running check.
		}
		if weight := record[columns["uweight"]]; weight != "" { // Frontends have none.
			r.weight, err = strconv.Atoi(weight)
			if err != nil {
				return nil, fmt.Errorf("reading the weight of %s: %w", r.path(), err)
			}
		}
		r.connections, err = strconv.ParseInt(record[columns["scur"]], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("reading the connection count of %s: %w", r.path(), err)
		}
		if r.server != "BACKEND" {
			out = append(out, r)
		}
	}
	return out, nil
}

// reload makes HAProxy load its files, and waits for the result. Open connections stay with the old
// worker. It returns errReloadFailed if HAProxy did not start a new worker.
func (m master) reload(ctx context.Context) error {
	before, err := m.processes(ctx)
	if err != nil {
		return err
	}
	previous, err := m.rows(ctx, before.current, namePrefix)
	if err != nil {
		return err
	}

	// The master drops its connections when it reloads, so only the process list tells the result.
	_, sendErr := m.send(ctx, "reload")
	var after processes
	err = wait.PollUntilContextTimeout(ctx, pollInterval, reloadTimeout, true, func(ctx context.Context) (bool, error) {
		var err error
		after, err = m.processes(ctx)
		return err == nil && after.reloads != before.reloads, nil
	})
	if err != nil {
		return fmt.Errorf("HAProxy did not finish reloading; check its log: %w", errors.Join(sendErr, err))
	}
	if after.current == before.current {
		return errReloadFailed
	}

	current, err := m.rows(ctx, after.current, namePrefix)
	if err != nil {
		return err
	}
	for _, command := range restoreHealth(previous, current) {
		if err := m.change(ctx, after.current, command); err != nil {
			return err
		}
	}
	return nil
}

// closeSessions closes a worker's connections to the given servers, except those of the clients in
// spared. "shutdown sessions server" does not work in old workers, whose backends are stopped.
func (m master) closeSessions(ctx context.Context, worker string, servers []row, spared []netip.Prefix) error {
	if len(servers) == 0 {
		return nil
	}
	answer, err := m.ask(ctx, worker, "show sess")
	if err != nil {
		return err
	}

	for _, session := range sessionsOf(answer, servers, spared) {
		// The session or the worker may have ended meanwhile, so any answer is fine.
		if _, err := m.ask(ctx, worker, "shutdown session "+session); err != nil {
			return err
		}
	}
	return nil
}

// sessionsOf returns the IDs of the given servers' sessions in the answer to "show sess", except
// those of the clients in spared.
func sessionsOf(answer string, servers []row, spared []netip.Prefix) []string {
	var out []string
	for line := range strings.Lines(answer) {
		uses := func(r row) bool { return strings.Contains(line, " be="+r.section+" srv="+r.server+" ") }
		client := clientOf(line)
		spares := func(p netip.Prefix) bool { return p.Contains(client) }
		if slices.ContainsFunc(servers, uses) && !slices.ContainsFunc(spared, spares) {
			id, _, _ := strings.Cut(line, ":")
			out = append(out, id)
		}
	}
	return out
}

// clientOf returns the client in a line of "show sess", or the zero value. HAProxy writes IPv6
// addresses without brackets.
func clientOf(line string) netip.Addr {
	_, rest, _ := strings.Cut(line, " src=")
	source, _, _ := strings.Cut(rest, " ")
	end := max(strings.LastIndex(source, ":"), 0)
	client, _ := netip.ParseAddr(strings.Trim(source[:end], "[]"))
	return client.Unmap()
}
