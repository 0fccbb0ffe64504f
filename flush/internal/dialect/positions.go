package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
)

// ReadPositions returns a job's checkpoints from lockkeeper_taken, by hash slot. A slot's position records which of
// its staged entries have been committed.
func (db *DB) ReadPositions(ctx context.Context, q Queryer, job string) (map[int]string, error) {
	// The suffix overrides any row limit of the session, which would hide some slots.
	text := db.server.rewritePlaceholders("SELECT slot, position FROM lockkeeper_taken WHERE job = ?" + unlimited)
	positions, err := queryMap[int, string](ctx, q, text, db.server.encodeBytes(job))
	return positions, wrapError("read lockkeeper_taken", err)
}

// A Move changes the position of a slot to another one. A position is printable ASCII of at most 80 bytes.
// From is empty if the slot has none yet.
type Move struct {
	Slot     int
	From, To string
}

// Moves are sent in multi-row statements, as rows with the values at these indexes.
const (
	moveJob = iota
	moveSlot
	moveTo
	moveFrom
	moveWidth // the number of values
)

// MovePositions applies the moves as a compare-and-set: it returns ErrMoved unless every slot was at From. It
// waits for any other transaction that is moving one of the slots.
func (db *DB) MovePositions(ctx context.Context, tx *sql.Tx, job string, moves []Move) error {
	limit, err := db.capacityFor(ctx, tx, moves)
	if err != nil {
		return fmt.Errorf("read the maximum statement size: %w", err)
	}

	inserts, updates := db.encodeMoves(job, moves)
	if err := db.execPositionUpdates(ctx, tx, updates, limit); err != nil {
		return fmt.Errorf("update lockkeeper_taken: %w", err)
	}
	err = db.execPositionInserts(ctx, tx, inserts, limit)
	return wrapError("insert into lockkeeper_taken", err)
}

// capacityFor returns the size limits for the statements that apply moves. It only queries the database if there are
// many moves, as with Redis Cluster.
func (db *DB) capacityFor(ctx context.Context, q Queryer, moves []Move) (capacity, error) {
	if len(moves) <= maxIDsPerStatement {
		// This many moves fit into one statement on any database.
		return capacity{arguments: maxIDsPerStatement * moveWidth, bytes: maxStatementBytes}, nil
	}
	return db.server.readPositionCapacity(ctx, q)
}

// encodeMoves converts moves to rows, sorted by slot. A slot's first move is an insert, and later ones are updates.
func (db *DB) encodeMoves(job string, moves []Move) (inserts, updates [][]any) {
	sorted := slices.Clone(moves)
	slices.SortFunc(sorted, func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) })

	encodedJob := db.server.encodeBytes(job)
	for _, move := range sorted {
		row := []any{
			moveJob:  encodedJob,
			moveSlot: int64(move.Slot),
			moveTo:   move.To,
			moveFrom: move.From,
		}
		if move.From == "" {
			inserts = append(inserts, row)
		} else {
			updates = append(updates, row)
		}
	}
	return inserts, updates
}

// execPositionUpdates changes existing checkpoints. The UPDATE skips a slot that isn't at the expected position, which
// lowers the row count and results in ErrMoved.
func (db *DB) execPositionUpdates(ctx context.Context, tx *sql.Tx, moves [][]any, limit capacity) error {
	return forEachGroup(moves, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		text, args := db.server.updatePositions(group)
		return execExpectingRows(ctx, db.server, tx, len(group), text, args)
	})
}

// execPositionInserts adds checkpoints. The INSERT skips a slot that already has one, which also results in ErrMoved.
func (db *DB) execPositionInserts(ctx context.Context, tx *sql.Tx, moves [][]any, limit capacity) error {
	const primaryKey = "job, slot"
	return forEachGroup(moves, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		intoClause, args := db.server.insertPositions(group)
		text := fmt.Sprintf(db.server.facts().insertNewFormat, intoClause, primaryKey)
		return execExpectingRows(ctx, db.server, tx, len(group), text, args)
	})
}

// slotList returns the slots of the moves, separated by commas.
func slotList(moves [][]any) string {
	var b []byte
	for n, m := range moves {
		if n > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, m[moveSlot].(int64), 10)
	}
	return string(b)
}
