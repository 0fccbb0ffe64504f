package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const editTitle = "UPDATE articles SET title = CASE title WHEN 'a' THEN 'b' ELSE 'a' END WHERE id = %d"

// usualRate is how many counters change in a second at a usual load.
const usualRate = 2000

// measureApplication measures the transactions of an application that edits the articles whose views the flush adds.
func (b *bench) measureApplication(ctx context.Context) error {
	b.section("What the application notices", "The p99 of its transactions in ms, while the flush adds counters to the rows that it edits. The backlog has about %s entries.",
		rig.Thousands(2*b.rows))
	b.head("lrrrrr", "database", "without the flush", rig.Thousands(usualRate)+" counters/s", "under the backlog", "entries/s of the backlog", "failed")
	for _, db := range b.databases {
		b.say("%s, application", db)
		if err := b.measureApplicationOn(ctx, db); err != nil {
			return fmt.Errorf("%s: %w", db, err)
		}
	}

	return nil
}

func (b *bench) measureApplicationOn(ctx context.Context, db target) error {
	articles := min(b.rows, 5*usualRate)
	app := database.Application{Updates: []string{editTitle}, Rows: articles, Sessions: 4, Pause: 10 * time.Millisecond}
	if db.Kind == sqlfence.SQLite { // more sessions would keep the file locked all the time
		app.Sessions = 1
	}

	usual := buffer{Layout: counterHash, Entries: articles, Articles: articles}
	backlog := buffer{Layout: counterHash, Entries: 2 * b.rows / articles * articles, Articles: articles}
	var seen [3]database.Experience
	var last cell
	work := func(u buffer) (err error) {
		last, err = b.runWorker(ctx, trial{buffer: u, db: db})
		return errors.Join(err, u.checkWritten(ctx, db.pool))
	}
	phases := []func() error{
		func() error { return backoff.Sleep(ctx, time.Duration(articles)*time.Second/usualRate/2, nil) },
		func() error {
			var counting sync.WaitGroup
			var countErr error
			counting.Go(func() { countErr = b.countViews(ctx, articles) })
			err := work(usual)
			counting.Wait()
			return errors.Join(err, countErr)
		},
		func() error { return work(backlog) },
	}
	for i, waiting := range []buffer{{Layout: counterHash}, {Layout: counterHash}, backlog} {
		if err := errors.Join(b.one.do(ctx, "FLUSHALL"), waiting.fill(ctx, b.one), usual.createTables(ctx, db)); err != nil {
			return err
		}

		if err := runBeside(ctx, app, db.Database, &seen[i], phases[i]); err != nil {
			return err
		}
	}

	alone, usually, behind := p99Of(seen[0]), p99Of(seen[1]), p99Of(seen[2])
	b.row(db.String(), rig.FormatNumber(alone, 1), rig.FormatNumber(usually, 1), rig.FormatNumber(behind, 1), rig.Thousands(last.perSecond()),
		strconv.Itoa(len(seen[1].Conflicts)+len(seen[2].Conflicts)))
	return nil
}

// runBeside runs the application during a phase, and adds what it has seen.
func runBeside(ctx context.Context, app database.Application, db *database.Database, all *database.Experience, phase func() error) error {
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	var seen database.Experience
	var appErr error
	running.Go(func() { seen, appErr = app.Run(ctx, db, nil) })
	err := phase()
	stop()
	running.Wait()

	// The first transactions include connection setup, which would dominate the p99 of a short phase.
	warmUp := min(app.Sessions, len(seen.Latencies))
	all.Latencies = append(all.Latencies, seen.Latencies[warmUp:]...)
	all.Conflicts = append(all.Conflicts, seen.Conflicts...)
	return errors.Join(err, appErr)
}

// countViews gives each article its amount of views, at usualRate.
func (b *bench) countViews(ctx context.Context, articles int) error {
	const step = usualRate / 20
	began := time.Now()
	for from := 0; from < articles; from += step {
		var fields []any
		for id := from; id < min(from+step, articles); id++ {
			fields = append(fields, id, amountOf(id))
		}

		if err := backoff.Sleep(ctx, time.Until(began.Add(time.Duration(from)*time.Second/usualRate)), nil); err != nil {
			return err
		}

		if err := b.one.rdb.HSet(ctx, "views", fields...).Err(); err != nil {
			return err
		}
	}

	return nil
}

// p99Of returns the p99 of the latencies in ms.
func p99Of(e database.Experience) float64 {
	if len(e.Latencies) == 0 {
		return 0
	}

	return 1000 * rig.Percentile(e.Latencies, 99).Seconds()
}
