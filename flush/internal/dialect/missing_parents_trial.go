package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// TryRows is FindOrphans for parents that can't be looked up. It writes one of the rows that have the same parents, and undoes
// that. After any other trouble, it returns what it has found so far.
func (db *DB) TryRows(ctx context.Context, pool *sql.DB, t *Table, rows [][]any, code func(error) string) (lacking []string) {
	keys, _ := db.foreignKeysOf(ctx, pool, t) // without them, no row is an orphan
	var places []int
	for _, key := range keys {
		if key.isMapped() {
			places = append(places, key.places...)
		}
	}
	var tried [][]any
	trialOf, indexes := make([]int, len(rows)), make(map[string]int)
	for i, row := range rows {
		id := fmt.Sprintf("%#v", lists.Map(places, func(place int) any { return row[place] }))
		if _, isKnown := indexes[id]; !isKnown {
			indexes[id] = len(tried)
			tried = append(tried, row)
		}
		trialOf[i] = indexes[id]
	}
	var found []string
	for err := error(nil); err == nil && len(found) < len(tried); {
		var more []string
		more, err = db.trySomeRows(ctx, pool, t, keys, tried[len(found):], code)
		found = append(found, more...)
	}
	found = append(found, make([]string, len(tried)-len(found))...)
	return lists.Map(trialOf, func(n int) string { return found[n] })
}

// trySomeRows is TryRows for as many of the first rows as one short transaction can judge. It tries more of them at a time
// while they succeed.
func (db *DB) trySomeRows(ctx context.Context, pool *sql.DB, t *Table, keys []foreignKey, rows [][]any, code func(error) string) (lacking []string, err error) {
	const savepoint, longest = "SAVEPOINT lockkeeper_trial", 200 * time.Millisecond
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }() // a connection that fails here is closed, which undoes the rows too
	err = cmp.Or(db.LimitWaits(ctx, tx, false), db.ReserveTable(ctx, tx, t))
	if text := db.server.facts().checkAtOnce; text != "" && err == nil {
		_, err = tx.ExecContext(ctx, text)
	}
	next := savepoint
	for began, step := time.Now(), 1; err == nil && len(lacking) < len(rows) && time.Since(began) < longest; {
		if _, err := tx.ExecContext(ctx, next); err != nil {
			return lacking, err
		}
		some := rows[len(lacking):min(len(rows), len(lacking)+step)]
		_, refusal := db.Apply(ctx, tx, t, Changes{Rows: some}, 0, Locking{})
		next = "ROLLBACK TO " + savepoint
		switch {
		case refusal == nil:
			lacking, step, next = append(lacking, make([]string, len(some))...), 2*step, savepoint
		case !slices.Contains([]Class{BadReference, BadRow}, db.Classify(refusal, code)):
			err = refusal
		case len(some) > 1:
			step = len(some) / 2
		case db.Classify(refusal, code) == BadReference && db.namesMappedKey(keys, refusal):
			lacking = append(lacking, SomeTable)
		default:
			lacking = append(lacking, "")
		}
	}
	return lacking, err
}
