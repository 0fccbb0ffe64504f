package worker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// handleFailure handles an error that the rows or their table may have caused.
func (s *Session) handleFailure(ctx context.Context, b *pendingBatch, rows []batch.Row, err error) error {
	class := s.classifyError(ctx, rows, err)
	if class == dialect.BadReference {
		switch others, hasOrphans, err := s.settleOrphans(ctx, b, rows, err); {
		case err != nil:
			return err
		case hasOrphans:
			return s.writeRows(ctx, b, others)
		}
	}
	switch class {
	case dialect.BadRow, dialect.BadReference, dialect.Unclear:
		if len(rows) == 1 {
			return s.handleRefusal(ctx, b, &rows[0], class, err)
		}
		return s.writeHalves(ctx, b, rows)
	case dialect.BadSchema:
		at := s.sink.AsTableError(err)
		if at == nil {
			return err
		}
		s.broken[at.Table] = true
		if err := s.breaker.pauseMapping(ctx, at.Table, at.Err.Error(), true); err != nil {
			return err
		}
		return s.writeRows(ctx, b, rows)
	}
	return err
}

// classifyError says what an error means for the rows of a batch. If a column's type does not accept a
// value, the row is bad, whatever the code of the error.
func (s *Session) classifyError(ctx context.Context, rows []batch.Row, err error) dialect.Class {
	class := s.sink.Class(err)
	tables := s.sink.SQL
	at := s.sink.AsTableError(err)
	if tables != nil && (class == dialect.BadSchema || class == dialect.Unclear) && at != nil {
		ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		if tables.HasBadValue(ctx, rows, at.Table) {
			return dialect.BadRow
		}
	}
	return class
}

// handleRefusal handles a row that the database has refused.
func (s *Session) handleRefusal(ctx context.Context, b *pendingBatch, row *batch.Row, class dialect.Class, err error) error {
	if !row.IsForTable() || (class == dialect.Unclear && s.runTransaction(ctx, nil, sink.Limits{}, "").err != nil) {
		return err // the database refuses even a transaction without the row
	}
	if s.dependsOnBusyRow(row, class, err) {
		return s.writeLater(ctx, b, row)
	}
	column, why := s.explainRefusal(ctx, row, class, err)
	stays, err := s.refuseRow(ctx, b, row, rowRefusal{class: class, code: s.sink.Code(err), column: column, why: why})
	if err != nil {
		return err
	}
	if !stays {
		return nil
	}
	return s.writeRows(ctx, b, []batch.Row{*row})
}

// A rowRefusal says why the database rejects one row.
type rowRefusal struct {
	class             dialect.Class
	code, column, why string
}

// refuseRow parks a rejected row, or defers it if it has attempts left. It reports whether a transaction has to do that.
func (s *Session) refuseRow(ctx context.Context, b *pendingBatch, row *batch.Row, refused rowRefusal) (stays bool, err error) {
	why := refused.why
	if refused.class == dialect.BadReference && !row.IsDelete && row.Route.InsertsRows() && !row.Route.DropsOrphans {
		why += "; if the row that it refers to is gone for good, set no_row: drop"
	}
	p := row.Parking(&rows.BadValue{Column: refused.column, Reason: "the database refuses it: " + why})
	p.Code = refused.code
	maySucceedLater := refused.class != dialect.BadRow
	if row.Taken != nil {
		row.Taken.Cause = &p.Cause
		row.Taken.MayRepeat = maySucceedLater && row.Route.IgnoresOrder
		return true, nil
	}
	if maySucceedLater && s.waiting.NoteRefused(row, time.Now()) {
		b.DeferRow(row, false)
		return false, nil
	}
	b.Parks = append(b.Parks, p)
	return false, s.breaker.countParked(ctx, &p)
}

// explainRefusal returns the column whose value the database has refused, if it is known, and the reason.
func (s *Session) explainRefusal(ctx context.Context, row *batch.Row, class dialect.Class, err error) (column, why string) {
	if tables := s.sink.SQL; tables != nil && class == dialect.BadRow {
		ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		v := tables.FindBadValue(ctx, row, err)
		switch {
		case v == nil:
		case s.sink.Code(err) == "": // found without a request to the database
			return v.Column, v.Reason
		default:
			return v.Column, fmt.Sprintf("%s (%s)", v.Reason, s.errorText(err))
		}
	}
	return "", s.errorText(err)
}

// maxReasonBytes is how many bytes of a database's error are kept, because it may repeat a whole value.
const maxReasonBytes = 500

// errorText returns the text of the database's own error.
func (s *Session) errorText(err error) string {
	at := s.sink.AsTableError(err)
	if at != nil {
		err = at.Err
	}
	text := err.Error()
	if len(text) > maxReasonBytes {
		text = strings.ToValidUTF8(text[:maxReasonBytes], "") + "..."
	}
	return text
}
