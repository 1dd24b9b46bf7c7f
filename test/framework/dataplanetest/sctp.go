package dataplanetest

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"net"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// sctpScenarios returns the conformance test for SCTP ports. The kernel may lack SCTP sockets, so the test
// only sends the first packet of an association over a raw socket, and expects it at the target's port.
func sctpScenarios() []scenario {
	return []scenario{{
		name: "SCTP", description: "SCTP INIT packets are forwarded to a target", targets: 1,
		requires: func() []service { return []service{sctpService(m(1))} },
		run: func(w *testEnv, p *proxy) {
			p.apply(sctpService(m(1)))
			target, err := w.targets[1].ns.ListenPacket("ip4:132", targetAddress(1))
			w.must(err)
			defer target.Close()
			client, err := w.client.Dial(context.Background(), net.Dialer{}, "ip4:132", vip(1, 0).Addr().String())
			w.must(err)
			defer client.Close()
			got := make([]byte, 1500)
			w.waitUntil("the target receives the INIT packet", func() bool {
				_, err := client.Write(SCTPInit(40000, vip(1, 3868).Port()))
				w.must(err)
				target.SetReadDeadline(time.Now().Add(time.Second))
				n, _, err := target.ReadFrom(got)
				return err == nil && n >= 4 && binary.BigEndian.Uint16(got[2:]) == echoPort
			})
		},
	}}
}

func sctpService(targets ...lb.Target) service {
	return service{name: "sctp", addr: vip(1, 3868), protocol: lb.SCTP, port: echoPort, targets: targets}
}

// SCTPInit returns an SCTP packet with an INIT chunk. Tests send it over a raw socket because the
// kernel may lack SCTP support.
func SCTPInit(from, to uint16) []byte {
	b := make([]byte, 32)
	binary.BigEndian.PutUint16(b, from)
	binary.BigEndian.PutUint16(b[2:], to)
	b[12] = 1                                  // INIT
	binary.BigEndian.PutUint16(b[14:], 20)     // length
	binary.BigEndian.PutUint32(b[16:], 0xfeed) // initiate tag
	binary.BigEndian.PutUint32(b[20:], 64<<10) // window
	binary.BigEndian.PutUint16(b[24:], 1)      // streams out
	binary.BigEndian.PutUint16(b[26:], 1)      // streams in
	binary.BigEndian.PutUint32(b[28:], 1)      // first TSN
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	return b
}
