package dialect

import (
	"context"
)

// readPositionCapacity returns the size limits for the statements that write checkpoints to lockkeeper_taken.
func (mysql) readPositionCapacity(ctx context.Context, q Queryer) (capacity, error) {
	var session mysqlSession
	err := query(ctx, q, scanInto(&session.maxPacket), "SELECT @@max_allowed_packet LIMIT 1")
	return session.capacity(), err
}

// updatePositions returns a compare-and-set of several checkpoints, which must belong to one job and be sorted by slot:
//
//	UPDATE lockkeeper_taken SET position = ELT(INTERVAL(slot,3,8), <new for 3>, <new for 8>)
//	WHERE job = ? AND slot IN (3,8) AND position = ELT(INTERVAL(slot,3,8), <old for 3>, <old for 8>)
//
// INTERVAL returns 1 for slot 3 and 2 for slot 8, and ELT picks that argument. The slots are literals so that INTERVAL
// uses a binary search.
func (mysql) updatePositions(moves [][]any) (text string, args []any) {
	slots := slotList(moves)
	bySlot := "ELT(INTERVAL(slot," + slots + "), " + repeated("?", len(moves)) + ")"
	text = "UPDATE lockkeeper_taken SET position = " + bySlot +
		" WHERE job = ? AND slot IN (" + slots + ") AND position = " + bySlot

	args = make([]any, 0, 2*len(moves)+1)
	for _, m := range moves {
		args = append(args, m[moveTo])
	}
	args = append(args, moves[0][moveJob])
	for _, m := range moves {
		args = append(args, m[moveFrom])
	}
	return text, args
}
