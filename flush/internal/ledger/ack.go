package ledger

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// After a batch is committed, the worker acknowledges it in Redis: it stores digests, removes marks and advances cursors.

const (
	argsPerAck  = 3    // script arguments per mark or cursor
	maxAckMarks = 1000 // marks or cursors per request
	maxAckArgs  = maxAckMarks * argsPerAck
)

// The layout of the reply of ack.lua.
const (
	_ = iota // the number of acknowledged marks
	ackParked
	ackChanged
	ackReplyLength
)

var (
	deferScript   = loadScript("put_marks_aside")
	ackScript     = loadScript("ack")
	advanceScript = loadScript("advance")
)

// An Ack holds the updates to make in Redis for a committed batch. Marks that changed after they were read are kept.
type Ack struct {
	Digests  map[string][]Digest // by mapping name, for the keys whose marks are removed
	Deferred map[string][]Mark   // the marks to defer, by destination sorted set
	Commit   int64               // see Control.LastCommit; 0 if it is unknown

	// WaitingSince optionally gives a deferred key's mark a later time, in microseconds. All of the key's changes before
	// that time have been flushed.
	WaitingSince map[string]int64

	readAt  int64    // when the marks were read, in microseconds by the Redis clock
	marks   []string // arguments of ack.lua, three for each mark: the key, its version, and why it is parked or ""
	cursors []string // arguments of advance.lua, three for each stream, see MoveCursor
}

// NewAck returns an empty acknowledgment for the marks of a page.
func NewAck(p *Page) Ack {
	return Ack{readAt: p.Control.now, marks: make([]string, 0, argsPerAck*len(p.Marks))}
}

// NewParkingAck returns an empty acknowledgment for changes to parked entries, which have no marks.
func NewParkingAck(c Control) Ack { return Ack{readAt: c.now} }

// Special values of the arguments of ack.lua.
const (
	noVersion = "" // removes no mark; used for an entry, such as a hash field, since only whole keys have marks
	noCause   = "" // unparks the key or entry
)

// RemoveMark removes a mark and unparks its key.
func (a *Ack) RemoveMark(m Mark) { a.marks = append(a.marks, m.Key, m.Version, noCause) }

// UnparkEntry unparks an entry, or the whole key if entry is "".
func (a *Ack) UnparkEntry(key, entry string) {
	a.marks = append(a.marks, ParkedName(key, entry), noVersion, noCause)
}

// Park removes a mark and parks its key. If the cause names an entry, Park parks only that entry and leaves the key's
// mark in place.
func (a *Ack) Park(m Mark, cause Cause) {
	if m.HasParkedDelete {
		// A version ends in letters that name its operation. This record replaces that of a parked delete, so its
		// version must end in opDelete, or the delete would be forgotten.
		cause.Version = strings.TrimRight(m.Version, opDelete+opUpdate) + opDelete
	}
	if !cause.isWholeKey() {
		m.Version = noVersion
	}
	a.marks = append(a.marks, ParkedName(m.Key, cause.Entry), m.Version, encodeRecord(cause))
}

// MoveCursor records the last committed entry of a stream, provided that the cursor is still at from. If to is "", it
// deletes the cursor.
func (a *Ack) MoveCursor(stream, from, to string) { a.cursors = append(a.cursors, stream, from, to) }

// AckCounts are the outcome of an Ack.
type AckCounts struct {
	Parked  int
	Changed int // marks that stay, because their keys have changed again
}

// Acknowledge applies an Ack and stops at the first error. Digests go first, because an unmarked key must have a correct
// digest. Cursors go last, because a failure there only causes entries to be written again. Even after an error, the
// counts cover the marks that were processed.
func (l *Ledger) Acknowledge(ctx context.Context, epoch int64, a *Ack) (AckCounts, error) {
	for _, mappingName := range l.mappingNames {
		if err := l.RecordWritten(ctx, epoch, mappingName, a.Digests[mappingName]); err != nil {
			return AckCounts{}, err
		}
	}
	epochArg := strconv.FormatInt(epoch, 10)
	commitArg := strconv.FormatInt(a.Commit, 10)
	if err := l.deferMarks(ctx, epochArg, a); err != nil {
		return AckCounts{}, err
	}
	counts, err := l.removeMarks(ctx, epochArg, commitArg, a)
	if err != nil {
		return counts, err
	}
	keys := []string{l.keys.Epoch, l.keys.Cursors, l.keys.Control}
	if _, err := l.evalInChunks(ctx, advanceScript, keys, []string{epochArg, commitArg}, a.cursors, maxAckArgs); err != nil {
		return counts, err
	}
	return counts, nil
}

// deferMarks moves the marks in a.Deferred from the dirty set to their deferred sets.
func (l *Ledger) deferMarks(ctx context.Context, epoch string, a *Ack) error {
	for _, set := range l.deferredSets {
		var args []string
		for _, m := range a.Deferred[set] {
			args = append(args, m.Key, m.Version, strconv.FormatInt(a.WaitingSince[m.Key], 10))
		}
		keys := []string{l.keys.Epoch, l.keys.Dirty, l.keys.Versions, set}
		if _, err := l.evalInChunks(ctx, deferScript, keys, []string{epoch}, args, maxAckArgs); err != nil {
			return err
		}
	}
	return nil
}

// removeMarks applies the RemoveMark, UnparkEntry and Park calls that a has collected.
func (l *Ledger) removeMarks(ctx context.Context, epoch, commit string, a *Ack) (AckCounts, error) {
	k := &l.keys
	keys := append([]string{k.Epoch, k.Dirty, k.Versions, k.Parked, k.Control}, l.deferredSets...)
	commonArgs := []string{epoch, strconv.FormatInt(a.readAt, 10), commit}
	var counts AckCounts
	for chunk := range slices.Chunk(a.marks, maxAckArgs) {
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
