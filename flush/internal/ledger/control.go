package ledger

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The control hash holds a job's state: its database, pauses, halts and operator requests. This file defines its fields,
// and reads and updates it atomically.

var controlScript = loadScript("control")

// The fields of the control hash. A name that ends in a colon is a prefix, and "+ mapping" in its comment means that the
// name of a mapping follows it. A load repopulates Redis from the database.
const (
	fieldPause        = "pause"      // the pause of the whole job
	fieldMappingPause = "pause:"     // + mapping: its pause
	fieldPassRequest  = "now"        // changes to request an immediate pass
	fieldStepDown     = "step-down"  // the epoch that should end
	fieldDatabase     = "database"   // the identity of the job's database
	fieldHalt         = "emptied"    // the job is halted because Redis has lost data; encoded like fieldPause
	fieldAccepted     = "accepted"   // an operator has accepted a loss before any worker noticed it
	fieldCanaries     = "witnesses"  // a random token, set once every slot has a canary key
	fieldEvicts       = "evicts"     // a server has evicted canary keys
	fieldFlushes      = "flushes"    // the FLUSHALL and FLUSHDB counts from before the canary keys were written
	fieldLoad         = "load"       // the ID of the current load, and the end of its lease
	fieldLoadEpoch    = "load-epoch" // the epoch that the last load has claimed
	fieldLoaded       = "loaded"     // the mappings that were loaded during this halt
	fieldScan         = "scan"       // the number of the last request for a scan
	fieldMappings     = "mappings"   // the Mappings of the latest epoch
	fieldDigests      = "digests:"   // + mapping: its keys have digests
	fieldTakes        = "takes"      // the job may have staged batches, or entries that are parked in the database
	fieldMatched      = "fits:"      // + mapping: its patterns, once it has consumed entries with them
	fieldFound        = "found:"     // + mapping: the hash of its settings when it found a row to update
	fieldProved       = "proved:"    // + mapping: the hash of its settings when it wrote its rows
	fieldEntries      = "entries"    // the EntryCount
	fieldRestored     = "restored"   // when a worker detected that Redis or the database was restored
	fieldGeneration   = "generation" // when a loss or a restore was last accepted
	fieldRequests     = "requests"   // changes when there are new requests for parked entries
	fieldRewrite      = "rewrite"    // changes to make the worker forget which items it has written

	fieldPosition    = "position"         // the position of the server that has this hash
	fieldAnchor      = "anchor:"          // + slot: the position that the slot's primary must have in its anchor key
	fieldAcceptedAt  = "accepted-at"      // when a loss of Redis writes was last accepted
	fieldCommit      = "commit"           // the number of a committed transaction
	fieldRewriteDue  = "rewrite-due"      // all keys must be written again
	fieldLoss        = "loss:"            // + kind: the time and text of a Loss
	fieldLocations   = "locations"        // where the job's database and its copies run
	fieldChallenge   = "challenge"        // the number that a standby wants written to the database
	fieldAnswer      = "answer"           // the last such number that the active worker wrote
	fieldGap         = "gap"              // the mismatch between the staging logs and the database
	fieldLostEntries = "lost-entries"     // the total of lost entries, and the last incident
	fieldMeanings    = "meanings"         // how the mappings interpret their keys
	fieldAcceptance  = "accepted-change:" // + mapping: the config change that an operator has accepted
	fieldStranded    = "stranded"         // other jobs that left consumed entries behind
)

// watchedFields are the fields on which the edit functions passed to Ledger.update base their decisions. If another
// process changes one of them during an update, the update starts over.
var watchedFields = []string{
	fieldPause, fieldDatabase, fieldHalt, fieldAccepted, fieldAcceptedAt, fieldGeneration, fieldCanaries, fieldLoad, fieldLoaded, fieldScan,
	fieldLocations, fieldChallenge,
}

// Control is a snapshot of the control hash.
type Control struct {
	fields map[string]string
	now    int64 // the time of the server, in microseconds
}

// ReadAt returns when the hash was read, by the server's clock.
func (c Control) ReadAt() time.Time { return time.UnixMicro(c.now).UTC() }

// hasDatabase reports whether a worker has recorded its database. If not, the job has never run or Redis has lost the hash.
func (c Control) hasDatabase() bool { return c.Database() != "" }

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

// The layout of the reply of control.lua.
const (
	controlSwapped = iota
	controlTime
	controlFields
	controlReplyLength
)

// swapFields is a compare-and-set on the control hash. expected and changes alternate field names and values. It returns
// the resulting hash, whether or not the changes were applied.
func (l *Ledger) swapFields(ctx context.Context, expected, changes []string) (c Control, swapped bool, err error) {
	reply, err := l.redis.EvalList(ctx, controlScript, controlReplyLength, []string{l.keys.Control}, swapArgs(expected, changes)...)
	if err != nil {
		return Control{}, false, err
	}
	c = l.rememberControl(parseControl(reply[controlTime], reply[controlFields]))
	return c, script.Number(reply[controlSwapped]) == 1, nil
}

// swapArgs returns the arguments for control.lua. The leading count tells the script where the changes begin.
func swapArgs(expected, changes []string) []string {
	return slices.Concat([]string{strconv.Itoa(len(expected))}, expected, changes)
}

// rememberControl keeps a fresh snapshot for recovery in case Redis loses the hash, and signals any new operator requests
// in it. It returns c unchanged.
func (l *Ledger) rememberControl(c Control) Control {
	if c.hasDatabase() {
		l.lastControl.Store(&c)
	}
	l.signalNewRequests(c)
	return c
}

// swapChanged writes those of the given fields whose values differ from seen. It writes nothing and returns false if
// another process has changed one of them since seen was read.
func (l *Ledger) swapChanged(ctx context.Context, seen Control, fields map[string]string) (swapped bool, err error) {
	changed := seen.differingFields(fields)
	if len(changed) == 0 {
		return true, nil
	}
	_, swapped, err = l.swapFields(ctx, fieldPairs(changed, seen.fields), fieldPairs(changed, fields))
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

// tryUpdate is like update, but edit can abort it by returning an error.
func (l *Ledger) tryUpdate(ctx context.Context, edit func(Control) error) (Control, error) {
	c, err := l.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	for {
		next := Control{fields: maps.Clone(c.fields), now: c.now}
		if err := edit(next); err != nil {
			return c, err
		}
		changed := c.differingFields(next.fields)
		if len(changed) == 0 {
			return c, nil
		}
		latest, swapped, err := l.swapFields(ctx, fieldPairs(watchedFields, c.fields), fieldPairs(changed, next.fields))
		if err != nil {
			return Control{}, err
		}
		if swapped {
			return latest, nil
		}
		c = latest
	}
}

// differingFields returns the sorted names of the given fields that have another value in c.
func (c Control) differingFields(fields map[string]string) []string {
	names := slices.Sorted(maps.Keys(fields))
	return slices.DeleteFunc(names, func(name string) bool { return fields[name] == c.fields[name] })
}

// fieldPairs returns each name followed by its value, for swapFields.
func fieldPairs(names []string, values map[string]string) []string {
	pairs := make([]string, 0, 2*len(names))
	for _, name := range names {
		pairs = append(pairs, name, values[name])
	}
	return pairs
}

// raiseField increases a numeric field. It uses the server's clock, so the value grows even if Redis lost the last one.
func (c Control) raiseField(field string) {
	c.fields[field] = strconv.FormatInt(max(c.now, script.Number(c.fields[field])+1), 10)
}
