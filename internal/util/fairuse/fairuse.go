// Package fairuse defines the 80% rule, which keeps one user from exhausting a resource that others need too.
package fairuse

// smallAmount is the part of a quota that any namespace may use. A small quota is usually meant as an exact number.
const smallAmount = 100

// Share returns how much of a resource one user may hold: 80% of what the others leave free.
func Share[N int | int64](capacity, usedByOthers N) N { return max(capacity-usedByOthers, 0) * 4 / 5 }

// QuotaShare returns how much of a Tenant's quota one namespace of its cluster may hold. It can exceed what is
// free, so the quota must also be enforced. unit is the amount that counts as 1 in the Tenant's spec.
func QuotaShare[N int | int64](quota, usedByOthers, unit N) N {
	return max(Share(quota, usedByOthers), smallAmount*unit)
}
