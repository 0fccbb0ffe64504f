package ledger

import (
	"context"
	"errors"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

var positionScript = loadScript("position")

// ErrBehind means that a Redis server has an older position than expected, so it may have lost writes.
var ErrBehind = errors.New("flush: Redis lacks its last position")

// An Advance is a request to move a Redis server's position forward.
type Advance struct {
	Slot     int // the slot of an anchor, or source.OwnSlot
	Epoch    int64
	Expected flushstate.RedisPosition // the position that the server should have reached
	After    int64                    // the new position is later than this time
	IsForced bool                     // the position moves although the server lacks the expected one

	// Stream is the replication ID that the server must have, or "" for any. A server with another one keeps its position,
	// and only returns its ID.
	Stream string

	Anchors map[int]flushstate.RedisPosition // to record in the same step; only for source.OwnSlot
}

// scriptArgs returns the arguments for position.lua.
func (a *Advance) scriptArgs() []string {
	required := a.Expected
	if a.IsForced {
		required = flushstate.RedisPosition{} // no position is behind this one
	}
	args := []string{
		strconv.FormatInt(required.Epoch, 10),
		strconv.FormatInt(required.At, 10),
		strconv.FormatInt(a.Epoch, 10),
		strconv.FormatInt(max(a.After, a.Expected.At), 10), // the new position must be later than this
		a.Stream,
	}
	return append(args, anchorFields(a.Anchors)...)
}

// The layout of the reply of position.lua.
const (
	positionStream = iota // the server's full replication ID
	positionTime          // the server's clock
	positionFields        // the control hash or the anchor, after the update
	positionReplyLength
)

// AdvancePosition moves a server's position forward. It returns the resulting position and, for source.OwnSlot, the
// control hash. It fails with ErrBehind if the server is behind a.Expected, unless the advance is forced.
func (l *Ledger) AdvancePosition(ctx context.Context, a Advance) (flushstate.RedisPosition, Control, error) {
	reply, err := l.redis.EvalList(ctx, positionScript, positionReplyLength, []string{l.positionKey(a.Slot)}, a.scriptArgs()...)
	if err != nil {
		return a.Expected, Control{}, err
	}
	c := l.rememberControl(parseControl(reply[positionTime], reply[positionFields]))
	found := c.Position()
	if found.IsBehind(a.Expected) {
		return a.Expected, c, ErrBehind
	}
	stream, _ := reply[positionStream].(string)
	found.Stream = stream[:min(len(stream), flushstate.StreamLength)]
	// Then returns found, plus the times of earlier positions (Floor and NextFloor) that it derives from a.Expected.
	return a.Expected.Then(found), c, nil
}
