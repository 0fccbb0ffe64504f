package ledger

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The control hash is the Redis hash with the state of a job: its database, pauses and halts, and the requests of
// operators. This file names its fields, reads it, and changes it atomically. A term is one worker's time as the active
// process, and its epoch is its number.

var controlScript = loadScript("control")

// The fields of the control hash.
const (
	fieldPause      = "pause"      // the pause of the whole job
	fieldTablePause = "pause:"     // with the name of a table: the pause of its mapping
	fieldNow        = "now"        // any text: a new one asks for a pass at once
	fieldStepDown   = "step-down"  // the epoch that should end
	fieldDatabase   = "database"   // the identity of the job's database
	fieldHalt       = "emptied"    // Redis has lost the job's data; the value has the form of a pause
	fieldAccepted   = "accepted"   // an operator has accepted a loss before any worker noticed it
	fieldCanaries   = "witnesses"  // a random text; every slot had its canary key when it was set
	fieldEvicts     = "evicts"     // a server has evicted canary keys
	fieldFlushes    = "flushes"    // the calls of FLUSHALL and FLUSHDB that came before the canary keys
	fieldLoad       = "load"       // the ID of the current load, and the end of its lease
	fieldLoadEpoch  = "load-epoch" // the epoch that the last load has claimed
	fieldLoaded     = "loaded"     // the tables that were loaded during this halt
	fieldScan       = "scan"       // the number of the last request for a scan
	fieldMappings   = "mappings"   // the Mappings of the last term
	fieldDigests    = "digests:"   // with the name of a table: its keys have digests
	fieldTakes      = "takes"      // the job may have staged batches, or entries that are parked in the database
	fieldFits       = "fits:"      // with the name of a mapping: its patterns, once they have matched items
	fieldFound      = "found:"     // with the name of a mapping: a hash of the settings with which it has found a row to update
	fieldProved     = "proved:"    // with the name of a mapping: a hash of the settings with which it has written its rows
	fieldEntries    = "entries"    // the EntryCount
	fieldRestored   = "restored"   // when a worker found that Redis or the database has gone back in time
	fieldGeneration = "generation" // when an operator has last accepted a loss, or that one side has gone back in time
	fieldRequests   = "requests"   // any text: a new one says that there are requests for parked entries
	fieldRewrite    = "rewrite"    // any text: a new one makes the worker forget which items it has written

	fieldPosition    = "position"    // see Position
	fieldAnchor      = "anchor:"     // with a slot: see Anchors
	fieldAcceptedAt  = "accepted-at" // see AcceptedAt
	fieldCommit      = "commit"      // see LastCommit
	fieldRewriteDue  = "rewrite-due" // see IsRewriteDue
	fieldLoss        = "loss:"       // with a kind: the time and the text of a Loss
	fieldLocations   = "locations"   // see Locations
	fieldChallenge   = "challenge"   // see Challenge
	fieldAnswer      = "answer"
	fieldGap         = "gap"              // see Gap
	fieldLostEntries = "lost-entries"     // see RecordLostEntries
	fieldMeanings    = "meanings"         // see Meanings
	fieldAcceptance  = "accepted-change:" // with the name of a mapping: see AcceptedChange
	fieldStranded    = "stranded"         // see StrandedJobs
)

// watched are the fields on which the decisions of update depend.
var watched = []string{
	fieldPause, fieldDatabase, fieldHalt, fieldAccepted, fieldAcceptedAt, fieldGeneration, fieldCanaries, fieldLoad, fieldLoaded, fieldScan,
	fieldLocations, fieldChallenge,
}

// Control is the control hash at one moment.
type Control struct {
	fields map[string]string
	now    int64 // the time of the server, in microseconds
}

// ReadAt returns when the hash was read, by the server's clock.
func (c Control) ReadAt() time.Time { return time.UnixMicro(c.now).UTC() }

// parseControl reads the replies of TIME and HGETALL, as the scripts return them.
func parseControl(now, pairs any) Control {
	list, _ := pairs.([]any)
	c := Control{fields: make(map[string]string, len(list)/2), now: script.Number(now)}
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].(string)
		c.fields[name], _ = list[i+1].(string)
	}
	return c
}

// ReadControl reads the control hash.
func (l *Ledger) ReadControl(ctx context.Context) (Control, error) {
	c, _, err := l.swapFields(ctx, nil, nil)
	return c, err
}

// setControl sets fields. The value "" removes a field.
func (l *Ledger) setControl(ctx context.Context, fieldsAndValues ...string) error {
	_, _, err := l.swapFields(ctx, nil, fieldsAndValues)
	return err
}

// swapFields sets fields if others have the expected values, and returns the hash as it is afterwards.
func (l *Ledger) swapFields(ctx context.Context, expected, changes []string) (c Control, swapped bool, err error) {
	v, err := l.redis.EvalList(ctx, controlScript, 3, []string{l.keys.Control}, slices.Concat([]string{strconv.Itoa(len(expected))}, expected, changes)...)
	if err != nil {
		return c, false, err
	}
	return l.rememberControl(parseControl(v[1], v[2])), script.Number(v[0]) == 1, nil
}

func (l *Ledger) rememberControl(c Control) Control {
	if c.Database() != "" {
		l.lastControl.Store(&c)
	}
	l.noteRequests(c)
	return c
}

// swapChanged sets fields, unless one of them has changed since seen was read.
func (l *Ledger) swapChanged(ctx context.Context, seen Control, fields map[string]string) (swapped bool, err error) {
	var expected, changes []string
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if fields[field] != seen.fields[field] {
			expected, changes = append(expected, field, seen.fields[field]), append(changes, field, fields[field])
		}
	}
	if changes == nil {
		return true, nil
	}
	_, swapped, err = l.swapFields(ctx, expected, changes)
	return swapped, err
}

// update lets edit change the fields, and stores the changes in one atomic step. It calls edit again if
// another process has changed a watched field meanwhile. To remove a field, edit sets it to "".
func (l *Ledger) update(ctx context.Context, edit func(Control)) (Control, error) {
	return l.tryUpdate(ctx, func(c Control) error {
		edit(c)
		return nil
	})
}

// tryUpdate is update for an edit that can refuse.
func (l *Ledger) tryUpdate(ctx context.Context, edit func(Control) error) (Control, error) {
	c, err := l.ReadControl(ctx)
	for swapped := false; err == nil && !swapped; {
		next := Control{maps.Clone(c.fields), c.now}
		if err := edit(next); err != nil {
			return c, err
		}
		var expected, changes []string
		for _, field := range slices.Sorted(maps.Keys(next.fields)) {
			if next.fields[field] != c.fields[field] {
				changes = append(changes, field, next.fields[field])
			}
		}
		if changes == nil {
			break
		}
		for _, field := range watched {
			expected = append(expected, field, c.fields[field])
		}
		c, swapped, err = l.swapFields(ctx, expected, changes)
	}
	return c, err
}

// raiseField gives a field a larger number. It follows the server's clock, so it grows even if Redis loses the last one.
func (c Control) raiseField(field string) {
	c.fields[field] = strconv.FormatInt(max(c.now, script.Number(c.fields[field])+1), 10)
}

// RequestPass asks the active process for a pass at once.
func (l *Ledger) RequestPass(ctx context.Context) error {
	return l.setControl(ctx, fieldNow, strconv.FormatInt(time.Now().UnixNano(), 10))
}

// LastPassRequest returns a text that changes with each RequestPass.
func (c Control) LastPassRequest() string { return c.fields[fieldNow] }

// RequestStepDown asks the term with this epoch to end.
func (l *Ledger) RequestStepDown(ctx context.Context, epoch int64) error {
	return l.setControl(ctx, fieldStepDown, strconv.FormatInt(epoch, 10))
}

// StepDown returns the epoch that was last asked to end, and false if none was.
func (c Control) StepDown() (epoch int64, requested bool) {
	return script.Number(c.fields[fieldStepDown]), c.fields[fieldStepDown] != ""
}

// ScanRequest returns the number of the last request for a scan, or 0.
func (c Control) ScanRequest() int64 { return script.Number(c.fields[fieldScan]) }

// RequestScan asks the active process for a scan, and returns the number of the request.
func (l *Ledger) RequestScan(ctx context.Context) (int64, error) {
	c, err := l.update(ctx, func(c Control) { c.raiseField(fieldScan) })
	return c.ScanRequest(), err
}

// Mappings is what a term records of its mappings, so that the next term notices an edit.
type Mappings struct {
	Config string            `json:"config"` // a hash of all mappings
	Tables map[string]string `json:"tables"` // for each table, a hash of the settings that decide its rows

	Taken []string `json:"taken,omitempty"` // the patterns of the keys that are taken
	Polls bool     `json:"polls,omitempty"` // some mappings have take or a fixed key
}

// Mappings returns the mappings of the last term, or the zero value if it has recorded none.
func (c Control) Mappings() Mappings { return decodeRecord[Mappings](c.fields[fieldMappings]) }

// RecordMappings records the mappings of this term.
func (l *Ledger) RecordMappings(ctx context.Context, m Mappings) error {
	return l.setControl(ctx, fieldMappings, encodeRecord(m))
}

// HasFoundRow reports whether a mapping has ever found a row to update, with the settings that have this hash.
func (c Control) HasFoundRow(name, hash string) bool { return c.fields[fieldFound+name] == hash }

// RecordFoundRow sets HasFoundRow.
func (l *Ledger) RecordFoundRow(ctx context.Context, name, hash string) error {
	return l.setControl(ctx, fieldFound+name, hash)
}

// IsProved reports whether a mapping has proved right by the rows that it has written, with the settings that have this hash.
func (c Control) IsProved(name, hash string) bool { return c.fields[fieldProved+name] == hash }

// RecordProof sets IsProved.
func (l *Ledger) RecordProof(ctx context.Context, name, hash string) error {
	return l.setControl(ctx, fieldProved+name, hash)
}
