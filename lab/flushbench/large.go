package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A boardChange is what happens to a leaderboard during a measurement.
type boardChange string

const (
	oneScore         boardChange = "one score"
	oneScoreDeleting boardChange = "one score with deletes enabled"
	oneRemoval       boardChange = "one removal"
)

const (
	boardKey     = "leaderboard"
	boardChanges = 3 // per measurement; each is flushed before the next
)

// measureLargeKey measures the cost of one change to a large sorted set, with and without Mapping.Recheck.
func (b *bench) measureLargeKey(ctx context.Context) error {
	db := b.preferred(sqlfence.Postgres)
	b.section("One change in a large key", "A sorted set with %s members and follow, on %s. Each figure is the mean of %d changes, "+
		"until the key is no longer dirty. The peak includes the first flush. Only PostgreSQL counts the rows read.",
		rig.Thousands(b.rows), db, boardChanges)
	b.head("llrrrrr", "change", "worker", "CPU s of worker + Redis + database", "total", "÷ the first worker", "rows read", "peak, MiB")

	for _, change := range []boardChange{oneScore, oneScoreDeleting, oneRemoval} {
		plain := trial{Layout: leaderboard, Entries: b.rows, Follows: true, Change: change, db: db, start: running}
		rechecking := plain
		rechecking.Recheck = 5 * time.Minute
		baseline := plain
		baseline.program = b.baseline

		names := []string{"baseline", "default", "recheck: 5m"}
		trials := []trial{baseline, plain, rechecking}
		if b.baseline == "" {
			names, trials = names[1:], trials[1:]
		}
		all, err := b.inTurns(ctx, trials...)
		if err != nil {
			return err
		}

		for i, name := range names {
			b.row(append([]string{string(change), name}, boardFigures(all[i], all[0])...)...)
		}
	}

	return nil
}

func boardFigures(measured, reference cells) []string {
	perChange := func(f func(cell) float64) float64 { return measured.median(f) / boardChanges }
	total := func(c cell) float64 { return c.totalCPU().Seconds() }
	return []string{
		fmt.Sprintf("%.2f + %.2f + %.2f",
			perChange(func(c cell) float64 { return c.CPU.Seconds() }),
			perChange(func(c cell) float64 { return c.redis.Seconds() }),
			perChange(func(c cell) float64 { return c.database.Seconds() })),
		rig.FormatNumber(perChange(total), 2),
		rig.FormatNumber(rig.Median(measured.dividedBy(reference, total)), 2),
		rig.Thousands(perChange(func(c cell) float64 { return float64(c.RowsRead) })),
		rig.Thousands(measured.median(cell.peakMiB)),
	}
}

func (u buffer) boardMapping() flush.Mapping {
	m := flush.Mapping{
		Keys: boardKey, Source: flush.SortedSets, Each: &flush.Each{Name: "{player}"}, Follow: true, Missing: flush.Keep, Table: "scores", Create: true,
		Key:     []flush.Column{{Name: "player", Type: flush.Text}},
		Columns: []flush.Column{{Name: "points", Field: "score", Type: flush.Int64}},
	}
	if u.Change != oneScore {
		m.Missing = flush.Delete
	}

	// For -baseline, this must compile with releases that lack the field. The JSON is always valid.
	_ = json.Unmarshal(fmt.Appendf(nil, `{"Recheck":%d}`, u.Recheck), &m)
	return m
}

func playerName(i int) string { return "player" + strconv.Itoa(i) }

// checkBoard checks with plain SQL that all changes were written. Each player began with one point.
func (u buffer) checkBoard(ctx context.Context, db *sql.DB) error {
	want := u.Entries + boardChanges
	if u.Change == oneRemoval {
		want = u.Entries - boardChanges
	}

	var got int
	if err := db.QueryRowContext(ctx, "SELECT sum(points) FROM scores").Scan(&got); err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("the table has %d points, want %d", got, want)
	}

	return nil
}

// measureBoard waits for the first flush of the leaderboard, and then measures the changes.
func (w *worker) measureBoard(ctx context.Context, engine *flush.Engine, db *sql.DB) error {
	if err := w.awaitIdle(ctx, engine); err != nil {
		return err
	}
	if w.Kind == sqlfence.Postgres { // or autovacuum may run during the measurement
		if _, err := db.ExecContext(ctx, "VACUUM ANALYZE scores"); err != nil {
			return err
		}
	}
	before, err := w.countRowsRead(ctx, db)
	if err != nil {
		return err
	}

	if err := w.begin(); err != nil {
		return err
	}
	if err := w.changeBoard(ctx); err != nil {
		return err
	}

	after, err := w.countRowsRead(ctx, db)
	if err != nil {
		return err
	}
	w.rowsRead = after - before
	return w.end(boardChanges)
}

// changeBoard makes the changes, and waits for each. A drain would compare all rows.
func (w *worker) changeBoard(ctx context.Context) error {
	rdb := newClient(w.Redis, nil)
	defer func() { _ = rdb.Close() }() // all requests have ended

	return each(boardChanges, func(i int) error {
		command := []any{"ZINCRBY", boardKey, 1, playerName(i)}
		if w.Buffer.Change == oneRemoval {
			command = []any{"ZREM", boardKey, playerName(i)}
		}
		w.written.Store(0)
		if err := rdb.Do(ctx, command...).Err(); err != nil {
			return err
		}

		return poll(ctx, 50*time.Millisecond, func() error {
			if w.written.Load() == 0 {
				return errors.New("the change isn't written")
			}
			return checkMarks(ctx, &servers{rdb: rdb}, 0)
		})
	})
}

// countRowsRead returns how many rows and index entries of the table PostgreSQL 15 or later has read. For another
// database, it returns 0.
func (w *worker) countRowsRead(ctx context.Context, db *sql.DB) (count int, err error) {
	if w.Kind != sqlfence.Postgres {
		return 0, nil
	}

	// An idle session publishes its statistics only after 10 s. Keep each connection, so that the next is another one.
	var conn *sql.Conn
	for range max(1, db.Stats().OpenConnections) {
		if conn, err = db.Conn(ctx); err != nil {
			return 0, err
		}
		defer conn.Close()

		if _, err := conn.ExecContext(ctx, "SELECT pg_stat_force_next_flush()"); err != nil {
			return 0, err
		}
	}

	const query = "SELECT seq_tup_read + idx_tup_read FROM pg_stat_user_tables JOIN pg_stat_user_indexes USING (relid) WHERE relid = 'scores'::regclass"
	err = conn.QueryRowContext(ctx, query).Scan(&count)
	return count, err
}
