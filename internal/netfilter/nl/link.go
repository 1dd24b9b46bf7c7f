package nl

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// ConfigureIPv4 changes the settings of an interface in net.ipv4.conf. The keys are IPV4_DEVCONF_* constants.
// It works in containers, where /proc/sys is read-only.
func ConfigureIPv4(index int, settings map[uint16]uint32) error {
	const inetConf = 1 // IFLA_INET_CONF
	c, err := Dial(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer c.Close()

	var attrs Attrs
	spec := attrs.Begin(unix.IFLA_AF_SPEC)
	family := attrs.Begin(unix.AF_INET)
	conf := attrs.Begin(inetConf)
	for setting, value := range settings {
		attrs.Bytes(setting, binary.NativeEndian.AppendUint32(nil, value))
	}
	attrs.End(conf)
	attrs.End(family)
	attrs.End(spec)

	head := make([]byte, unix.SizeofIfInfomsg)
	binary.NativeEndian.PutUint32(head[4:], uint32(index))
	return c.Do(unix.RTM_SETLINK, 0, head, attrs)
}
