package dialect

import (
	"context"
	"math"
	"strconv"
)

func (postgres) readPositionCapacity(context.Context, Queryer) (capacity, error) {
	return capacity{arguments: math.MaxInt, bytes: maxArrayBytes}, nil
}

// updatePositions passes the positions as jsonb objects, whose keys the server binary-searches. A join with arrays
// would be quadratic until the table has statistics.
func (postgres) updatePositions(moves [][]any) (text string, args []any) {
	text = `UPDATE lockkeeper_taken SET position = ?::jsonb ->> slot::text
WHERE job = ? AND slot = ANY ((SELECT ?::integer[])::integer[]) AND position = ?::jsonb ->> slot::text`

	newPositions := positionsBySlot(moves, moveTo)
	job := moves[0][moveJob]
	slots := "{" + slotList(moves) + "}"
	oldPositions := positionsBySlot(moves, moveFrom)
	return text, []any{newPositions, job, slots, oldPositions}
}

// insertPositions returns an INSERT from INTO onward, which adds a row for the slot of each move.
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
