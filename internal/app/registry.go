package app

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer4/hybrid"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	"fairlead.dev/fairlead/internal/model/ipam"
	"github.com/prometheus/client_golang/prometheus"
)

// DataplaneOptions holds the options of all data planes. Each data plane uses only some of them.
type DataplaneOptions struct {
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// BindAs maps load balancer addresses to local bind addresses, as FROM=TO prefixes.
	BindAs []string
	// Ports keeps listeners off the ports of the host, and adds addresses. It is nil for a cleanup.
	Ports *hostports.Table
	// ConnectAttempts is the maximum number of targets to try per connection. Zero selects the
	// default.
	ConnectAttempts int
	// Suspect is called when a target refuses a connection. It must not block.
	Suspect func(netip.Addr)
	// NodePorts is the range of the host's node ports, as FIRST-LAST. Empty selects the default.
	NodePorts string
}

// dataplanes maps each value of --dataplane to its constructor.
func dataplanes() map[string]func(DataplaneOptions) (dataplane.Dataplane, error) {
	return map[string]func(DataplaneOptions) (dataplane.Dataplane, error){
		"builtin":  newBuiltin,
		"nftables": newNftables,
	}
}

// Dataplanes returns the sorted names of all data planes.
func Dataplanes() []string { return slices.Sorted(maps.Keys(dataplanes())) }

func newDataplane(name string, o DataplaneOptions) (dataplane.Dataplane, error) {
	create, ok := dataplanes()[name]
	if !ok {
		return nil, fmt.Errorf("data plane %q: must be one of %s", name, strings.Join(Dataplanes(), ", "))
	}
	dp, err := create(o)
	if err != nil {
		return nil, fmt.Errorf("data plane %q: %w", name, err)
	}
	return dp, nil
}

// parseBindAs parses the FROM=TO pairs of CIDRs in --bind-as. They describe a 1:1 NAT in front of the host: for
// a load balancer address in FROM, listeners bind the matching address in TO.
func parseBindAs(flags []string) ([]builtin.Translation, error) {
	translations := make([]builtin.Translation, 0, len(flags))
	for _, s := range flags {
		t, err := builtin.ParseTranslation(s)
		if err != nil {
			return nil, fmt.Errorf("bind-as: %w", err)
		}
		translations = append(translations, t)
	}
	return translations, nil
}

// newBuiltin creates the layer 4 data plane "builtin", which proxies TCP and UDP in the proxy's own process
// instead of in the kernel.
func newBuiltin(o DataplaneOptions) (dataplane.Dataplane, error) {
	translations, err := parseBindAs(o.BindAs)
	if err != nil {
		return nil, err
	}
	return builtin.New(builtin.Options{
		Logger:          o.Logger,
		Registerer:      o.Registerer,
		BindAs:          translations,
		Ports:           o.Ports,
		ConnectAttempts: o.ConnectAttempts,
		Suspect:         o.Suspect,
	}), nil
}

// DefaultNodePorts returns the default of --node-ports.
func DefaultNodePorts() string {
	return fmt.Sprintf("%d-%d", nftables.DefaultFirstNodePort, nftables.DefaultLastNodePort)
}

// newNftables creates the data plane for --dataplane=nftables. It pairs nftables with the builtin data plane, which
// serves the ports that need the PROXY protocol.
func newNftables(o DataplaneOptions) (dataplane.Dataplane, error) {
	if len(o.BindAs) > 0 {
		return nil, errors.New("--bind-as is not supported because nftables does not bind sockets; remove the flag, or use --dataplane builtin")
	}
	if o.ConnectAttempts != 0 {
		return nil, errors.New("--connect-attempts is not supported because nftables cannot retry connections; remove the flag, or use --dataplane builtin")
	}

	nodePorts, err := ipam.ParsePortRange(cmp.Or(o.NodePorts, DefaultNodePorts()))
	if err != nil {
		return nil, fmt.Errorf("--node-ports: %w", err)
	}

	metrics := hybrid.NewMetrics(o.Registerer)
	kernel, err := nftables.New(nftables.Options{
		Logger:        o.Logger,
		Registerer:    metrics.Kernel,
		Ports:         o.Ports,
		FirstNodePort: uint16(nodePorts.First),
		LastNodePort:  uint16(nodePorts.Last),
	})
	if err != nil {
		return nil, err
	}
	userSpace := builtin.New(builtin.Options{Logger: o.Logger, Registerer: metrics.UserSpace, Ports: o.Ports, Suspect: o.Suspect})
	return hybrid.New(kernel, userSpace, o.Ports), nil
}
