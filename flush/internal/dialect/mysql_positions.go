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

// updatePositions returns an UPDATE of several checkpoints. For slots 3 and 8, it picks each row's position with
// ELT(INTERVAL(slot,3,8), ?, ?). INTERVAL finds the slot's index, using a binary search if the slots are literals.
//
// The moves must belong to one job and be sorted by slot. The expression appears twice: with the new positions in SET,
// and with the expected ones in WHERE.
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
