package dialect

import (
	"context"
	"database/sql"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// TryRows finds the rows whose parent row is missing, when FindMissingParents can't look the parents up. It writes
// one sample row for each combination of parents, and rolls back.
//
// For each row, the result is UnknownTable if a parent is missing, and otherwise "". After an unrelated error,
// TryRows returns what it has found so far.
func (db *DB) TryRows(ctx context.Context, pool *sql.DB, t *Table, rows [][]any, code func(error) string) (missingIn []string) {
	keys, _ := db.foreignKeysOf(ctx, pool, t) // if this fails, no parent is reported as missing
	samples, sampleOfRow := sampleByParents(keys, rows)
	results := make([]string, len(samples))
	for done := 0; done < len(samples); {
		partial, err := db.trySomeRows(ctx, pool, t, keys, samples[done:], code)
		done += copy(results[done:], partial)
		if err != nil {
			break
		}
	}
	return lists.Map(sampleOfRow, func(n int) string { return results[n] })
}

// sampleByParents picks one row for each combination of foreign key values. rows[i] has the same parents as
// samples[sampleOfRow[i]].
func sampleByParents(keys []foreignKey, rows [][]any) (samples [][]any, sampleOfRow []int) {
	var columnIndexes []int
	for _, key := range keys {
		if key.isMapped() {
			columnIndexes = append(columnIndexes, key.columnIndexes...)
		}
	}
	sampleOfRow = make([]int, len(rows))
	sampleOfParents := make(map[string]int)
	for i, row := range rows {
		parents := mapKey(valuesAt(row, columnIndexes))
		if _, ok := sampleOfParents[parents]; !ok {
			sampleOfParents[parents] = len(samples)
			samples = append(samples, row)
		}
		sampleOfRow[i] = sampleOfParents[parents]
	}
	return samples, sampleOfRow
}

// trySomeRows tries as many leading rows as fit into one short transaction. It doubles the chunk size after a
// success, and halves it after a rejection. The results so far are valid even with an error.
func (db *DB) trySomeRows(ctx context.Context, pool *sql.DB, t *Table, keys []foreignKey, rows [][]any, code func(error) string) (missingIn []string, err error) {
	const (
		savepoint    = "SAVEPOINT lockkeeper_trial"
		maxDuration  = 200 * time.Millisecond // the written rows stay locked until the rollback
		trialVersion = 0                      // the rows are never committed
	)
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }() // a connection that fails here is closed, which undoes the rows too
	if err := db.setUpTrial(ctx, tx, t); err != nil {
		return nil, err
	}

	// missingIn gains one element for each decided row, so its length is also the index of the next row to try.
	start := time.Now()
	chunkSize := 1
	beforeChunk := savepoint // the statement that keeps or undoes the previous chunk
	for len(missingIn) < len(rows) && time.Since(start) < maxDuration {
		if _, err := tx.ExecContext(ctx, beforeChunk); err != nil {
			return missingIn, err
		}
		remaining := rows[len(missingIn):]
		chunk := remaining[:min(chunkSize, len(remaining))]
		_, err := db.Apply(ctx, tx, t, WriteSet{Rows: chunk}, trialVersion, Locking{})
		if err == nil {
			missingIn = append(missingIn, make([]string, len(chunk))...)
			chunkSize *= 2
			beforeChunk = savepoint
			continue
		}
		class := db.Classify(err, code)
		if class != BadReference && class != BadRow {
			return missingIn, err
		}
		beforeChunk = "ROLLBACK TO " + savepoint
		switch {
		case len(chunk) > 1:
			chunkSize = len(chunk) / 2
		case class == BadReference && db.namesMappedKey(keys, err):
			missingIn = append(missingIn, UnknownTable)
		default: // the row was rejected for another reason
			missingIn = append(missingIn, "")
		}
	}
	return missingIn, nil
}

// setUpTrial keeps a transaction from waiting for locks. It also makes deferred foreign keys immediate, because the
// trial never commits.
func (db *DB) setUpTrial(ctx context.Context, tx *sql.Tx, t *Table) error {
	if err := db.LimitWaits(ctx, tx, false); err != nil {
		return err
	}
	if err := db.ReserveTable(ctx, tx, t); err != nil {
		return err
	}
	if text := db.server.facts().immediateConstraintsSQL; text != "" {
		if _, err := tx.ExecContext(ctx, text); err != nil {
			return err
		}
	}
	return nil
}
