package flush

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// ErrPaused means that an operator has paused the job.
var ErrPaused = errors.New("flush: the job is paused")

// ErrSteppedDown means that the term was asked to end, by StepDown, or because another
// process can reach the database and this one can't.
var ErrSteppedDown = errors.New("flush: asked to step down")

// The fields of the hash Keys.Control for requests of operators.
const (
	fieldPause    = ledger.FieldPause // a Pause of the whole job; "pause:TABLE" is that of a mapping
	fieldNow      = "now"             // any text: a new one asks for a pass at once
	fieldStepDown = "step-down"       // the epoch that should end
)

// A Pause says that a job, or the mapping of a table, is paused.
type Pause struct {
	Table  string    `json:"table,omitempty"` // "" is the whole job
	Reason string    `json:"reason"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`

	// Auto means that the active process has paused the mapping, because its table can't
	// be written to, or too many of its keys would have been parked.
	Auto bool `json:"auto,omitempty"`

	// Retries means that the active process tries again by itself from time to time.
	Retries bool `json:"retries,omitempty"`
}

// errLoadClaimed ends a term whose claim a load has taken. The process stands for election again at once.
var errLoadClaimed = fmt.Errorf("a load has claimed the job: %w", sqlfence.ErrFenced)

// stopOf returns why an operator wants the term with this epoch to stop, or nil.
func stopOf(c ledger.Control, epoch int64) error {
	switch {
	case c.Fields[fieldStepDown] == formatInt(epoch):
		return ErrSteppedDown
	case c.LoadEpoch() > epoch:
		return errLoadClaimed
	case c.IsPaused():
		return ErrPaused
	}
	return nil
}

// pausedTables returns the tables of the mappings that are paused.
func pausedTables(c ledger.Control) map[string]bool {
	var tables map[string]bool
	for field := range c.Fields {
		if table, ok := strings.CutPrefix(field, fieldPause+":"); ok {
			if tables == nil {
				tables = make(map[string]bool)
			}
			tables[table] = true
		}
	}
	return tables
}

// pausesOf returns all pauses, that of the job first.
func pausesOf(c ledger.Control) []Pause {
	var list []Pause
	for field, text := range c.Fields {
		table, isTable := strings.CutPrefix(field, fieldPause+":")
		if !isTable && (field != fieldPause || !c.IsPaused()) {
			continue
		}
		p := Pause{}
		if json.Unmarshal([]byte(text), &p) != nil {
			p.Reason = text // an operator has set it by hand
		}
		p.Table = table
		if !isTable {
			p.Table = ""
		}
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b Pause) int { return cmp.Compare(a.Table, b.Table) })
	return list
}

func pauseField(table string) string {
	if table == "" {
		return fieldPause
	}
	return fieldPause + ":" + table
}

// Pause pauses the job, or one mapping, until Resume. The active process stays active, and
// notices the pause within a second. Marks are kept.
func (e *Engine) Pause(ctx context.Context, p Pause) error {
	if _, err := e.routesOf(p.Table); err != nil {
		return err
	}
	if p.Since.IsZero() {
		p.Since = time.Now()
	}
	p.Since = p.Since.UTC().Truncate(time.Millisecond)
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return e.ledger.SetControl(ctx, pauseField(p.Table), string(text))
}

// Resume ends the pause of the job (""), or of one table's mapping. It changes nothing if
// there is no pause. The table may also be a paused one that no mapping has any more. Resume does not
// end a hold, see ErrEmptied.
func (e *Engine) Resume(ctx context.Context, table string) error {
	if table == "" {
		return e.ledger.ResumeJob(ctx)
	}
	if _, unknown := e.routesOf(table); unknown != nil {
		if c, err := e.ledger.ReadControl(ctx); err != nil || !pausedTables(c)[table] {
			return cmp.Or(err, unknown)
		}
	}
	// Only the worker brings back the marks that it has put aside. If this process did it, the
	// worker could put more aside afterwards.
	return e.ledger.SetControl(ctx, pauseField(table), "")
}

// unhold brings back all marks of a sorted set into which they were put aside.
func (e *Engine) unhold(ctx context.Context, where string) error {
	for {
		reply, err := e.eval(ctx, unholdScript, []string{e.keys.Dirty, where}, formatInt(chunkSize))
		if err != nil || number(reply) == 0 {
			return err
		}
	}
}

// Now asks the active process for a pass at once. It is for jobs with long intervals.
func (e *Engine) Now(ctx context.Context) error {
	return e.ledger.SetControl(ctx, fieldNow, formatInt(time.Now().UnixNano()))
}

// StepDown asks the active process with this epoch to hand over to a standby.
func (e *Engine) StepDown(ctx context.Context, epoch int64) error {
	return e.ledger.SetControl(ctx, fieldStepDown, formatInt(epoch))
}

func errNoTable(table string) error { return fmt.Errorf("flush: no mapping has the table %q", table) }
