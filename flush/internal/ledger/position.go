package ledger

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A position is a growing timestamp that the worker writes to Redis and commits with its rows. If Redis later has an
// older position than the database, Redis has lost writes. Beside its time, a position has the epoch, which is the number
// of the worker's term, and the beginning of the server's replication ID, which is called its stream.
//
// The job's control hash in Redis has the position of its own server. On a cluster, each primary also has an anchor: a
// hash in one of its slots, with that primary's position. The control hash records which position each anchor must have.

var positionScript = loadScript("position")

// positionKey returns the hash that has the position for a slot. An anchor's name ends like that of a canary key, so that
// the same ACL rule covers both.
func (l *Ledger) positionKey(slot int) string {
	if slot == source.OwnSlot {
		return l.keys.Control
	}
	return l.redis.KeyInSlot(uint16(slot), "anchor:lk-witness")
}

// Position returns the position of the server that has the control hash.
func (c Control) Position() flushstate.Position {
	return flushstate.ParsePosition(c.fields[fieldPosition])
}

// Anchors returns the position that each anchor must have, by its slot.
func (c Control) Anchors() map[int]flushstate.Position {
	anchors := make(map[int]flushstate.Position)
	for field, text := range c.fields {
		if slot, isAnchor := strings.CutPrefix(field, fieldAnchor); isAnchor {
			anchors[parseCount(slot)] = flushstate.ParsePosition(text)
		}
	}
	return anchors
}

func anchorFields(anchors map[int]flushstate.Position) (fieldsAndValues []string) {
	for _, slot := range slices.Sorted(maps.Keys(anchors)) {
		text := ""
		if anchors[slot] != (flushstate.Position{}) {
			text = anchors[slot].String()
		}
		fieldsAndValues = append(fieldsAndValues, fieldAnchor+strconv.Itoa(slot), text)
	}
	return fieldsAndValues
}

// RecordAnchors sets some of Anchors. The zero position removes one.
func (l *Ledger) RecordAnchors(ctx context.Context, anchors map[int]flushstate.Position) error {
	if len(anchors) == 0 {
		return nil
	}
	return l.setControl(ctx, anchorFields(anchors)...)
}

// ReadAnchor returns the position that an anchor has.
func (l *Ledger) ReadAnchor(ctx context.Context, slot int) (flushstate.Position, error) {
	values, err := l.getFields(ctx, l.positionKey(slot), fieldPosition)
	if err != nil {
		return flushstate.Position{}, err
	}
	return flushstate.ParsePosition(script.Texts(values)[0]), nil
}

// ReadServer returns what the server of a slot says about its past. c is a recent state of the control hash.
func (l *Ledger) ReadServer(ctx context.Context, c Control, slot int) (flushstate.Server, error) {
	info, err := l.redis.ReadInfo(ctx, l.positionKey(slot), flushstate.ServerSections...)
	return flushstate.ParseServer(info, c.now), err
}

// ReadEmptyStart returns what the server of a slot says about its past, and whether it has started without any data. On a
// cluster, no other primary may have loaded data at about that time or later, because it could have old entries again.
func (l *Ledger) ReadEmptyStart(ctx context.Context, c Control, slot int) (s flushstate.Server, isEmptyStart bool, err error) {
	const sameIncident = 10 * time.Minute
	s, err = l.ReadServer(ctx, c, slot)
	if err != nil || !s.HasLoadedNothing {
		return s, false, err
	}
	if isRemote, err := l.redis.HasRemoteKeys(ctx); !isRemote {
		return s, err == nil, err
	}
	slots := SpreadSlots(0, firstCanaries)
	for _, group := range l.groupByPrimary(ctx, slots) {
		other, err := l.ReadServer(ctx, c, int(slots[group[0]]))
		mayHaveOldData := !other.HasLoadedNothing && other.MayHaveRestartedSince(s.StartedBy-sameIncident.Microseconds())
		if err != nil || mayHaveOldData {
			return s, false, err
		}
	}
	return s, true, nil
}

// ErrBehind means that a server lacks the position that it should have.
var ErrBehind = errors.New("flush: Redis lacks its last position")

// An Advance asks for the next position of a server.
type Advance struct {
	Slot     int
	Epoch    int64
	Expected flushstate.Position
	After    int64 // the new position is later than this time
	IsForced bool  // the position moves although the server lacks the expected one

	// Stream is the replication ID that the server must have, or "" for any. A server with another one keeps its position,
	// and only returns its ID.
	Stream string

	Anchors map[int]flushstate.Position // to record in the same step; only for source.OwnSlot
}

// AdvancePosition returns the position that the server has afterwards, and for source.OwnSlot the control hash.
func (l *Ledger) AdvancePosition(ctx context.Context, a Advance) (flushstate.Position, Control, error) {
	required := a.Expected
	if a.IsForced {
		required = flushstate.Position{} // no position is behind this one
	}
	// The script gets the position that the server must have, the new epoch, and a time that the new position must exceed.
	var args []string
	for _, n := range []int64{required.Epoch, required.At, a.Epoch, max(a.After, a.Expected.At)} {
		args = append(args, strconv.FormatInt(n, 10))
	}
	args = append(args, a.Stream)
	// It returns the stream, the time of the server, and the fields of the hash.
	v, err := l.redis.EvalList(ctx, positionScript, 3, []string{l.positionKey(a.Slot)}, append(args, anchorFields(a.Anchors)...)...)
	if err != nil {
		return a.Expected, Control{}, err
	}
	c := l.rememberControl(parseControl(v[1], v[2]))
	found := c.Position()
	if found.IsBehind(a.Expected) {
		return a.Expected, c, ErrBehind
	}
	stream, _ := v[0].(string)
	found.Stream = stream[:min(len(stream), flushstate.StreamLength)]
	return a.Expected.Then(found), c, nil
}

// AcceptedAt returns when an operator has last accepted that Redis lacks writes, in microseconds, or 0.
func (c Control) AcceptedAt() int64 {
	return max(c.Generation(), script.Number(c.fields[fieldAcceptedAt]))
}

// acceptPositions accepts that Redis lacks any position up to now. It also covers the position that began a halt, because
// the clock may have gone back since.
func (c Control) acceptPositions() {
	c.fields[fieldAcceptedAt] = strconv.FormatInt(max(c.now, c.AcceptedAt()+1, c.halt().Lacks+1), 10)
}
