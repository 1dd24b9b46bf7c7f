package app

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/rest"
)

type hungServer struct{}

func (hungServer) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestHungLeaseRequestEndsBeforeRenewDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		election := DefaultLeaderElection()
		lock, err := leaderLock(&rest.Config{Host: "http://hub.example", Transport: hungServer{}}, ManagerLease, election, nil)
		if err != nil {
			t.Fatal(err)
		}
		started := time.Now()

		_, _, err = lock.Get(t.Context())

		if elapsed := time.Since(started); err == nil || elapsed+election.RetryPeriod >= election.RenewDeadline {
			t.Errorf("the request ended after %s with error %v, want a timeout that leaves time for a retry", elapsed, err)
		}
	})
}
