package worker

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// explain returns what to store with a rejected change if it is parked. It suggests no_row: drop where that would apply.
func (f *failure) explain(change *batch.Change, class dialect.Class, reason string) retry.Facts {
	lacksParent := class == dialect.BadReference && !change.IsDelete
	couldEnableDrops := change.Route.InsertsRows() && !change.Route.DropsMissingParents
	if lacksParent && couldEnableDrops {
		reason += "; if the mapping reads the right ID and that row was deleted, set " + flushstate.DropSetting + " to discard such entries"
	}
	return retry.Facts{Bad: &rows.BadValue{Reason: "the database refuses it: " + reason}, Code: f.writer.sink.Code(f.err)}
}

// explainBadRow is like explain, and identifies the offending column if it can.
func (f *failure) explainBadRow(ctx context.Context, change *batch.Change) retry.Facts {
	var bad *rows.BadValue
	if db := f.writer.sink.SQL; db != nil {
		ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		bad = db.FindBadValue(ctx, change, f.err)
	}
	if bad == nil {
		return f.explain(change, dialect.BadRow, f.errorText())
	}

	reason := bad.Reason
	if isFromDatabase := f.writer.sink.Code(f.err) != ""; isFromDatabase {
		reason = fmt.Sprintf("%s (%s)", bad.Reason, f.errorText())
	}
	facts := f.explain(change, dialect.BadRow, reason)
	facts.Bad.Column = bad.Column
	return facts
}

// maxReasonBytes limits the stored text of a database error, which may quote an entire value.
const maxReasonBytes = 500

// errorText returns the text of the database's own error.
func (f *failure) errorText() string {
	err := f.err
	if tableErr := f.writer.sink.AsTableError(err); tableErr != nil {
		err = tableErr.Err
	}
	text := err.Error()
	if len(text) > maxReasonBytes {
		text = strings.ToValidUTF8(text[:maxReasonBytes], "") + "..."
	}
	return text
}
