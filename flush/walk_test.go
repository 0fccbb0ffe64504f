package flush_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
)

// TestOneWalk: one walk through Redis finds the keys of many mappings.
func TestOneWalk(t *testing.T) {
	const mappings, keys = 30, 60
	var ms []flush.Mapping
	for i := range mappings {
		m := players()
		m.Keys, m.Table, m.Scan = fmt.Sprintf("m%d:{id}", i), fmt.Sprintf("m%d", i), time.Hour
		ms = append(ms, m)
	}
	rdb := realRedis(t)
	w := newWorld(t, rdb, ms...)
	w.pipeline(func(p redis.Pipeliner) {
		for i := range mappings * keys {
			p.HSet(t.Context(), fmt.Sprintf("m%d:%d", i%mappings, i), "points", 1)
		}
	})
	one := w.engine(w.conn, func(cfg *flush.Config) { cfg.Mappings = ms[:1] })
	all := w.engine(w.conn, nil)
	scans := func(do func()) int {
		before := callsOf(t, rdb, "scan")
		do()
		return callsOf(t, rdb, "scan") - before
	}
	want := scans(func() {
		if found, err := one.Resync(t.Context(), "", nil); err != nil || found.Keys != keys {
			t.Errorf("resync of one mapping: %+v, %v", found, err)
		}
	})
	for what, do := range map[string]func(){
		"resync": func() {
			if found, err := all.Resync(t.Context(), "", nil); err != nil || found.Keys != mappings*keys {
				t.Errorf("resync: %+v, %v", found, err)
			}
		},
		"verify": func() {
			for table, v := range w.verify(flush.VerifyOptions{}) {
				if v.Keys != keys {
					t.Errorf("verify of %s: %+v", table, v)
				}
			}
		},
		"a sample": func() {
			for table, v := range w.verify(flush.VerifyOptions{Sample: 7}) {
				if v.Keys != 7 {
					t.Errorf("sample of %s: %+v", table, v)
				}
			}
		},
		"the worker's scan": func() {
			w.runWorker("a", w.sink, nil)
			w.awaitStatus("all mappings are scanned", func(st flush.Status) bool { return len(st.Members) == 1 && len(st.Members[0].Scans) == mappings })
		},
	} {
		if got := scans(do); got == 0 || got > 2*want { // the server may have resized its table
			t.Errorf("%s of %d mappings: %d times SCAN, and %d times for one", what, mappings, got, want)
		}
	}
}

// TestVerifyHoldsABatch: verify holds the values of only one batch at a time. The test measures the heap, so
// no other test may run at the same time.
func TestVerifyHoldsABatch(t *testing.T) {
	skipIfShort(t, "the tests with many megabytes")
	const keys, size = 30, 1 << 20
	w := newWorld(t, realRedis(t))
	for i := range keys {
		w.set(fmt.Sprint("player:", i), "name", strings.Repeat("x", size))
	}
	w.drain(w.session())
	tap := w.tap()
	live := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before, peak := live(), 0
	tap.after = func(step) error { peak = max(peak, live()); return nil }
	verify := func(want flush.Verified) {
		t.Helper()
		found, err := w.engine(tap, nil).Verify(t.Context(), w.sink, flush.VerifyOptions{Differences: 1})
		if err != nil {
			t.Fatal(err)
		}
		w.wantVerified(map[string]flush.Verified{"player": found[0]}, map[string]flush.Verified{"player": want})
	}
	verify(flush.Verified{Keys: keys, Rows: keys, Same: keys})
	if most := 20 << 20; peak-before > most {
		t.Errorf("verify has held %d MiB; want at most %d", (peak-before)>>20, most>>20)
	}
	for i := range keys { // now only the rows are large
		w.do("HSET", fmt.Sprint("player:", i), "name", "x")
	}
	verify(flush.Verified{Keys: keys, Rows: keys, Differ: keys})
	w.do("FLUSHALL")
	verify(flush.Verified{Rows: keys, Orphans: keys})
}
