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

// A Move is converted to a []any, so that forEachGroup can batch it like a row. These are the indexes of its values.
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
	s := db.server
	limit, err := db.capacityFor(ctx, tx, moves)
	if err != nil {
		return fmt.Errorf("read the maximum statement size: %w", err)
	}
	var inserts, updates [][]any
	encodedJob := s.encodeBytes(job)
	sorted := slices.SortedFunc(slices.Values(moves), func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) })
	for _, m := range sorted {
		row := []any{moveJob: encodedJob, moveSlot: int64(m.Slot), moveTo: m.To, moveFrom: m.From}
		if m.From == "" {
			inserts = append(inserts, row)
		} else {
			updates = append(updates, row)
		}
	}
	err = forEachGroup(updates, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		text, args := s.updatePositions(group)
		return execExpectingRows(ctx, s, tx, len(group), text, args)
	})
	if err != nil {
		return fmt.Errorf("update lockkeeper_taken: %w", err)
	}
	err = forEachGroup(inserts, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		// The INSERT skips a slot that already has a checkpoint, which lowers the row count and results in ErrMoved.
		into, args := s.insertPositions(group)
		return execExpectingRows(ctx, s, tx, len(group), fmt.Sprintf(s.facts().insertNewFormat, into, "job, slot"), args)
	})
	return wrapError("insert into lockkeeper_taken", err)
}

// capacityFor returns the size limits for the statements that apply moves. It only queries the database if there are
// many moves, as with Redis Cluster.
func (db *DB) capacityFor(ctx context.Context, q Queryer, moves []Move) (capacity, error) {
	if len(moves) <= maxIDsPerStatement {
		return capacity{arguments: maxIDsPerStatement * moveWidth, bytes: maxStatementBytes}, nil
	}
	return db.server.readPositionCapacity(ctx, q)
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
