package envoy

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
)

// Each supervised Envoy has an ID, which is part of the name of its admin socket. The directory therefore
// lists all processes, including those that have not connected to a restarted proxy yet.

// idField is the field of the xDS node's metadata that holds the ID.
const idField = "fairlead_id"

var adminSocketPattern = regexp.MustCompile(`^admin(-[\w.-]+)?\.sock$`)

// adminSocketOf returns the path of the admin socket of the Envoy with the given ID, which is "" without a
// supervisor. It refuses an ID that is not safe in a file name.
func adminSocketOf(dir, id string) (string, error) {
	name := adminSocket
	if id != "" {
		name = "admin-" + id + ".sock"
	}
	if !adminSocketPattern.MatchString(name) {
		return "", errors.New("the ID of an Envoy can have only letters, digits, dots, hyphens and underscores")
	}
	return filepath.Join(dir, name), nil
}

// adminSockets includes the sockets that killed processes have left.
func adminSockets(dir string) (sockets []string) {
	entries, _ := os.ReadDir(dir) // No Envoy runs without the directory.
	for _, entry := range entries {
		if adminSocketPattern.MatchString(entry.Name()) {
			sockets = append(sockets, filepath.Join(dir, entry.Name()))
		}
	}
	return sockets
}

func hasExited(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist)
}

// isRunning does not wait for an answer.
func isRunning(ctx context.Context, socket string) bool {
	connection, err := dialNoFollow(ctx, socket)
	if err == nil {
		connection.Close()
	}
	return !hasExited(err)
}

func countRunning(ctx context.Context, dir string) (count int) {
	for _, socket := range adminSockets(dir) {
		if isRunning(ctx, socket) {
			count++
		}
	}
	return count
}

// eachEnvoy calls f with the admin interface of every Envoy on the host, of which there are several during a
// replacement. It skips the sockets of those that have exited. It fails if f fails for a running one, or if
// there is none.
func (s *Server) eachEnvoy(f func(*admin) error) error {
	var results []error
	for _, socket := range adminSockets(s.dir) {
		if err := f(s.newAdmin(socket)); !hasExited(err) {
			results = append(results, err)
		}
	}
	if len(results) == 0 {
		return errors.New("no Envoy is running")
	}
	return errors.Join(results...)
}
