package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// restartFromSnapshot kills Redis, and starts it from an older snapshot while the workers run. The job must halt until a load.
func (r *run) restartFromSnapshot(ctx context.Context) error {
	if err := errors.Join(r.writeDuring(ctx, writeAll, awaitWriteSpan), r.awaitOK(ctx)); err != nil {
		return err
	}

	if err := r.rdb.Save(ctx).Err(); err != nil {
		return err
	}

	if err := errors.Join(r.writeDuring(ctx, writeAll, awaitWriteSpan), r.awaitOK(ctx)); err != nil {
		return err
	}

	held, err := stored(ctx, r.db.Kind, r.sql)
	if err != nil {
		return err
	}

	before, err := look(ctx, r.rdb)
	if err != nil {
		return err
	}

	if err := r.restoreSnapshot(ctx); err != nil {
		return err
	}

	if err := r.deleteRevivedKeys(ctx, before); err != nil {
		return err
	}

	for _, w := range r.writerPool.writers {
		w.enterLoss()
	}

	if err := errors.Join(r.writeDuring(ctx, writeLosable, awaitWriteSpan), r.awaitState(ctx, monitor.StateEmptied)); err != nil {
		return err
	}

	if err := errors.Join(r.checkRowsKept(ctx, held, anyKey), r.loadRedis(ctx, flush.PreferDatabase)); err != nil {
		return err
	}

	return r.writeAfterHold(ctx, held)
}

// restoreSnapshot restarts Redis from its RDB file, and then rebuilds the append-only file that later faults rely on.
// An append-only file that lacks a few seconds would not halt the job, because it looks like a power failure.
func (r *run) restoreSnapshot(ctx context.Context) error {
	r.redis.Kill()
	if err := r.redis.Start("--appendonly", "no"); err != nil {
		return err
	}

	if _, err := r.redis.Do(ctx, "CONFIG", "SET", "appendonly", "yes"); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()

	for {
		reply, err := r.redis.Do(ctx, "INFO", "persistence")
		if err != nil {
			return err
		}

		info, _ := reply.(string)
		if strings.Contains(info, "aof_rewrite_in_progress:0") && strings.Contains(info, "aof_rewrite_scheduled:0") {
			return nil
		}

		if err := pause(ctx, passEvery); err != nil {
			return err
		}
	}
}

// deleteRevivedKeys deletes the keys that only the snapshot has, which no load does. It also deletes the streams, whose
// entries the rows keep in any case.
func (r *run) deleteRevivedKeys(ctx context.Context, before *picture) error {
	now, err := look(ctx, r.rdb)
	if err != nil {
		return err
	}

	for key := range now.good {
		if key[0] == 'x' {
			r.writerPool.writers[0].deleted[key] = true
		}

		if !before.good[key] || key[0] == 'x' {
			err = errors.Join(err, r.rdb.Del(ctx, key).Err())
		}
	}

	return err
}

// copyDatabase makes a database with the job's tables and with Lockkeeper's own rows, and returns its URL.
func (r *run) copyDatabase(ctx context.Context) (url string, err error) {
	if r.db.Server == nil {
		path := filepath.Join(r.dir, "staging.db")
		_, err := r.sql.ExecContext(ctx, "VACUUM INTO ?", path)
		return "sqlite:" + path, err
	}

	if _, err := r.db.Server.CreateDatabase(ctx, "staging"); err != nil {
		return "", err
	}

	url = strings.Replace(r.db.URL, "/lab", "/staging", 1)
	db, err := database.Open(url)
	if err != nil {
		return "", err
	}

	defer func() { _ = db.Close() }() // committed rows stay

	sink, err := flush.NewSQL(db, r.db.Kind, mappings())
	if err == nil {
		err = sink.Migrate(ctx)
	}

	if err != nil {
		return "", err
	}

	return url, copyFenceRows(ctx, r.sql, db)
}

func copyFenceRows(ctx context.Context, from, to *sql.DB) error {
	found, err := from.QueryContext(ctx, "SELECT resource, fence, owner, epoch, claimed_at FROM lockkeeper_fence")
	if err != nil {
		return err
	}

	defer func() { _ = found.Close() }() // Err returns any error

	for found.Next() {
		var resource, owner, claimedAt string
		var fence, epoch int64
		if err := found.Scan(&resource, &fence, &owner, &epoch, &claimedAt); err != nil {
			return err
		}

		insert := fmt.Sprintf("INSERT INTO lockkeeper_fence VALUES ('%s', %d, '%s', %d, '%s')", resource, fence, owner, epoch, claimedAt)
		if _, err := to.ExecContext(ctx, insert); err != nil {
			return err
		}
	}

	return found.Err()
}

// runWorkerOnCopy starts a worker on a copy of the database, and restarts all others, so that it stands alone for a while.
// It must never claim the job.
func (r *run) runWorkerOnCopy(ctx context.Context) error {
	url, err := r.copyDatabase(ctx)
	if err != nil {
		return err
	}

	before, err := r.readClaim(ctx, url)
	if err != nil {
		return err
	}

	log, err := os.Create(filepath.Join(r.dir, "staging.log"))
	if err != nil {
		return err
	}

	defer func() { _ = log.Close() }() // only the worker writes to it

	child, err := rig.StartChild(asWorker, log)
	if err != nil {
		return err
	}

	child.Tell(assignment{Name: "staging", Redis: r.fleet.redis, Kind: r.db.Kind, URL: url})
	err = r.writeDuring(ctx, writeAll, awaitWriteSpan, func(context.Context) error {
		for _, text := range r.fleet.endWorkers() {
			r.verdict.wrong("worker: %s", text)
		}

		return nil
	}, awaitWriteSpan, awaitWriteSpan, func(ctx context.Context) error { return r.restartWorkers(ctx, edit{}) })
	child.Kill()
	after, readErr := r.readClaim(ctx, url)
	if readErr == nil && after.Epoch != before.Epoch {
		r.verdict.wrong("harmed: a worker has claimed the job in a copy of the database")
	}

	return errors.Join(err, readErr, r.verdict.asError(), r.awaitNoReportOf(ctx, "staging"))
}

func (r *run) readClaim(ctx context.Context, url string) (sqlfence.Row, error) {
	db, err := database.Open(url)
	if err != nil {
		return sqlfence.Row{}, err
	}

	defer func() { _ = db.Close() }() // it was only read

	sink, err := flush.NewSQL(db, r.db.Kind, mappings())
	if err != nil {
		return sqlfence.Row{}, err
	}

	return sink.Current(ctx, job)
}

// awaitNoReportOf waits until the last report of a killed process is too old to count.
func (r *run) awaitNoReportOf(ctx context.Context, label string) error {
	for {
		s, err := r.engine.Status(ctx)
		if err != nil || !slices.ContainsFunc(s.Members, func(m flush.Member) bool { return m.Label == label && m.Age < flush.MemberTimeout }) {
			return err
		}

		_ = pause(ctx, passEvery) // the next request fails if ctx has ended
	}
}

// changeMeaning deploys a file that takes the counters and adds them up, and then another edit on top of that. The
// mapping has to stay paused, and its rows as they are.
func (r *run) changeMeaning(ctx context.Context) error {
	if err := r.writeDuring(ctx, writeLikes, awaitWriteSpan); err != nil {
		return err
	}

	sink, err := flush.NewSQL(r.sql, r.db.Kind, edit{TakesCounters: true}.editedMappings())
	if err != nil {
		return err
	}

	if err := errors.Join(sink.Migrate(ctx), r.awaitOK(ctx)); err != nil {
		return err
	}

	before, err := stored(ctx, r.db.Kind, r.sql)
	if err != nil {
		return err
	}

	for _, e := range []edit{{TakesCounters: true}, {TakesCounters: true, Mistake: removedMapping, Spared: counterTable}} {
		err := r.writeDuring(ctx, writeLikes, func(ctx context.Context) error { return r.restartWorkers(ctx, e) }, awaitWriteSpan)
		if err := errors.Join(err, r.awaitState(ctx, monitor.StateMapping), r.checkRowsKept(ctx, before, anyKey)); err != nil {
			return err
		}
	}

	return r.restartWorkers(ctx, edit{})
}
