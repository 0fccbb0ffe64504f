package worker

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A rejection says why the database rejected a change.
type rejection struct {
	class  dialect.Class
	code   string
	column string // "" if unknown
	reason string
}

// mayBeTemporary reports whether a retry could succeed. An invalid value stays invalid, but a missing parent row
// may arrive, and an unclear error may go away.
func (r rejection) mayBeTemporary() bool { return r.class != dialect.BadRow }

// parkingFor returns the record that parks a rejected change. It suggests no_row: drop where that would apply.
func (r rejection) parkingFor(change *batch.Change) batch.Parking {
	reason := r.reason
	lacksParent := r.class == dialect.BadReference && !change.IsDelete
	couldEnableDrops := change.Route.InsertsRows() && !change.Route.DropsMissingParents
	if lacksParent && couldEnableDrops {
		reason += "; if the mapping reads the right ID and that row was deleted, set " + flushstate.DropSetting + " to discard such entries"
	}
	p := change.Parking(&rows.BadValue{Column: r.column, Reason: "the database refuses it: " + reason})
	p.Code = r.code
	return p
}

// explainRejection describes a rejection, and identifies the offending column if it can.
func (w *writer) explainRejection(
	ctx context.Context, change *batch.Change, class dialect.Class, txErr error,
) rejection {
	rejected := rejection{class: class, code: w.sink.Code(txErr), reason: w.errorText(txErr)}
	if class != dialect.BadRow || w.sink.SQL == nil {
		return rejected
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	bad := w.sink.SQL.FindBadValue(ctx, change, txErr)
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
func (w *writer) errorText(err error) string {
	if failure := w.sink.AsTableError(err); failure != nil {
		err = failure.Err
	}
	text := err.Error()
	if len(text) > maxReasonBytes {
		text = strings.ToValidUTF8(text[:maxReasonBytes], "") + "..."
	}
	return text
}
