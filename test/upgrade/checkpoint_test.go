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

// testCheckpoints checks that each version can serve from the other's checkpoint while the hub is
// down.
func (s *site) files(ctx context.Context) {
	s.t.Helper()
	p, way := s.Proxies[1], s.Proxies[1].Way(s.web, webPort)
	for _, binary := range []string{s.now, s.before} {
		o, err := s.proxy(ctx, p)
		kubetest.Must(s.t, err)
		kubetest.Must(s.t, s.Hub.StopAPIServer(ctx))
		kubetest.Must(s.t, p.Stop(ctx))
		kubetest.Must(s.t, s.refuses(ctx, p, s.web))
		kubetest.Must(s.t, p.Replace(ctx, binary))
		began := time.Now()
		kubetest.Must(s.t, s.poll(ctx, "a response while the hub is down", func(ctx context.Context) error {
			_, err := way.Ask(ctx, "/")
			return err
		}))
		s.t.Logf("the %s version served the other version's checkpoint %s after starting", s.word(binary), time.Since(began).Round(time.Millisecond))
		kubetest.Must(s.t, s.Hub.StartAPIServer(ctx))
		kubetest.Must(s.t, s.next(ctx, p, o.Status.Boot))
		kubetest.Must(s.t, s.filed(ctx, p, o.Status.Boot))
	}
}

// waitForCheckpoint waits until a process with a different instance ID has rewritten the
// checkpoint.
func (s *site) filed(ctx context.Context, p *fleet.Proxy, boot string) error {
	return s.poll(ctx, "the checkpoint of "+p.Name+" to be rewritten", func(context.Context) error {
		f, err := os.Open(filepath.Join(s.Dir, p.Name, p.Name+".checkpoint"))
		if err != nil {
			return err
		}
		defer f.Close()
		head, err := bufio.NewReader(f).ReadString('\n')
		if err == nil && strings.Contains(head, boot) {
			err = fmt.Errorf("the checkpoint still has instance ID %s", boot)
		}
		return err
	})
}
