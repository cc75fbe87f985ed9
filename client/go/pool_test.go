package annals

import (
	"runtime"
	"testing"
	"time"
)

func TestAnAbandonedResultReleasesItsStream(t *testing.T) {
	db := newMock(t, rowsAt(1, "")).db
	is(t, db.Query(background, "q").Err(), nil)
	for start := time.Now(); db.client.pool.endpoints[0].connections[0].calls.Load() > 0; runtime.GC() {
		same(t, "in time", time.Since(start) < time.Minute, true)
	}
}
