package ledger

import (
	"context"
	"maps"
	"strconv"
	"strings"
)

// A meaning says how a mapping treats its keys, for example whether it consumes or copies them. A worker
// reviews its config by comparing it with the recorded meanings. If a meaning has changed, the mapping is paused
// until an operator accepts the change. Package meaning does the review, and this file stores its results in
// the control hash.

// Meanings returns the job's record of what its keys mean, as package meaning has encoded it, or "".
func (c Control) Meanings() string { return c.fields[fieldMeanings] }

// AcceptedChange returns the Pause.Change that an operator has last accepted for a mapping, or "".
func (c Control) AcceptedChange(mappingName string) string {
	return c.fields[fieldAcceptance+mappingName]
}

// StrandedJobs returns the jobs that previously handled this job's keys, left consumed entries behind, and
// have no worker.
func (c Control) StrandedJobs() []string { return strings.Fields(c.fields[fieldStranded]) }

// A Review is what a worker has found by comparing its mappings with the recorded meanings.
type Review struct {
	Meanings     string            // see Control.Meanings
	Pauses       map[string]*Pause // by mapping name; nil removes the pause
	StrandedJobs []string          // see Control.StrandedJobs
}

// WithReview returns a copy of the snapshot with a review applied. It writes nothing to Redis.
func (c Control) WithReview(r Review) Control {
	fields := maps.Clone(c.fields)
	maps.Copy(fields, c.reviewFields(r))
	maps.DeleteFunc(fields, func(_, value string) bool { return value == "" })
	return Control{fields: fields, now: c.now}
}

// RecordReview atomically stores a review, and clears the accepted changes in seen, which the review has
// taken into account. It stores nothing if one of the affected fields has changed since seen was read.
func (l *Ledger) RecordReview(ctx context.Context, seen Control, r Review) (isStored bool, err error) {
	return l.swapChanged(ctx, seen, seen.reviewFields(r))
}

// reviewFields returns the field values that record a review. The value "" removes a field.
func (c Control) reviewFields(r Review) map[string]string {
	fields := map[string]string{
		fieldMeanings: r.Meanings,
		fieldStranded: strings.Join(r.StrandedJobs, " "),
	}

	// Remove all accepted changes, because the review has taken them into account.
	for field := range c.fields {
		if strings.HasPrefix(field, fieldAcceptance) {
			fields[field] = ""
		}
	}

	for mappingName, pause := range r.Pauses {
		field := fieldMappingPause + mappingName
		if pause == nil {
			fields[field] = ""
			continue
		}
		if stored := parsePause(c.fields[field]); *pause != stored {
			fields[field] = pause.encode()
		}
	}
	return fields
}

// fieldSuccessor is the control hash field that holds this job's last epoch and the name of the job that
// replaced it, as in "17 orders".
const fieldSuccessor = "successor"

// Successor returns the job that took over all of this job's mappings, or "". epoch is this job's current
// epoch. The record is ignored if that has changed, because the job is then still in use.
func (c Control) Successor(epoch int64) string {
	name, isCurrent := strings.CutPrefix(c.fields[fieldSuccessor], successorPrefix(epoch))
	if !isCurrent {
		return ""
	}
	return name
}

// RecordSuccessor records that the named job has taken over this job's mappings. epoch is this job's last epoch.
func (l *Ledger) RecordSuccessor(ctx context.Context, name string, epoch int64) error {
	return l.setControl(ctx, fieldSuccessor, successorPrefix(epoch)+name)
}

func successorPrefix(epoch int64) string { return strconv.FormatInt(epoch, 10) + " " }
