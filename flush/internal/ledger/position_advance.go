package ledger

import (
	"context"
	"errors"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Moving a server's position forward (see position.go) would erase the evidence of a rollback. The same script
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
	positionStream = iota // the server's full replication ID
	positionTime          // the server's clock
	positionFields        // the control hash or the anchor, after the update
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
	c := parseControl(reply[positionTime], reply[positionFields])
	l.rememberControl(c)
	found := c.Position()
	if found.IsBehind(a.Expected) {
		return a.Expected, c, ErrBehind
	}

	// Redis stores only Epoch and At. Stream comes from the reply, and RedisPosition.Then fills in the rest.
	replicationID, _ := reply[positionStream].(string)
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
