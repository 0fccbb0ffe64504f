package ledger

import (
	"context"
	"maps"
	"strconv"
	"strings"
)

// A meaning says how a mapping treats its keys, for example whether it takes or mirrors them. Package meaning pauses a
// mapping whose edit changes that. This file stores its results: in the job's control hash (Control), and in the
// registry, a hash that all jobs share.

// Meanings returns the job's record of what its keys mean, as package meaning has encoded it, or "".
func (c Control) Meanings() string { return c.fields[fieldMeanings] }

// AcceptedChange returns the Pause.Change that an operator has last accepted for a mapping, or "".
func (c Control) AcceptedChange(name string) string { return c.fields[fieldAcceptance+name] }

// StrandedJobs returns the jobs that previously handled these keys, left consumed entries behind, and have no worker.
func (c Control) StrandedJobs() []string { return strings.Fields(c.fields[fieldStranded]) }

// fieldSuccessor is the control hash field that holds this job's last epoch and the name of the job that replaced it, as
// in "17 orders".
const fieldSuccessor = "successor"

// Successor returns the job that took over all of this job's mappings, or "". epoch is this job's current epoch. The record
// is ignored if that has changed, because the job is then still in use.
func (c Control) Successor(epoch int64) string {
	name, isCurrent := strings.CutPrefix(c.fields[fieldSuccessor], strconv.FormatInt(epoch, 10)+" ")
	if !isCurrent {
		return ""
	}
	return name
}

// RecordSuccessor records that the named job has taken over this job's mappings. epoch is this job's last epoch.
func (l *Ledger) RecordSuccessor(ctx context.Context, name string, epoch int64) error {
	return l.setControl(ctx, fieldSuccessor, strconv.FormatInt(epoch, 10)+" "+name)
}

// A Review is what a worker has found by comparing its mappings with the recorded meanings.
type Review struct {
	Meanings     string
	Pauses       map[string]*Pause // by mapping name; nil removes the pause
	StrandedJobs []string
}

// WithReview returns a copy of the snapshot with a review applied. It writes nothing to Redis.
func (c Control) WithReview(r Review) Control {
	fields := maps.Clone(c.fields)
	maps.Copy(fields, c.changesOf(r))
	maps.DeleteFunc(fields, func(_, value string) bool { return value == "" })
	return Control{fields: fields, now: c.now}
}

// changesOf returns the field values that record a review. The value "" removes a field. All accepted changes are
// removed, because the review has taken them into account.
func (c Control) changesOf(r Review) map[string]string {
	fields := map[string]string{fieldMeanings: r.Meanings, fieldStranded: strings.Join(r.StrandedJobs, " ")}
	for field := range c.fields {
		if strings.HasPrefix(field, fieldAcceptance) {
			fields[field] = ""
		}
	}
	for name, p := range r.Pauses {
		switch {
		case p == nil:
			fields[fieldMappingPause+name] = ""
		case *p != parsePause(c.fields[fieldMappingPause+name]):
			fields[fieldMappingPause+name] = p.encode()
		}
	}
	return fields
}

// RecordReview atomically stores a review, and clears the accepted changes in seen, which the review has taken into
// account. It stores nothing if one of the affected fields has changed since seen was read.
func (l *Ledger) RecordReview(ctx context.Context, seen Control, r Review) (isStored bool, err error) {
	return l.swapChanged(ctx, seen, seen.changesOf(r))
}
