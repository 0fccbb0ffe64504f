package ledger

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// An operator can pause the whole job or one mapping, and a worker can pause a mapping automatically. Each
// pause is a JSON field of the control hash.
//
// Releases up to 0.16 stored a copy of a halt in the field that pauses the whole job. That copy isn't a pause.

// wholeJob takes the place of a mapping's name for a pause of the whole job.
const wholeJob = ""

// A Pause is the stored form of a pause of the job or of one mapping.
type Pause struct {
	Table   string    `json:"table,omitempty"` // what was asked to pause: a mapping's name, or a table
	Reason  string    `json:"reason"`
	By      string    `json:"by,omitempty"`
	Since   time.Time `json:"since"`
	Auto    bool      `json:"auto,omitempty"`    // a worker set the pause
	Retries bool      `json:"retries,omitempty"` // the worker periodically retries the mapping

	// Change identifies a config change that would reinterpret the mapping's Redis keys, which an operator must
	// accept. Such a pause doesn't set Auto, because any config change ends an automatic pause.
	Change string `json:"change,omitempty"`

	Owner Owner `json:"owner,omitzero"` // set if the mapping's keys belong to a job under another prefix
}

// An Owner is the job that consumed some Redis keys first.
type Owner struct {
	Job      string `json:"job"`
	Prefix   string `json:"prefix"`
	Database string `json:"database"` // the identity of its database
}

// HasOwner reports whether a mapping is paused because its keys belong to a job under another prefix.
func (p Pause) HasOwner() bool { return p.Owner.Job != "" }

func (p Pause) encode() string {
	p.Since = p.Since.UTC().Truncate(time.Millisecond)
	return encodeRecord(p)
}

func parsePause(text string) Pause {
	var p Pause
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		// An operator has set the field by hand, so its text is the reason.
		p.Reason = text
	}
	return p
}

const removedTakePrefix = "the last worker took these keys"

// IsForRemovedTake reports whether a release 0.3 worker set the pause because take was removed from the mapping.
// That release stores only the reason.
func (p Pause) IsForRemovedTake() bool {
	return p.Auto && strings.HasPrefix(p.Reason, removedTakePrefix)
}

// IsPaused reports whether an operator has paused the whole job.
func (c Control) IsPaused() bool {
	pause := c.fields[fieldPause]
	isCopyOfHalt := pause == c.fields[fieldHalt]
	return pause != "" && !isCopyOfHalt
}

// Pauses returns each pause by the name of its mapping. The pause of the whole job has the name "".
func (c Control) Pauses() map[string]Pause {
	pauses := make(map[string]Pause)
	for field, text := range c.fields {
		if mappingName, ok := strings.CutPrefix(field, fieldMappingPause); ok {
			pauses[mappingName] = parsePause(text)
		}
	}
	if c.IsPaused() {
		pauses[wholeJob] = parsePause(c.fields[fieldPause])
	}
	return pauses
}

// HasLastingPause reports whether the job or a mapping has a pause that a worker would not set again by itself.
func (c Control) HasLastingPause() bool {
	for _, p := range c.Pauses() {
		if !p.Auto {
			return true
		}
	}
	return false
}

// MappingPause returns the pause of one mapping, or the zero Pause.
func (c Control) MappingPause(mappingName string) Pause {
	if !c.IsMappingPaused(mappingName) {
		return Pause{}
	}
	return parsePause(c.fields[fieldMappingPause+mappingName])
}

// IsMappingPaused reports whether a mapping is paused individually. It ignores a pause of the whole job.
func (c Control) IsMappingPaused(mappingName string) bool {
	_, paused := c.fields[fieldMappingPause+mappingName]
	return paused
}

// Pause pauses a mapping, or the whole job if mappingName is "". A mapping's automatic pause never replaces
// one that only an operator may end.
func (l *Ledger) Pause(ctx context.Context, mappingName string, p Pause) error {
	switch {
	case mappingName == wholeJob:
		return l.setControl(ctx, fieldPause, p.encode())
	case p.Auto:
		return l.beginAutoPause(ctx, mappingName, p)
	default:
		return l.setControl(ctx, fieldMappingPause+mappingName, p.encode())
	}
}

// beginAutoPause pauses a mapping, unless it already has a pause that only an operator may end.
func (l *Ledger) beginAutoPause(ctx context.Context, mappingName string, p Pause) error {
	seen, err := l.ReadControl(ctx)
	if err != nil {
		return err
	}
	current, isPaused := seen.Pauses()[mappingName]
	if isPaused && !current.Auto {
		return nil
	}

	// The compare-and-set leaves alone a pause that an operator has set since the read.
	_, err = l.swapChanged(ctx, seen, map[string]string{fieldMappingPause + mappingName: p.encode()})
	return err
}

// EndAutoPause ends the automatic pause that a mapping has in seen, unless another pause has taken its place.
func (l *Ledger) EndAutoPause(ctx context.Context, seen Control, mappingName string) error {
	_, err := l.swapChanged(ctx, seen, map[string]string{fieldMappingPause + mappingName: ""})
	return err
}

// ResumeJob ends an operator's pause of the whole job. A halted job stays halted.
func (l *Ledger) ResumeJob(ctx context.Context) error {
	_, err := l.update(ctx, func(c Control) { c.fields[fieldPause] = "" })
	return err
}

// ResumeMapping resumes a mapping and accepts any change that it was paused for. Requeuing the waiting marks
// is left to the worker, which may defer more before it sees the resume.
func (l *Ledger) ResumeMapping(ctx context.Context, mappingName string) error {
	_, err := l.update(ctx, func(c Control) {
		if change := c.Pauses()[mappingName].Change; change != "" {
			c.fields[fieldAcceptance+mappingName] = change
		}
		c.fields[fieldMappingPause+mappingName] = ""
	})
	return err
}
