//go:build long

package upgrade

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// testCheckpoints checks that, while the hub is down, each proxy version can start from the
// configuration that the other version saved to disk.
func (s *fixture) testCheckpoints(ctx context.Context) {
	s.t.Helper()
	p, route := s.Proxies[1], s.Proxies[1].Route(s.web, webPort)
	for _, binary := range []string{s.newBinary, s.oldBinary} {
		o, err := s.getProxy(ctx, p)
		kubetest.Must(s.t, err)
		kubetest.Must(s.t, s.Hub.StopAPIServer(ctx))
		kubetest.Must(s.t, p.Stop(ctx))
		kubetest.Must(s.t, s.checkRefused(ctx, p, s.web))
		kubetest.Must(s.t, p.Replace(ctx, binary))
		began := time.Now()
		kubetest.Must(s.t, s.poll(ctx, "a response while the hub is down", func(ctx context.Context) error {
			_, err := route.Request(ctx, "/")
			return err
		}))
		s.t.Logf("the %s version served the other version's checkpoint %s after starting", s.versionName(binary), time.Since(began).Round(time.Millisecond))
		kubetest.Must(s.t, s.Hub.StartAPIServer(ctx))
		kubetest.Must(s.t, s.waitForNewInstance(ctx, p, o.Status.InstanceID))
		kubetest.Must(s.t, s.waitForCheckpoint(ctx, p, o.Status.InstanceID))
	}
}

// waitForCheckpoint waits until the restarted proxy has saved its configuration to disk. instanceID
// identifies the previous process.
func (s *fixture) waitForCheckpoint(ctx context.Context, p *fleet.Proxy, instanceID string) error {
	return s.poll(ctx, "the checkpoint of "+p.Name+" to be rewritten", func(context.Context) error {
		f, err := os.Open(filepath.Join(s.Dir, p.Name, p.Name+".checkpoint"))
		if err != nil {
			return err
		}
		defer f.Close()
		head, err := bufio.NewReader(f).ReadString('\n')
		if err == nil && strings.Contains(head, instanceID) {
			err = fmt.Errorf("the checkpoint still has instance ID %s", instanceID)
		}
		return err
	})
}
