package server

// The kernel's WireGuard keeps delivering packets while the proxy is stopped. If another program flushes the
// nftables ruleset in that time, no table is left to drop what a tenant initiates. This file adds a defense
// that belongs to the interface instead: a tc filter that admits only packets for the proxy's two lane
// addresses. The host has neither address, so such a packet goes nowhere unless NAT recognizes it as a reply.

import (
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"

	"github.com/vishvananda/netlink"
	rtnetlink "github.com/vishvananda/netlink/nl"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
)

// filterProgram returns a classic BPF program that drops each packet unless its destination is address,
// on either lane and in either form.
func filterProgram(address netip.Addr) []bpf.Instruction {
	const (
		networkHeader                    = 0xfff00000 // SKF_NET_OFF
		ipv4Destination, ipv6Destination = networkHeader + 16, networkHeader + 24
		nextFilter, drop                 = math.MaxUint32, 2 // TC_ACT_UNSPEC and TC_ACT_SHOT
	)
	ipv6 := tunneladdr.IPv6(address).As16()
	word := func(index int) uint32 { return binary.BigEndian.Uint32(ipv6[4*index:]) }
	dropUnless := func(value uint32) []bpf.Instruction {
		return []bpf.Instruction{bpf.JumpIf{Cond: bpf.JumpEqual, Val: value, SkipTrue: 1}, bpf.RetConstant{Val: drop}}
	}

	// Both forms end with the same 32 bits. This part checks the others, and then loads those.
	loadIPv6 := dropUnless(6)
	for i := range 3 {
		loadIPv6 = append(loadIPv6, bpf.LoadAbsolute{Off: ipv6Destination + 4*uint32(i), Size: 4})
		loadIPv6 = append(loadIPv6, dropUnless(word(i))...)
	}
	loadIPv6 = append(loadIPv6, bpf.LoadAbsolute{Off: ipv6Destination + 12, Size: 4})

	program := []bpf.Instruction{
		bpf.LoadAbsolute{Off: networkHeader, Size: 1},
		bpf.ALUOpConstant{Op: bpf.ALUOpShiftRight, Val: 4}, // the IP version
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: 4, SkipFalse: 2},
		bpf.LoadAbsolute{Off: ipv4Destination, Size: 4},
		bpf.Jump{Skip: uint32(len(loadIPv6))},
	}
	program = append(program, loadIPv6...)
	program = append(program, bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: ^uint32(laneBit)})
	program = append(program, dropUnless(word(3))...)
	return append(program, bpf.RetConstant{Val: nextFilter})
}

// attachFilter adds or replaces a tc filter on the WireGuard interface that drops every incoming packet unless
// it is for the proxy's tunnel address. Tenants thus cannot send to other addresses through the tunnel. The
// filter is classic BPF, which needs only CAP_NET_ADMIN.
func attachFilter(link netlink.Link, address netip.Addr) error {
	const priority, handle = 1, 1
	const advice = "the kernel needs the modules sch_ingress and cls_bpf"

	program, err := bpf.Assemble(filterProgram(address))
	if err != nil {
		return err
	}
	encoded, err := binary.Append(nil, binary.NativeEndian, program)
	if err != nil {
		return err
	}

	index := link.Attrs().Index
	qdisc := netlink.QdiscAttrs{LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}
	if err := netlink.QdiscReplace(&netlink.GenericQdisc{QdiscAttrs: qdisc, QdiscType: "clsact"}); err != nil {
		return fmt.Errorf("adding a clsact qdisc: %w; %s", err, advice)
	}

	// Package netlink can attach only eBPF programs.
	request := rtnetlink.NewNetlinkRequest(unix.RTM_NEWTFILTER, unix.NLM_F_CREATE|unix.NLM_F_ACK)
	request.AddData(&rtnetlink.TcMsg{
		Ifindex: int32(index),
		Handle:  handle,
		Parent:  netlink.HANDLE_MIN_INGRESS,
		Info:    netlink.MakeHandle(priority, rtnetlink.Swap16(unix.ETH_P_ALL)),
	})
	request.AddData(rtnetlink.NewRtAttr(rtnetlink.TCA_KIND, rtnetlink.ZeroTerminated("bpf")))
	options := rtnetlink.NewRtAttr(rtnetlink.TCA_OPTIONS, nil)
	options.AddRtAttr(rtnetlink.TCA_BPF_OPS_LEN, rtnetlink.Uint16Attr(uint16(len(program))))
	options.AddRtAttr(rtnetlink.TCA_BPF_OPS, encoded)
	options.AddRtAttr(rtnetlink.TCA_BPF_FLAGS, rtnetlink.Uint32Attr(rtnetlink.TCA_BPF_FLAG_ACT_DIRECT))
	request.AddData(options)
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("adding a tc filter: %w; %s", err, advice)
	}
	return nil
}
