package diagnostic

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// plainArgument matches the words that neither a shell nor a flag parser interprets.
var plainArgument = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]*$`)

// Argument returns value for use in a suggested command, or placeholder if it is unsafe there.
// Administrators paste such commands into a shell, and a tenant can choose some values freely,
// such as the name of a target. Quoting would not help against a value like --kubeconfig=FILE.
func Argument(value, placeholder string) string {
	if !plainArgument.MatchString(value) {
		return placeholder
	}
	return value
}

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

	format := "proxy %s is unreachable; the hub administrator must restart or reconnect it, or make sure that its host is off and run `%s`"
	if len(names) > 1 {
		format = "proxies %s are unreachable; the hub administrator must restart or reconnect them, or make sure that their hosts are off and run `%s`"
	}
	return fmt.Sprintf(format, List(names, shown), "kubectl fairlead fence "+strings.Join(names[:shown], " "))
}

// StuckProxyPods is like UnreachableProxies for a DaemonSet in namespace that waits for its Pods. Fencing
// does not end that wait. A DaemonSet's proxy has the name of its Node. names must not be empty.
func StuckProxyPods(namespace string, names ...string) string {
	names = slices.Sorted(slices.Values(names))
	command := fmt.Sprintf("kubectl -n %s delete pods --force --field-selector spec.nodeName=%s", namespace, names[0])
	if len(names) == 1 {
		return fmt.Sprintf("proxy %s is unreachable; if its Node is off, run `%s`", names[0], command)
	}
	return fmt.Sprintf("proxies %s are unreachable; for each whose Node is off, run a command like `%s`", List(names, 10), command)
}
