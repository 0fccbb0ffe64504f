package sizing_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/sizing"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestSizerFindsTheSize writes a backlog into a database whose transactions take a fixed time, and a time for each row.
func TestSizerFindsTheSize(t *testing.T) {
	for name, c := range map[string]struct {
		fixed, perRow time.Duration
		leastRows     int // in the last transaction
		longest       time.Duration
	}{
		"fast":                {time.Millisecond, 10 * time.Microsecond, 5000, 250 * time.Millisecond},
		"slow rows":           {time.Millisecond, 70 * time.Millisecond, 1, 250 * time.Millisecond},
		"far away":            {120 * time.Millisecond, 10 * time.Microsecond, 2000, 250 * time.Millisecond},
		"very far away":       {190 * time.Millisecond, 10 * time.Microsecond, 500, 400 * time.Millisecond},
		"slow for each batch": {time.Second, 10 * time.Microsecond, 5000, 1250 * time.Millisecond},
	} {
		z, r, backlog := sizing.NewSizer(500, 5000, false), &route.Route{}, make([]batch.Change, 5000)
		for i := range backlog {
			backlog[i].Route = r
		}
		n := 0
		for i := range 60 {
			n = z.CountFitting(backlog)
			took := c.fixed + time.Duration(n)*c.perRow
			if i > 0 && took > c.longest {
				t.Errorf("%s: transaction %d takes %s", name, i, took)
			}
			z.AdjustAfterCommit(backlog[:n], took)
		}
		if n < c.leastRows {
			t.Errorf("%s: the last transaction has %d rows, want at least %d", name, n, c.leastRows)
		}
	}
}

func TestSizerIgnoresTimeThatOnlyVaries(t *testing.T) {
	z, r, backlog := sizing.NewSizer(500, 5000, false), &route.Route{}, make([]batch.Change, 5000)
	for i := range backlog {
		backlog[i].Route = r
	}
	rng, written := rand.New(rand.NewPCG(1, 2)), 0
	for range 1000 {
		n := z.CountFitting(backlog)
		z.AdjustAfterCommit(backlog[:n], time.Duration(50+rng.IntN(400))*time.Millisecond)
		written += n
	}
	if written < 1000*2000 {
		t.Errorf("a transaction has %d rows on average", written/1000)
	}
}

func TestFastMappingDoesNotSizeASlowOne(t *testing.T) {
	z, fast, slow := sizing.NewSizer(500, 5000, false), &route.Route{}, &route.Route{}
	mixed := []batch.Change{{Route: slow}}
	for range 100 {
		mixed = append(mixed, batch.Change{Route: fast})
	}
	for range 50 {
		z.AdjustAfterCommit(mixed[:z.CountFitting(mixed)], 71*time.Millisecond)
	}
	for i := range mixed {
		mixed[i].Route = slow
	}
	if n := z.CountFitting(mixed); n > sizing.FirstRows {
		t.Errorf("a transaction gets %d rows of 70 ms", n)
	}
}

func TestGivenBatchShrinksOnlyAfterATimeout(t *testing.T) {
	z, r, changes := sizing.NewSizer(100, 5000, true), &route.Route{}, make([]batch.Change, 100)
	for i := range changes {
		changes[i].Route = r
	}
	want := func(when string, n int) {
		t.Helper()
		if got := z.CountFitting(changes); got != n || z.BatchSize() != 100 {
			t.Errorf("%s: %d rows in a transaction and %d in a batch, want %d and 100", when, got, z.BatchSize(), n)
		}
	}
	z.AdjustAfterCommit(changes[:3], time.Millisecond)
	z.AdjustAfterCommit(changes, 20*time.Second)
	z.AdjustAfterBatch(100, true, 20*time.Second)
	want("after a slow transaction", 100)
	z.AdjustAfterTimeout(changes, 30*time.Second)
	z.AdjustAfterCommit(changes[:50], 18*time.Second)
	want("after a timeout", 50)
	z.AdjustAfterCommit(changes[:50], time.Second)
	want("when the database is fast again", 100)
}

func TestSmallRestJoinsALargeTransaction(t *testing.T) {
	z := sizing.NewSizer(500, 5000, false)
	changes := slices.Repeat([]batch.Change{{Route: &route.Route{}}}, 5000)
	z.AdjustAfterCommit(changes[:2000], 50*time.Millisecond) // so 4,000 rows take the 100 ms that the sizer aims at
	for sent, want := range map[int]int{4500: 4500, 5000: 4000} {
		assert.Equal(t, z.CountFitting(changes[:sent]), want, sent)
	}
}
