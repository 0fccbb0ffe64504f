package demo

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A writer simulates an application by continuously creating, updating and deleting keys through a flush.Producer.
type writer struct {
	producer *flush.Producer
	job      string
	data     *dataset
	exists   []bool // whether each record's key exists
	rate     int

	sets    atomic.Int64
	deletes atomic.Int64
	errors  atomic.Int64
}

func newWriter(p *flush.Producer, job string, d *dataset, rate int) *writer {
	return &writer{producer: p, job: job, data: d, exists: make([]bool, len(d.records)), rate: rate}
}

// run creates all records as fast as possible, interleaving some updates because that can take a while. It then
// makes changes at the configured rate until writing is canceled. Finally, if the dataset must be restored, it
// rewrites every record, unless the parent context ctx is also canceled.
func (w *writer) run(ctx, writing context.Context) {
	for i := range w.data.records {
		if writing.Err() != nil {
			break
		}

		w.create(writing, i)
		if i%4 == 3 {
			w.mutate(writing, rand.IntN(i), i)
		}
	}

	w.churn(writing)
	if !w.data.restore {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for i := range w.data.records {
		w.remove(ctx, i) // because changes can have added fields
		w.create(ctx, i)
	}
}

func (w *writer) churn(ctx context.Context) {
	start, done := time.Now(), 0
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		for due := int(time.Since(start).Seconds() * float64(w.rate)); done < due && ctx.Err() == nil; done++ {
			w.mutate(ctx, rand.IntN(len(w.data.records)), done+1)
		}
	}
}

// mutate makes a random change to a record.
func (w *writer) mutate(ctx context.Context, i, n int) {
	switch {
	case !w.exists[i]:
		w.create(ctx, i)
	case rand.IntN(100) < 15:
		w.remove(ctx, i)
	default:
		c := w.data.columns[rand.IntN(len(w.data.columns))]
		value := change(c.Type, w.data.records[i].fields[c.Name], n)
		w.retry(ctx, &w.sets, func() error { return w.producer.Set(ctx, w.key(i), c.Name, value) })
	}
}

func (w *writer) create(ctx context.Context, i int) {
	rec := w.data.records[i]
	args := make([]string, 0, 2*len(rec.fields))
	for name, value := range rec.fields {
		args = append(args, name, value)
	}

	if w.retry(ctx, &w.sets, func() error { return w.producer.Set(ctx, w.key(i), args...) }) {
		w.exists[i] = true
	}
}

func (w *writer) remove(ctx context.Context, i int) {
	if w.retry(ctx, &w.deletes, func() error { return w.producer.Delete(ctx, w.key(i)) }) {
		w.exists[i] = false
	}
}

// retry repeats an idempotent write until it succeeds, and counts it. It returns false if ctx is canceled first.
func (w *writer) retry(ctx context.Context, count *atomic.Int64, write func() error) bool {
	for ctx.Err() == nil {
		if write() == nil {
			count.Add(1)
			return true
		}

		w.errors.Add(1)
		pause(ctx, 100*time.Millisecond)
	}

	return false
}

func (w *writer) key(i int) string { return dataKey(w.job, w.data.records[i].id) }
