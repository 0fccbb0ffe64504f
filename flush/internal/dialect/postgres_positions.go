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
	return text, []any{positionsBySlot(moves, moveTo), moves[0][moveJob], "{" + slotList(moves) + "}", positionsBySlot(moves, moveFrom)}
}

func (postgres) insertPositions(moves [][]any) (text string, args []any) {
	text = "INTO lockkeeper_taken (job, slot, position) SELECT ?::bytea, key::integer, value FROM json_each_text(?::json)"
	return text, []any{moves[0][moveJob], positionsBySlot(moves, moveTo)}
}

// positionsBySlot returns a JSON object that maps each slot to a position. field is moveFrom or moveTo.
func positionsBySlot(moves [][]any, field int) string {
	var b []byte
	for _, m := range moves {
		b = strconv.AppendInt(append(b, `,"`...), m[moveSlot].(int64), 10)
		b = appendQuoted(append(b, `":`...), m[field].(string))
	}
	return "{" + string(b[1:]) + "}" // b starts with a comma
}
