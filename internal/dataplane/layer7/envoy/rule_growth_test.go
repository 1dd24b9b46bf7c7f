package envoy

import "testing"

func TestEachTenantReservesAnEighthOfTheMemory(t *testing.T) {
	var table reservations
	table.setMemoryLimit(800)
	half := reservation{Tenant: "blue", Bytes: 50}

	expectEqual(t, "first half", table.acquire(half), true)
	expectEqual(t, "second half", table.acquire(half), true)
	expectEqual(t, "one more byte", table.acquire(reservation{Tenant: "blue", Bytes: 1}), false)
	expectEqual(t, "another tenant", table.acquire(reservation{Tenant: "green", Bytes: 100}), true)

	table.release(half)
	expectEqual(t, "after a release", table.acquire(half), true)
}
