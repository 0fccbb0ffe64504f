package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
)

// ReadPositions returns the position of each slot of a job that has one.
func (db *DB) ReadPositions(ctx context.Context, q Queryer, job string) (map[int]string, error) {
	positions, err := queryMap[int, string](ctx, q, db.server.rewritePlaceholders("SELECT slot, position FROM lockkeeper_taken WHERE job = ?"+unlimited), db.server.encodeBytes(job))
	return positions, describeFailure("read lockkeeper_taken", err)
}

// A Move changes the position of a slot to another one. A position is printable ASCII of at most 80 bytes.
// From is empty if the slot has none yet.
type Move struct {
	Slot     int
	From, To string
}

// The places of the values in a move, and their number.
const (
	moveJob = iota
	moveSlot
	moveTo
	moveFrom
	moveWidth
)

// MovePositions makes the moves, and returns ErrMoved unless every slot was at From. If another transaction is
// moving a slot away from there, MovePositions waits for its end.
func (db *DB) MovePositions(ctx context.Context, tx *sql.Tx, job string, moves []Move) error {
	s := db.server
	limit, err := db.capacityFor(ctx, tx, moves)
	if err != nil {
		return fmt.Errorf("ask for the size of a statement: %w", err)
	}
	var first, later [][]any
	name := s.encodeBytes(job)
	for _, m := range slices.SortedFunc(slices.Values(moves), func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) }) {
		row := []any{name, int64(m.Slot), m.To, m.From}
		if m.From == "" {
			first = append(first, row)
		} else {
			later = append(later, row)
		}
	}
	err = forEachGroup(later, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		text, args := s.updatePositions(group)
		return changeExactly(ctx, s, tx, len(group), text, args)
	})
	if err != nil {
		return fmt.Errorf("update lockkeeper_taken: %w", err)
	}
	err = forEachGroup(first, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		into, args := s.insertPositions(group)
		return changeExactly(ctx, s, tx, len(group), fmt.Sprintf(s.facts().insertNewRows, into, "job, slot"), args)
	})
	return describeFailure("insert into lockkeeper_taken", err)
}

// capacityFor returns the limits of the statements for some moves. It asks the database only if they are many, as on a cluster.
func (db *DB) capacityFor(ctx context.Context, q Queryer, moves []Move) (capacity, error) {
	if len(moves) <= maxListed {
		return capacity{maxListed * moveWidth, maxStatementBytes}, nil
	}
	return db.server.readPositionCapacity(ctx, q)
}
