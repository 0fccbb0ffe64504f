package worker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// handleFailure handles a transaction error that the rows or their table may have caused. The database doesn't say
// which row it rejected, so handleFailure finds that row by bisection. A schema error pauses the mapping instead.
func (s *Session) handleFailure(ctx context.Context, b *pendingBatch, changes []batch.Change, txErr error) error {
	class := s.classifyError(ctx, changes, txErr)
	if class == dialect.BadReference {
		remaining, found, err := s.handleMissingParents(ctx, b, changes, txErr)
		if err != nil {
			return err
		}
		if found {
			return s.writeChanges(ctx, b, remaining)
		}
	}
	switch class {
	case dialect.BadRow, dialect.BadReference, dialect.Unclear:
		if len(changes) == 1 {
			return s.handleRejectedChange(ctx, b, &changes[0], class, txErr)
		}
		return s.writeHalves(ctx, b, changes)
	case dialect.BadSchema:
		failure := s.sink.AsTableError(txErr)
		if failure == nil {
			return txErr
		}
		s.broken[failure.Table] = true
		if err := s.pauser.pauseMapping(ctx, failure.Table, failure.Err.Error(), resumeAutomatically); err != nil {
			return err
		}
		return s.writeChanges(ctx, b, changes) // this time, the paused mapping's rows are set aside
	default:
		return txErr
	}
}

// classifyError classifies a transaction error. A value that is invalid for its column makes it BadRow, whatever its code.
func (s *Session) classifyError(ctx context.Context, changes []batch.Change, txErr error) dialect.Class {
	class := s.sink.Class(txErr)
	if class != dialect.BadSchema && class != dialect.Unclear {
		return class
	}
	failure := s.sink.AsTableError(txErr)
	if failure == nil || s.sink.SQL == nil {
		return class
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	if s.sink.SQL.HasBadValue(ctx, changes, failure.Table) {
		return dialect.BadRow
	}
	return class
}

// handleRejectedChange handles a row that the database rejected in a transaction of its own.
func (s *Session) handleRejectedChange(ctx context.Context, b *pendingBatch, change *batch.Change, class dialect.Class, txErr error) error {
	if !change.IsForTable() {
		return txErr // the row was only being parked or dropped, so its table can't have rejected it
	}
	if class == dialect.Unclear {
		// The error doesn't show whether the row is at fault, so see whether a transaction succeeds without it.
		const noPosition = ""
		if empty := s.runTransaction(ctx, nil, sink.Limits{}, noPosition); empty.err != nil {
			return txErr // the database rejects even an empty transaction
		}
	}
	if s.tryWaitForDependency(change, class, txErr) {
		return s.writeLater(ctx, b, change)
	}
	rejected := s.explainRejection(ctx, change, class, txErr)
	needsTx, err := s.parkOrRetry(ctx, b, change, rejected)
	if err != nil {
		return err
	}
	if !needsTx {
		return nil
	}
	return s.writeChanges(ctx, b, []batch.Change{*change})
}

// A rejection says why the database rejected a row.
type rejection struct {
	class  dialect.Class
	code   string
	column string // "" if unknown
	reason string
}

// parkingFor returns the record that parks a rejected row. It suggests no_row: drop where that would apply.
func (r rejection) parkingFor(change *batch.Change) batch.Parking {
	reason := r.reason
	lacksParent := r.class == dialect.BadReference && !change.IsDelete
	couldEnableDrops := change.Route.InsertsRows() && !change.Route.DropsMissingParents
	if lacksParent && couldEnableDrops {
		reason += "; if the row that it refers to is gone for good, set no_row: drop"
	}
	p := change.Parking(&rows.BadValue{Column: r.column, Reason: "the database refuses it: " + reason})
	p.Code = r.code
	return p
}

// parkOrRetry parks a rejected row, or defers it if it has attempts left. needsTx is true for a consumed entry, which
// the caller must pass to another transaction to store it in lockkeeper_parked.
func (s *Session) parkOrRetry(ctx context.Context, b *pendingBatch, change *batch.Change, rejected rejection) (needsTx bool, err error) {
	p := rejected.parkingFor(change)
	// An invalid value stays invalid, but a missing parent row may arrive, and an unclear error may be temporary.
	maySucceedLater := rejected.class != dialect.BadRow
	if change.IsConsumed() {
		change.Taken.Cause = &p.Cause
		if maySucceedLater {
			retry.AllowWhileParked(change)
		}
		return true, nil
	}
	if maySucceedLater {
		hasAttemptsLeft := s.waiting.NoteRejected(change, time.Now())
		if hasAttemptsLeft {
			b.DeferChange(change)
			return false, nil
		}
	}
	b.Parks = append(b.Parks, p)
	return false, s.pauser.applyParkLimit(ctx, &p)
}

// explainRejection describes a rejection, and identifies the offending column if it can.
func (s *Session) explainRejection(ctx context.Context, change *batch.Change, class dialect.Class, txErr error) rejection {
	rejected := rejection{class: class, code: s.sink.Code(txErr), reason: s.errorText(txErr)}
	if class != dialect.BadRow || s.sink.SQL == nil {
		return rejected
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	bad := s.sink.SQL.FindBadValue(ctx, change, txErr)
	if bad == nil {
		return rejected
	}
	rejected.column = bad.Column
	if rejected.code == "" { // the error didn't come from the database, so its text adds nothing
		rejected.reason = bad.Reason
	} else {
		rejected.reason = fmt.Sprintf("%s (%s)", bad.Reason, rejected.reason)
	}
	return rejected
}

// maxReasonBytes limits the stored text of a database error, which may quote an entire value.
const maxReasonBytes = 500

// errorText returns the text of the database's own error.
func (s *Session) errorText(err error) string {
	if failure := s.sink.AsTableError(err); failure != nil {
		err = failure.Err
	}
	text := err.Error()
	if len(text) > maxReasonBytes {
		text = strings.ToValidUTF8(text[:maxReasonBytes], "") + "..."
	}
	return text
}
