package ledger

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"
)

// A Pause is a flush.Pause, as it is stored.
type Pause struct {
	Table   string    `json:"table,omitempty"` // what was asked to pause: a mapping's name, or a table
	Reason  string    `json:"reason"`
	By      string    `json:"by,omitempty"`
	Since   time.Time `json:"since"`
	Auto    bool      `json:"auto,omitempty"`
	Retries bool      `json:"retries,omitempty"`

	// Change stands for the change of a meaning that the pause waits for. Auto is not set then, because a released
	// worker ends automatic pauses at any edit.
	Change string `json:"change,omitempty"`
}

func (p Pause) encode() string {
	p.Since = p.Since.UTC().Truncate(time.Millisecond)
	return encodeRecord(p)
}

func parsePause(text string) (p Pause) {
	if json.Unmarshal([]byte(text), &p) != nil {
		p.Reason = text // an operator has set it by hand
	}
	return p
}

// IsOfFormerTake reports whether a worker of 7211ad763472 has set the pause, because the mapping no longer takes its keys.
// That release stores only this text.
func (p Pause) IsOfFormerTake() bool {
	return p.Auto && strings.HasPrefix(p.Reason, "the last worker took these keys")
}

// IsPaused reports whether an operator has paused the whole job.
func (c Control) IsPaused() bool {
	return c.fields[fieldPause] != "" && c.fields[fieldPause] != c.fields[fieldHalt]
}

// Pauses returns each pause by the name of its mapping. The pause of the whole job has the name "".
func (c Control) Pauses() map[string]Pause {
	pauses := make(map[string]Pause)
	for field, text := range c.fields {
		if table, ok := strings.CutPrefix(field, fieldTablePause); ok {
			pauses[table] = parsePause(text)
		}
	}
	if c.IsPaused() {
		pauses[""] = parsePause(c.fields[fieldPause])
	}
	return pauses
}

// HasLastingPause reports whether the job or a mapping has a pause that a worker would not set again by itself.
func (c Control) HasLastingPause() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.Pauses())), func(p Pause) bool { return !p.Auto })
}

// IsTablePaused reports whether the mapping of a table has a pause of its own.
func (c Control) IsTablePaused(table string) bool {
	_, paused := c.fields[fieldTablePause+table]
	return paused
}

// Pause stores the pause of a table's mapping, or with "" that of the whole job. An automatic pause of a mapping does not
// replace one that only an operator may end.
func (l *Ledger) Pause(ctx context.Context, table string, p Pause) error {
	if table == "" {
		return l.setControl(ctx, fieldPause, p.encode())
	}
	if !p.Auto {
		return l.setControl(ctx, fieldTablePause+table, p.encode())
	}
	c, err := l.ReadControl(ctx)
	if err != nil || (c.IsTablePaused(table) && !c.Pauses()[table].Auto) {
		return err
	}
	_, err = l.swapChanged(ctx, c, map[string]string{fieldTablePause + table: p.encode()})
	return err
}

// EndAutoPause ends the automatic pause that a mapping has in seen, unless another pause has taken its place.
func (l *Ledger) EndAutoPause(ctx context.Context, seen Control, name string) error {
	_, err := l.swapChanged(ctx, seen, map[string]string{fieldTablePause + name: ""})
	return err
}

// ResumeJob ends an operator's pause of the whole job. A hold stays.
func (l *Ledger) ResumeJob(ctx context.Context) error {
	_, err := l.update(ctx, func(c Control) { c.fields[fieldPause] = c.fields[fieldHalt] })
	return err
}

// ResumeTable ends the pause of a table's mapping, and accepts the change that it waits for. It leaves it to the worker to
// bring back the marks: otherwise the worker could put more aside afterwards.
func (l *Ledger) ResumeTable(ctx context.Context, table string) error {
	_, err := l.update(ctx, func(c Control) {
		if change := c.Pauses()[table].Change; change != "" {
			c.fields[fieldAcceptance+table] = change
		}
		c.fields[fieldTablePause+table] = ""
	})
	return err
}
