package ledger

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// After a batch is committed, the worker acknowledges it in Redis: it stores digests, removes marks and
// advances cursors.

const (
	argsPerAck  = 3    // script arguments per mark or cursor
	maxAckMarks = 1000 // marks or cursors per request
	maxAckArgs  = maxAckMarks * argsPerAck
)

var (
	moveScript    = loadScript("put_marks_aside")
	ackScript     = loadScript("ack")
	advanceScript = loadScript("advance")
)

// An Ack holds the updates to make in Redis for a committed batch. Marks that changed after they were read
// are kept.
type Ack struct {
	Digests map[string][]Digest // by mapping name, for the keys whose marks are removed
	Moved   map[string][]Mark   // the marks to move, by destination wait set
	Commit  int64               // the number of the committed transaction, or 0 if it is unknown

	// WaitingSince optionally gives a waiting key's mark a later time, in microseconds. All of the key's
	// changes before that time have been flushed.
	WaitingSince map[string]int64

	// readAt is when the marks were read, in microseconds by the Redis clock. A mark that has changed since gets
	// this time, which moves it behind older marks, so that a busy key can't starve the others.
	readAt int64

	markArgs   []string // the arguments for ack.lua, which addMark collects
	cursorArgs []string // the arguments for advance.lua, which MoveCursor collects
}

// NewAck returns an empty acknowledgment for the marks of a page.
func NewAck(p *Page) Ack {
	return Ack{
		readAt:   p.Control.now,
		markArgs: make([]string, 0, argsPerAck*len(p.Marks)),
	}
}

// NewParkingAck returns an empty acknowledgment for changes to parked entries, which have no marks.
func NewParkingAck(c Control) Ack { return Ack{readAt: c.now} }

// RemoveMark removes a mark and unparks its key.
func (a *Ack) RemoveMark(m Mark) { a.addMark(m.Key, m.Version, noCause) }

// UnparkEntry unparks an entry, or the whole key if entry is "".
func (a *Ack) UnparkEntry(key, entry string) {
	a.addMark(ParkedName(key, entry), noVersion, noCause)
}

// Park removes a mark and parks its key. If the cause names an entry, Park parks only that entry and leaves
// the key's mark in place.
func (a *Ack) Park(m Mark, cause Cause) {
	// Parking a key again overwrites its record in the dead-letter queue. If that record is for a delete that was
	// never written, the new one must also say "delete", or a retry would treat the key as merely updated.
	if m.HasParkedDelete {
		cause.Version = strings.TrimRight(m.Version, opDelete+opUpdate) + opDelete // "17U" becomes "17D"
	}

	version := noVersion
	if cause.isWholeKey() {
		version = m.Version
	}
	a.addMark(ParkedName(m.Key, cause.Entry), version, encodeRecord(cause))
}

// Special arguments of addMark.
const (
	noVersion = "" // matches a name that has no mark, such as that of a single entry
	noCause   = "" // unparks the key or entry
)

// addMark adds one instruction for ack.lua: if the mark of the named key or entry still has this version,
// remove the mark, and park the key or entry with this cause.
func (a *Ack) addMark(name, version, cause string) {
	a.markArgs = append(a.markArgs, name, version, cause)
}

// MoveCursor records the last committed entry of a stream, provided that the cursor is still at from. If to
// is "", it deletes the cursor.
func (a *Ack) MoveCursor(stream, from, to string) {
	a.cursorArgs = append(a.cursorArgs, stream, from, to)
}

// AckCounts are the outcome of an Ack.
type AckCounts struct {
	Parked  int
	Changed int // marks that stay, because their keys have changed again
}

// Acknowledge applies an Ack and stops at the first error. Digests go first, because an unmarked key must
// have a correct digest. Cursors go last, because a failure there only causes entries to be written again.
// Even after an error, the counts cover the marks that were processed.
func (l *Ledger) Acknowledge(ctx context.Context, epoch int64, ack *Ack) (AckCounts, error) {
	for _, mappingName := range l.mappingNames {
		if err := l.RecordWritten(ctx, epoch, mappingName, ack.Digests[mappingName]); err != nil {
			return AckCounts{}, err
		}
	}
	if err := l.moveMarks(ctx, epoch, ack); err != nil {
		return AckCounts{}, err
	}
	counts, err := l.removeMarks(ctx, epoch, ack)
	if err != nil {
		return counts, err
	}
	return counts, l.advanceCursors(ctx, epoch, ack)
}

// moveMarks moves the marks in ack.Moved from the dirty set to their wait sets.
func (l *Ledger) moveMarks(ctx context.Context, epoch int64, ack *Ack) error {
	commonArgs := []string{strconv.FormatInt(epoch, 10)}
	for _, set := range l.waitSets {
		var args []string
		for _, mark := range ack.Moved[set] {
			waitingSince := strconv.FormatInt(ack.WaitingSince[mark.Key], 10)
			args = append(args, mark.Key, mark.Version, waitingSince)
		}

		keys := []string{l.keys.Epoch, l.keys.Dirty, l.keys.Versions, set}
		if _, err := l.evalInChunks(ctx, moveScript, keys, commonArgs, args, maxAckArgs); err != nil {
			return err
		}
	}
	return nil
}

// The layout of the reply of ack.lua.
const (
	_ = iota // the number of acknowledged marks
	ackParked
	ackChanged
	ackReplyLength
)

// removeMarks applies the RemoveMark, UnparkEntry and Park calls that ack has collected.
func (l *Ledger) removeMarks(ctx context.Context, epoch int64, ack *Ack) (AckCounts, error) {
	keys := []string{l.keys.Epoch, l.keys.Dirty, l.keys.Versions, l.keys.Parked, l.keys.Control}
	keys = append(keys, l.waitSets...)
	commonArgs := []string{
		strconv.FormatInt(epoch, 10),
		strconv.FormatInt(ack.readAt, 10),
		strconv.FormatInt(ack.Commit, 10),
	}

	var counts AckCounts
	for chunk := range slices.Chunk(ack.markArgs, maxAckArgs) {
		reply, err := l.evalChunk(ctx, ackScript, keys, commonArgs, chunk)
		if err != nil {
			return counts, err
		}
		values, _ := reply.([]any)
		if len(values) != ackReplyLength {
			return counts, source.UnexpectedReply(reply)
		}
		counts.Parked += parseCount(values[ackParked])
		counts.Changed += parseCount(values[ackChanged])
	}
	return counts, nil
}

// advanceCursors applies the MoveCursor calls that ack has collected.
func (l *Ledger) advanceCursors(ctx context.Context, epoch int64, ack *Ack) error {
	keys := []string{l.keys.Epoch, l.keys.Cursors, l.keys.Control}
	commonArgs := []string{strconv.FormatInt(epoch, 10), strconv.FormatInt(ack.Commit, 10)}
	_, err := l.evalInChunks(ctx, advanceScript, keys, commonArgs, ack.cursorArgs, maxAckArgs)
	return err
}

var epochScript = loadScript("epoch")

// InstallEpoch makes epoch the only one that may acknowledge batches, and returns 0. If Redis already has an
// equal or later epoch, it returns that instead.
func (l *Ledger) InstallEpoch(ctx context.Context, epoch int64) (conflictingEpoch int64, err error) {
	reply, err := l.redis.Eval(ctx, epochScript, []string{l.keys.Epoch}, strconv.FormatInt(epoch, 10))
	if err != nil {
		return 0, err
	}

	// The script replies with the integer 1 on success, and otherwise with the stored value as a string.
	const installed int64 = 1
	if reply == installed {
		return 0, nil
	}
	text, _ := reply.(string)
	if current := script.Number(text); current > 0 {
		return current, nil
	}
	return 0, fmt.Errorf("flush: Redis key %s contains %q, which is not a valid epoch", l.keys.Epoch, text)
}

// An EpochError means that Redis rejected an acknowledgment because it has a different epoch.
type EpochError struct{ current, ours string }

func (e *EpochError) Error() string { return "Redis has epoch " + e.current + ", ours is " + e.ours }
