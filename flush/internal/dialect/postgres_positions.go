package dialect

import (
	"context"
	"math"
	"strconv"
)

func (postgres) readPositionCapacity(context.Context, Queryer) (capacity, error) {
	return capacity{arguments: math.MaxInt, bytes: maxArrayBytes}, nil
}

// updatePositions returns a compare-and-set UPDATE of one job's checkpoints. To move slot 3 from "a" to "b" and slot 9
// from "x" to "y", the arguments are:
//
//	{"3":"b","9":"y"}, job, {3,9}, {"3":"a","9":"x"}
//
// The server binary-searches the keys of a jsonb. A join with arrays would be quadratic until the table has statistics.
func (postgres) updatePositions(moves [][]any) (text string, args []any) {
	text = `UPDATE lockkeeper_taken SET position = ?::jsonb ->> slot::text
WHERE job = ? AND slot = ANY ((SELECT ?::integer[])::integer[]) AND position = ?::jsonb ->> slot::text`

	newPositions := positionsBySlot(moves, moveTo)
	job := moves[0][moveJob]
	slots := "{" + slotList(moves) + "}"
	oldPositions := positionsBySlot(moves, moveFrom)
	return text, []any{newPositions, job, slots, oldPositions}
}

// insertPositions returns a statement that inserts a row for each slot. The caller adds the INSERT keyword.
func (postgres) insertPositions(moves [][]any) (text string, args []any) {
	text = "INTO lockkeeper_taken (job, slot, position) " +
		"SELECT ?::bytea, key::integer, value FROM json_each_text(?::json)"
	return text, []any{moves[0][moveJob], positionsBySlot(moves, moveTo)}
}

// positionsBySlot returns a JSON object that maps each slot to a position. field is moveFrom or moveTo.
func positionsBySlot(moves [][]any, field int) string {
	object := []byte{'{'}
	for n, move := range moves {
		if n > 0 {
			object = append(object, ',')
		}
		object = append(object, '"')
		object = strconv.AppendInt(object, move[moveSlot].(int64), 10)
		object = append(object, `":`...)
		object = appendQuoted(object, move[field].(string))
	}
	return string(object) + "}"
}
