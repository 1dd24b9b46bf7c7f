package diag

// GrantPermissions tells a hub administrator how to give the manager one of its optional sets of
// RBAC permissions, such as "dns". The result is a clause in lower case.
func GrantPermissions(name string) string {
	return "add " + name + " to the Helm value permissions or apply config/rbac/" + name
}
