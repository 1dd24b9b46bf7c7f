package diag

import (
	"fmt"
	"slices"
	"strings"
)

// GrantPermissions tells a hub administrator how to give the manager one of its optional sets of
// RBAC permissions, such as "dns". The result is a clause in lower case.
func GrantPermissions(name string) string {
	return "add " + name + " to the Helm value permissions or apply config/rbac/" + name
}

// maxProxyNames limits the bytes of names in UnreachableProxies, so that Shorten keeps both the warning
// and the command in a condition.
const maxProxyNames = 50

// UnreachableProxies tells tenants and hub administrators how to end a wait for the named proxies. The
// result is in lower case, and belongs at the end of a message. The command lists at least one proxy;
// those that do not fit appear after it has run.
func UnreachableProxies(names ...string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	shown := len(names)
	for shown > 1 && len(strings.Join(names[:shown], " ")) > maxProxyNames {
		shown--
	}

	format := "proxy %s is unreachable; the hub administrator must restart it, or make sure that its host is off and run `%s`"
	if len(names) > 1 {
		format = "proxies %s are unreachable; the hub administrator must restart them, or make sure that their hosts are off and run `%s`"
	}
	return fmt.Sprintf(format, List(names, shown), "kubectl fairlead fence "+strings.Join(names[:shown], " "))
}
