package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// writeRows writes rows in one transaction. If the database refuses one of them, writeRows finds it by
// halving the batch, and writes the others.
func (s *Session) writeRows(ctx context.Context, b *batch, rows []Row) error {
	rows = s.deferPaused(b, rows)
	if len(rows) == 0 {
		return nil
	}
	s.number++
	err := s.runTransaction(ctx, rows)
	if err == nil {
		if b.written == nil {
			b.written = slices.Clip(rows) // usually these are all
		} else {
			b.written = append(b.written, rows...)
		}
		s.forgetAttempts(rows)
		return nil
	}
	if errors.Is(err, sqlfence.ErrFenced) {
		return err
	}
	switch class := s.classifyError(ctx, rows, err); class {
	case BadRow, BadReference, Unclear:
		if len(rows) == 1 {
			return s.handleRefusal(ctx, b, &rows[0], class, err)
		}
		if err := s.writeRows(ctx, b, rows[:len(rows)/2]); err != nil {
			return err
		}
		return s.writeRows(ctx, b, rows[len(rows)/2:])
	case BadSchema:
		var at *TableError
		if !errors.As(err, &at) {
			return err
		}
		if err := s.breaker.pauseMapping(ctx, at.Table, at.Err.Error(), true); err != nil {
			return err
		}
		return s.writeRows(ctx, b, rows)
	}
	return err
}

// runTransaction writes rows in one transaction. It has a timeout, so that another process can take
// over if the database does not answer this one.
func (s *Session) runTransaction(ctx context.Context, rows []Row) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	began := time.Now()
	err := s.term.Write(ctx, s.number, rows)
	if trace := s.engine.cfg.Trace.Transaction; trace != nil {
		t := TransactionTrace{Took: time.Since(began), Err: err, Tables: make(map[string]Stats)}
		for i := range rows {
			stats := t.Tables[rows[i].route.Table]
			stats.countRow(&rows[i])
			t.Tables[rows[i].route.Table] = stats
		}
		trace(t)
	}
	return err
}

// deferPaused puts the marks of paused mappings aside, and returns the other rows.
func (s *Session) deferPaused(b *batch, rows []Row) []Row {
	if len(s.breaker.paused) == 0 {
		return rows
	}
	rest := rows[:0:0]
	for i := range rows {
		if !s.breaker.paused[rows[i].route.Table] {
			rest = append(rest, rows[i])
			continue
		}
		b.deferMark(s.engine.keys.Held(rows[i].route.Table), rows[i].mark)
	}
	return rest
}

// classifyError says what an error means for the rows of a batch. If a column's type does not accept a
// value, the row is bad, whatever the code of the error.
func (s *Session) classifyError(ctx context.Context, rows []Row, err error) Class {
	class := s.engine.sink.Class(err)
	sink, ok := s.engine.sink.(badValueFinder)
	var at *TableError
	if ok && (class == BadSchema || class == Unclear) && errors.As(err, &at) {
		ctx, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		if sink.hasBadValue(ctx, rows, at.Table) {
			return BadRow
		}
	}
	return class
}

// maxAttempts is how often a row is tried that refers to a missing row, or that the database
// refuses for an unclear reason. Then it is parked. Attempts are at least a second apart.
const maxAttempts = 10

// handleRefusal handles a row that the database has refused.
func (s *Session) handleRefusal(ctx context.Context, b *batch, row *Row, class Class, err error) error {
	if class == Unclear && s.runTransaction(ctx, nil) != nil {
		return err // the database refuses even an empty transaction
	}
	column, why := s.explainRefusal(ctx, row, class, err)
	p := newParking(row.route.Table, row.mark, row.entry, &rows.BadValue{Column: column, Reason: "the database refuses it: " + why})
	p.Code = errorCode(s.engine.sink, err)
	if class == BadReference || class == Unclear {
		s.attempts[row.name()]++
		if s.attempts[row.name()] < maxAttempts {
			b.deferRow(s.engine.keys.Waiting, row)
			return s.breaker.countWaiting(ctx, &p)
		}
		delete(s.attempts, row.name())
	}
	b.parks = append(b.parks, p)
	return s.breaker.countParked(ctx, &p)
}

// forgetAttempts forgets the failed attempts of rows that are written now.
func (s *Session) forgetAttempts(rows []Row) {
	if len(s.attempts) == 0 {
		return
	}
	for i := range rows {
		delete(s.attempts, rows[i].name())
	}
}

// explainRefusal returns the column whose value the database has refused, if it is known, and the reason.
func (s *Session) explainRefusal(ctx context.Context, row *Row, class Class, err error) (column, why string) {
	if sink, ok := s.engine.sink.(badValueFinder); ok && class == BadRow {
		ctx, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		v := sink.findBadValue(ctx, row, err)
		switch {
		case v == nil:
		case errorCode(s.engine.sink, err) == "": // found without a request to the database
			return v.Column, v.Reason
		default:
			return v.Column, fmt.Sprintf("%s (%s)", v.Reason, errorText(err))
		}
	}
	return "", errorText(err)
}

// maxReasonBytes is how many bytes of a database's error are kept, because it may repeat a whole value.
const maxReasonBytes = 500

// errorText returns the text of the database's own error.
func errorText(err error) string {
	var at *TableError
	if errors.As(err, &at) {
		err = at.Err
	}
	text := err.Error()
	if len(text) > maxReasonBytes {
		text = strings.ToValidUTF8(text[:maxReasonBytes], "") + "..."
	}
	return text
}

// warnOfUnits logs once for each column that its times are about 1970. The application probably
// counts in another unit than the mapping.
func (s *Session) warnOfUnits(rows []Row) {
	now := time.Now()
	for i := range rows {
		r, values := rows[i].route, rows[i].Values
		if len(rows[i].Children) > 0 {
			values = rows[i].Children[0][1:]
		}
		for n, v := range values {
			c := &r.mapper.Columns[n]
			at, is := v.(time.Time)
			if !is || c.Type.Unit <= value.Seconds || s.warned[c] {
				continue
			}
			if meant := c.Type.MeantUnit(at, now); meant != value.RFC3339 {
				s.warned[c] = true
				s.engine.log.Warn("a time is stored as one of 1970; if the application counts in another unit, correct the type in the mapping and resync",
					"table", r.Table, "column", c.Name, "key", rows[i].mark.Key, "type", c.Type.String(), "likely", "timestamp("+meant.String()+")")
			}
		}
	}
}
