package ledger

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Positions reveal that Redis has lost writes. A position is the worker's epoch and an increasing timestamp. The
// worker writes it to Redis, and then commits it with its rows. If the database has epoch 7 at 12:05 while Redis has
// epoch 7 at 12:00, Redis was rolled back.
//
// Each primary of a cluster can be rolled back separately, so it keeps its own position in a hash called its anchor:
//
//	Server                         Its position is in  Compared with the copy in
//	the one with the control hash  the control hash    the database
//	each primary of a cluster      its anchor          the control hash

// positionKey returns the hash that has the position for a slot. An anchor's name ends like that of a canary
// key, so that the same ACL rule covers both.
func (l *Ledger) positionKey(slot int) string {
	if slot == source.OwnSlot {
		return l.keys.Control
	}
	return l.redis.KeyInSlot(uint16(slot), "anchor:lk-witness")
}

// Position returns the position of the server that has the control hash.
func (c Control) Position() flushstate.RedisPosition {
	return flushstate.ParsePosition(c.fields[fieldPosition])
}

// Anchors returns the control hash's copy of each anchor's position, by hash slot.
func (c Control) Anchors() map[int]flushstate.RedisPosition {
	anchors := make(map[int]flushstate.RedisPosition)
	for field, text := range c.fields {
		if slot, isAnchor := strings.CutPrefix(field, fieldAnchor); isAnchor {
			anchors[parseCount(slot)] = flushstate.ParsePosition(text)
		}
	}
	return anchors
}

// anchorFields encodes the anchors' positions as control hash fields. A zero position becomes "", which
// removes its field.
func anchorFields(anchors map[int]flushstate.RedisPosition) (fieldsAndValues []string) {
	slots := slices.Sorted(maps.Keys(anchors))
	for _, slot := range slots {
		text := ""
		if position := anchors[slot]; position != (flushstate.RedisPosition{}) {
			text = position.String()
		}
		fieldsAndValues = append(fieldsAndValues, fieldAnchor+strconv.Itoa(slot), text)
	}
	return fieldsAndValues
}

// RecordAnchors copies the anchors' positions to the control hash. A zero position removes the copy.
func (l *Ledger) RecordAnchors(ctx context.Context, anchors map[int]flushstate.RedisPosition) error {
	if len(anchors) == 0 {
		return nil
	}
	return l.setControl(ctx, anchorFields(anchors)...)
}

// ReadAnchor reads the position from the anchor itself.
func (l *Ledger) ReadAnchor(ctx context.Context, slot int) (flushstate.RedisPosition, error) {
	text, err := l.getText(ctx, l.positionKey(slot), fieldPosition)
	if err != nil {
		return flushstate.RedisPosition{}, err
	}
	return flushstate.ParsePosition(text), nil
}

// AcceptedAt returns when an operator has last accepted that Redis lacks writes, in microseconds, or 0.
func (c Control) AcceptedAt() int64 {
	// A generation is numbered by the time at which its loss was accepted.
	return max(c.Generation(), script.Number(c.fields[fieldAcceptedAt]))
}

// acceptPositions records that the loss of any write made up to now is accepted.
func (c Control) acceptPositions() {
	// The Redis clock may have gone back, so the current time alone may be too early.
	afterLastAcceptance := c.AcceptedAt() + 1
	afterMissingWrite := c.halt().MissingWriteAt + 1
	acceptedAt := max(c.now, afterLastAcceptance, afterMissingWrite)
	c.fields[fieldAcceptedAt] = strconv.FormatInt(acceptedAt, 10)
}

// Moving a server's position forward would erase the evidence of a rollback. The same script
// therefore first checks that the server still has the position that the worker expects.

var positionScript = loadScript("position")

// ErrBehind means that a Redis server has an older position than expected, so it may have lost writes.
var ErrBehind = errors.New("flush: Redis lacks its last position")

// An Advance is a request to move a Redis server's position forward.
type Advance struct {
	Slot     int // the slot of an anchor, or source.OwnSlot
	Epoch    int64
	Expected flushstate.RedisPosition // the position that the server should have reached
	After    int64                    // a time that the new position must exceed
	IsForced bool                     // advance even if the server is behind Expected

	// Stream is a prefix of the expected replication ID, or "" for any. A server with another ID reports that ID,
	// and doesn't advance.
	Stream string

	Anchors map[int]flushstate.RedisPosition // to record in the same step; only for source.OwnSlot
}

// The layout of the reply of position.lua.
const (
	positionReplicationID = iota // the server's full replication ID
	positionTime                 // the server's clock
	positionFields               // the control hash or the anchor, after the update
	positionReplyLength
)

// AdvancePosition moves a server's position forward. It returns the resulting position and, for
// source.OwnSlot, the control hash. It fails with ErrBehind if the server is behind a.Expected, unless the
// advance is forced.
func (l *Ledger) AdvancePosition(ctx context.Context, a Advance) (flushstate.RedisPosition, Control, error) {
	keys := []string{l.positionKey(a.Slot)}
	reply, err := l.redis.EvalList(ctx, positionScript, positionReplyLength, keys, a.scriptArgs()...)
	if err != nil {
		return a.Expected, Control{}, err
	}

	// An anchor stores its position in the same field as the control hash, so both are parsed alike.
	c := l.observeControl(reply[positionTime], reply[positionFields])
	found := c.Position()
	if found.IsBehind(a.Expected) {
		return a.Expected, c, ErrBehind
	}

	// Redis stores only Epoch and At. Stream comes from the reply, and RedisPosition.Then fills in the rest.
	replicationID, _ := reply[positionReplicationID].(string)
	prefixLength := min(len(replicationID), flushstate.StreamLength)
	found.Stream = replicationID[:prefixLength]
	return a.Expected.Then(found), c, nil
}

// scriptArgs returns the arguments for position.lua.
func (a *Advance) scriptArgs() []string {
	required := a.Expected
	if a.IsForced {
		// Every server has reached the zero position, so the check always passes.
		required = flushstate.RedisPosition{}
	}
	timeToExceed := max(a.After, a.Expected.At)

	args := []string{
		strconv.FormatInt(required.Epoch, 10),
		strconv.FormatInt(required.At, 10),
		strconv.FormatInt(a.Epoch, 10),
		strconv.FormatInt(timeToExceed, 10),
		a.Stream,
	}
	return append(args, anchorFields(a.Anchors)...)
}
