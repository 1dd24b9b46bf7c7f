package layer7

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

const mebibyte = 1 << 20

// bufferScene is a Server with a limit of 1,000 MiB. Without a heap, a lone tenant's share is 480 MiB.
type bufferScene struct {
	load     Load
	sockets  map[connection]serverSocket
	requests []LongRequest
	limiter  *bufferLimiter
	now      time.Time
	port     uint16
}

func newBufferScene() *bufferScene {
	return &bufferScene{
		load:    Load{MemoryLimit: 1000 * mebibyte},
		sockets: map[connection]serverSocket{},
		limiter: newBufferLimiter(4000 * mebibyte),
		now:     time.Now(),
	}
}

// add adds requests on a shared listener, whose sockets have the given MiB of unread data.
func (s *bufferScene) add(count int, tenant lb.TenantID, route, client string, fromClient, fromBackend int64) (added []LongRequest) {
	for range count {
		s.port++
		r := LongRequest{
			Route:         RouteRef(tenant, route),
			Client:        netip.MustParseAddr(client),
			ClientLocal:   netip.MustParseAddrPort("192.0.2.1:80"),
			ClientRemote:  netip.AddrPortFrom(netip.MustParseAddr(client), s.port),
			BackendLocal:  netip.AddrPortFrom(netip.MustParseAddr("10.0.0.1"), s.port),
			BackendRemote: netip.MustParseAddrPort("10.0.0.2:80"),
			Reported:      s.now,
		}
		holding := func(c connection, unread int64) socket {
			return socket{connection: c, memory: unread * mebibyte, unread: unread * mebibyte}
		}
		s.sockets[r.clientSide()] = serverSocket{socket: holding(r.clientSide(), fromClient), isClient: true}
		s.sockets[r.backendSide()] = serverSocket{socket: holding(r.backendSide(), fromBackend), tenant: tenant}
		added = append(added, r)
	}
	s.requests = append(s.requests, added...)
	return added
}

func (s *bufferScene) download(count int, tenant lb.TenantID, route, client string) []LongRequest {
	return s.add(count, tenant, route, client, 0, 10)
}

// round removes the sockets that it resets. A second passes, in which the Server reports s.requests again.
func (s *bufferScene) round() bufferDecision {
	v := s.limiter.decide(s.load, s.sockets, s.requests, s.now)
	for c := range v.resets {
		delete(s.sockets, c)
	}
	s.now = s.now.Add(time.Second)
	for i := range s.requests {
		s.requests[i].Reported = s.now
	}
	return v
}

// countResets returns how many client and backend sockets of the requests are reset.
func countResets(v bufferDecision, requests []LongRequest) (clients, backends int) {
	for _, r := range requests {
		if v.resets[r.clientSide()] {
			clients++
		}
		if v.resets[r.backendSide()] {
			backends++
		}
	}
	return clients, backends
}

func TestLoneTenantCanUseFreeMemory(t *testing.T) {
	s := newBufferScene()
	s.download(45, "a", "web", "198.51.100.1")
	if v := s.round(); len(v.resets) > 0 || !v.report {
		t.Errorf("got %d resets and report = %v, want only reports", len(v.resets), v.report)
	}
}

func TestBurstLeavesMoreMemoryFree(t *testing.T) {
	const heapPercent = 10
	for _, c := range []struct {
		name string
		// earlierHeap holds the percentages of the preceding rounds.
		earlierHeap []int
		wantResets  bool
	}{
		{name: "first round"},
		{name: "slow growth", earlierHeap: []int{8, 9}},
		{name: "burst", earlierHeap: []int{5}, wantResets: true},
		{name: "pause in a burst", earlierHeap: []int{5, 10, 10}, wantResets: true},
		{name: "after a burst", earlierHeap: append([]int{5}, slices.Repeat([]int{heapPercent}, 11)...)},
	} {
		s := newBufferScene()
		for _, percent := range c.earlierHeap {
			s.load.MemoryPercent = percent
			s.round()
		}

		s.load.MemoryPercent = heapPercent
		heavy, light := s.download(35, "a", "web", "198.51.100.1"), s.download(1, "b", "web", "198.51.100.2")
		v := s.round()

		heavyResets, _ := countResets(v, heavy)
		lightResets, _ := countResets(v, light)
		if (heavyResets > 0) != c.wantResets || lightResets > 0 {
			t.Errorf("%s: got %d resets for the heavy tenant, and %d for the light one", c.name, heavyResets, lightResets)
		}
	}
}

func TestTenantThatFeedsBurstKeepsLittleRoom(t *testing.T) {
	s := newBufferScene()
	s.load.MemoryPercent = 40
	s.round()

	s.load.MemoryPercent = 50
	heavy, light := s.download(10, "a", "web", "198.51.100.1"), s.download(2, "b", "web", "198.51.100.2")
	s.round()
	s.round()

	open := func(requests []LongRequest) (count int) {
		for _, r := range requests {
			if _, exists := s.sockets[r.clientSide()]; exists {
				count++
			}
		}
		return count
	}
	if open(heavy) != 1 || open(light) != 2 {
		t.Errorf("the heavy tenant keeps %d downloads and the light one %d, want 1 and 2", open(heavy), open(light))
	}
}

// upload adds requests with a buffered body of the largest size.
func (s *bufferScene) upload(count int, tenant lb.TenantID) []LongRequest {
	added := s.add(count, tenant, "web", "198.51.100.3", 0, 0)
	for i := range added {
		s.requests[len(s.requests)-1-i].Buffered = lb.MaxBufferedBodyBytes
	}
	return added
}

func TestBodiesInSmallPiecesCannotFillTheHeap(t *testing.T) {
	for heapPercent, wantResets := range map[int]bool{8: false, 30: true} {
		s := newBufferScene()
		s.load.MemoryPercent = 5
		s.round()

		heavy, light := s.upload(12, "a"), s.upload(1, "b")
		downloads := s.download(10, "c", "web", "198.51.100.2")
		s.load.MemoryPercent = heapPercent
		v := s.round()

		heavyResets, _ := countResets(v, heavy)
		otherResets, _ := countResets(v, append(light, downloads...))
		if (heavyResets > 0) != wantResets || otherResets > 0 {
			t.Errorf("heap at %d%%: got %d resets for the heavy tenant, and %d for the others", heapPercent, heavyResets, otherResets)
		}
	}
}

func TestFewUploadsDoNotPayForAnothersHeap(t *testing.T) {
	s := newBufferScene()
	s.load.MemoryLimit = 2048 * mebibyte
	s.round()

	s.load.MemoryPercent = 66
	s.download(10, "a", "web", "198.51.100.1")
	uploads := s.upload(2, "b")
	if v := s.round(); len(v.resets) > 0 || v.refused["b"] {
		clients, _ := countResets(v, uploads)
		t.Errorf("%d uploads are reset, and these tenants are refused: %v", clients, v.refused)
	}
}

func TestUploadsDoNotPayForEarlierGrowthOfTheHeap(t *testing.T) {
	s := newBufferScene()
	s.round()
	s.load.MemoryPercent = 40 // A large configuration arrives.
	for range 3 {
		s.round()
	}

	s.upload(20, "a")
	s.load.MemoryPercent += 4
	if v := s.round(); len(v.resets) > 0 {
		t.Errorf("got %d resets", len(v.resets))
	}
}

func TestRequestsOnOneConnectionAreChargedToTheirOwnTenants(t *testing.T) {
	s := newBufferScene()
	s.load.MemoryPercent = 20
	decoy := s.add(1, "quiet", "web", "198.51.100.1", 1, 0)[0]
	for _, r := range s.download(100, "noisy", "web", "198.51.100.1") {
		delete(s.sockets, r.clientSide())
	}
	for i := range s.requests {
		s.requests[i].ClientRemote = decoy.ClientRemote
	}

	v := s.round()
	if quiet := s.limiter.usage["quiet"]; v.refused["quiet"] || quiet.Bytes > 0 || quiet.Resets > 0 || !v.refused["noisy"] {
		t.Errorf("got the refusals %v and the usage %+v, want only the noisy tenant to pay", v.refused, s.limiter.usage)
	}
	if late := s.round(); slices.Contains(late.broken, decoy.Route) {
		t.Error("the quiet tenant's Route is blamed after the reset")
	}
}

func TestHeaviestUserLosesItsTransfers(t *testing.T) {
	for name, scene := range map[string]func(*bufferScene) (heavy, spared []LongRequest){
		"tenant": func(s *bufferScene) (heavy, spared []LongRequest) {
			// The lighter tenant is above its share too, until the heavier one has made room.
			return s.download(50, "a", "web", "198.51.100.1"), s.download(20, "b", "web", "198.51.100.2")
		},
		"Route behind one proxy": func(s *bufferScene) (heavy, spared []LongRequest) {
			return s.download(50, "a", "web", "198.51.100.1"), s.add(3, "a", "other", "198.51.100.1", 0, 30)
		},
		"client of one Route": func(s *bufferScene) (heavy, spared []LongRequest) {
			return s.download(50, "a", "web", "198.51.100.1"), s.add(3, "a", "web", "198.51.100.2", 0, 30)
		},
		"IPv6 client with many addresses and Routes": func(s *bufferScene) (heavy, spared []LongRequest) {
			for _, name := range []string{"a", "b", "c", "d", "e"} {
				heavy = append(heavy, s.download(10, "a", name, "2001:db8::"+name)...)
			}
			return heavy, s.download(15, "a", "other", "2001:db8:1::1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBufferScene()
			heavy, spared := scene(s)
			v := s.round()

			if clients, backends := countResets(v, heavy); clients == 0 || clients == len(heavy) || backends > 0 {
				t.Errorf("%d clients and %d backend connections of the heaviest user are reset, want only some clients", clients, backends)
			}
			if clients, backends := countResets(v, spared); clients+backends > 0 {
				t.Errorf("%d sockets of a lighter user are reset", clients+backends)
			}
		})
	}
}

func TestStalledUploadIsResetOnBothSides(t *testing.T) {
	s := newBufferScene()
	uploads := s.add(60, "a", "web", "198.51.100.1", 10, 0)
	if clients, backends := countResets(s.round(), uploads); clients == 0 || backends != clients {
		t.Errorf("%d clients and %d backend connections are reset, want both sides of some uploads", clients, backends)
	}
	if s.limiter.usage["a"].Resets == 0 {
		t.Errorf("the resets on a shared listener do not count for their tenant: %+v", s.limiter.usage)
	}
}

func TestLateReportEndsRequestOfResetSocket(t *testing.T) {
	s := newBufferScene()
	downloads := s.download(80, "a", "web", "198.51.100.1")
	s.requests = nil
	first := s.round()
	_, backends := countResets(first, downloads)

	s.requests = downloads
	if clients, _ := countResets(s.round(), downloads); backends == 0 || clients < backends {
		t.Errorf("%d backend connections were reset, but then only %d of their clients", backends, clients)
	}
	if !first.refused["a"] {
		t.Error("the tenant gets new requests while the memory is still in use")
	}
}

func TestOneLargeSocketGetsOnlyItsBackendRefused(t *testing.T) {
	for _, c := range []struct {
		downloads               int
		wantBackend, wantTenant bool
	}{
		{downloads: 2},
		{downloads: 3, wantBackend: true},
		{downloads: 4, wantBackend: true, wantTenant: true},
	} {
		s := newBufferScene()
		s.load.MemoryLimit = 128 * mebibyte
		endpoint := s.add(c.downloads, "a", "web", "198.51.100.1", 0, 32)[0].BackendRemote
		s.requests = nil // The downloads are too young to be reported.

		v := s.round()
		if len(v.resets) == 0 || v.refusedEndpoints["a"][endpoint] != c.wantBackend || v.refused["a"] != c.wantTenant {
			t.Errorf("%d downloads: got %d resets, and refusals for %v and %v", c.downloads, len(v.resets), v.refusedEndpoints, v.refused)
		}
	}
}

func TestRequestWithLostSocketEndsOnlyIfMemoryIsHidden(t *testing.T) {
	s := newBufferScene()
	download := s.download(1, "a", "web", "198.51.100.1")[0]
	delete(s.sockets, download.backendSide())
	for range 3 {
		if v := s.round(); len(v.resets) > 0 {
			t.Fatal("a client cannot read the rest of a response whose backend has reset its connection")
		}
	}

	s.load.SocketBytes = 100 * mebibyte
	if v := s.round(); !v.resets[download.clientSide()] {
		t.Error("the client is not reset")
	}
}

func TestLargeConfigurationLeavesRoomForTransfers(t *testing.T) {
	s := newBufferScene()
	s.load.MemoryPercent = 70
	s.download(5, "a", "web", "198.51.100.1")
	if v := s.round(); len(v.resets) > 0 {
		t.Errorf("got %d resets", len(v.resets))
	}
}

func TestManySmallTransfersCannotDisplaceNeighbor(t *testing.T) {
	s := newBufferScene()
	s.load.MemoryPercent = 50
	small := s.add(10_000, "a", "web", "198.51.100.1", 0, 0)
	for _, r := range small {
		client := s.sockets[r.clientSide()]
		client.memory = minTransferBytes - 1
		s.sockets[r.clientSide()] = client
	}
	neighbor := s.download(1, "b", "web", "198.51.100.2")

	v := s.round()
	if clients, _ := countResets(v, neighbor); clients > 0 {
		t.Error("the neighbor's download is reset")
	}
	if clients, _ := countResets(v, small); clients == 0 {
		t.Error("none of the small transfers is reset")
	}
}

func TestTransfersStayBelowHostsLimitForTCP(t *testing.T) {
	s := newBufferScene()
	s.limiter.hostLimit = 400 * mebibyte
	downloads := s.download(45, "a", "web", "198.51.100.1")
	if clients, _ := countResets(s.round(), downloads); len(downloads)-clients != 18 {
		t.Errorf("%d of %d downloads are reset, want 18 to remain", clients, len(downloads))
	}
}

func TestLargeHeadersCountAsBuffers(t *testing.T) {
	for headerBytes, wantResets := range map[int64]bool{4 << 10: false, 30 << 10: true} {
		s := newBufferScene()
		s.load.MemoryPercent = 62
		s.add(3000, "a", "web", "198.51.100.1", 0, 0)
		for i := range s.requests {
			s.requests[i].HeaderBytes = headerBytes
		}
		if v := s.round(); (len(v.resets) > 0) != wantResets {
			t.Errorf("got %d resets with headers of %d bytes", len(v.resets), headerBytes)
		}
	}
}

func TestGrowingSocketsEndLongPause(t *testing.T) {
	for bytesPerSecond, want := range map[int]time.Duration{mebibyte: maxLimitPause, 50 * mebibyte: minLimitPause} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			hostUsage := func() (int, bool) { return int(time.Since(began).Seconds() * float64(bytesPerSecond)), true }
			if !awaitRound(t.Context(), maxLimitPause, 128*mebibyte, hostUsage) || time.Since(began) != want {
				t.Errorf("with %d bytes per second, the pause took %v, want %v", bytesPerSecond, time.Since(began), want)
			}
		})
	}
}
