package ledger

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Control is a snapshot of the control hash, which holds a job's state: its database, pauses, halts and
// operator requests. control_fields.go lists the fields.
//
// Copies of a Control share one map. The methods that modify it, such as raiseField, send nothing to Redis:
// they are for the edit functions of Ledger.update, which stores the result.
type Control struct {
	fields map[string]string
	now    int64 // the time of the server, in microseconds
}

// ReadAt returns when the hash was read, by the server's clock.
func (c Control) ReadAt() time.Time { return time.UnixMicro(c.now).UTC() }

// hasDatabase reports whether a worker has recorded its database. If not, the job has never run or Redis has
// lost the hash.
func (c Control) hasDatabase() bool { return c.Database() != "" }

// raiseField sets a field to the server's time in microseconds, or to its value plus one if that is higher.
// Unlike a plain counter, the value grows even if Redis lost the last one.
func (c Control) raiseField(field string) {
	previous := script.Number(c.fields[field])
	c.fields[field] = strconv.FormatInt(max(c.now, previous+1), 10)
}

// ReadControl reads the control hash.
func (l *Ledger) ReadControl(ctx context.Context) (Control, error) {
	// A compare-and-set that expects nothing and changes nothing just returns the hash.
	c, _, err := l.swapFields(ctx, nil, nil)
	return c, err
}

// parseControl reads the replies of TIME and HGETALL, as the scripts return them.
func (l *Ledger) parseControl(timeReply, hashReply any) Control {
	pairs, _ := hashReply.([]any)
	fields := make(map[string]string, len(pairs)/2)
	for i := 0; i+1 < len(pairs); i += 2 {
		name, _ := pairs[i].(string)
		value, _ := pairs[i+1].(string)
		fields[name] = value
	}
	l.resolveHashAliases(fields)
	return Control{fields: fields, now: script.Number(timeReply)}
}

// observeControl is like parseControl, but also keeps the snapshot for recovery in case Redis loses the hash, and
// signals any new operator requests in it.
func (l *Ledger) observeControl(timeReply, hashReply any) Control {
	c := l.parseControl(timeReply, hashReply)
	if c.hasDatabase() {
		l.lastControl.Store(&c)
	}
	l.signalNewRequests(c)
	return c
}

// Workers and operator commands write to the control hash concurrently. There are three ways to do so:
//
//   - setControl writes unconditionally.
//   - swapChanged gives up if another process has changed the same fields.
//   - update reads, edits and writes the hash, and starts over after a conflict.

// setControl sets fields. The value "" removes a field.
func (l *Ledger) setControl(ctx context.Context, fieldsAndValues ...string) error {
	_, _, err := l.swapFields(ctx, nil, fieldsAndValues)
	return err
}

// swapChanged writes those of the given fields whose values differ from seen. It writes nothing and returns
// false if another process has changed one of them since seen was read.
func (l *Ledger) swapChanged(ctx context.Context, seen Control, fields map[string]string) (swapped bool, err error) {
	changed := seen.differingFields(fields)
	if len(changed) == 0 {
		return true, nil
	}

	expected := fieldPairs(changed, seen.fields)
	updates := fieldPairs(changed, fields)
	_, swapped, err = l.swapFields(ctx, expected, updates)
	return swapped, err
}

// watchedFields are the fields on which the edit functions passed to Ledger.update base their decisions. If
// another process changes one of them during an update, the update starts over.
var watchedFields = []string{
	fieldPause,
	fieldDatabase,
	fieldHalt,
	fieldAccepted,
	fieldAcceptedAt,
	fieldGeneration,
	fieldCanaries,
	fieldLoad,
	fieldLoaded,
	fieldScan,
	fieldLocations,
	fieldChallenge,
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
	current, err := l.ReadControl(ctx)
	if err != nil {
		return current, err
	}

	for {
		edited := Control{fields: maps.Clone(current.fields), now: current.now}
		if err := edit(edited); err != nil {
			return current, err
		}
		changed := current.differingFields(edited.fields)
		if len(changed) == 0 {
			return current, nil
		}

		expected := fieldPairs(watchedFields, current.fields)
		updates := fieldPairs(changed, edited.fields)
		latest, swapped, err := l.swapFields(ctx, expected, updates)
		if err != nil {
			return Control{}, err
		}
		if swapped {
			return latest, nil
		}
		current = latest
	}
}

// differingFields returns the sorted names of the given fields that have another value in c.
func (c Control) differingFields(fields map[string]string) []string {
	var names []string
	for name, value := range fields {
		if value != c.fields[name] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// fieldPairs returns each name followed by its value.
func fieldPairs(names []string, values map[string]string) []string {
	pairs := make([]string, 0, 2*len(names))
	for _, name := range names {
		pairs = append(pairs, name, values[name])
	}
	return pairs
}

var controlScript = loadScript("control")

// The layout of the reply of control.lua.
const (
	controlSwapped = iota
	controlTime
	controlFields
	controlReplyLength
)

// swapFields is a compare-and-set on the control hash. expected and updates alternate field names and values.
// It returns the resulting hash, whether or not the updates were applied.
func (l *Ledger) swapFields(ctx context.Context, expected, updates []string) (c Control, swapped bool, err error) {
	args := swapArgs(expected, updates)
	reply, err := l.redis.EvalList(ctx, controlScript, controlReplyLength, []string{l.keys.Control}, args...)
	if err != nil {
		return Control{}, false, err
	}

	c = l.observeControl(reply[controlTime], reply[controlFields])
	return c, script.Number(reply[controlSwapped]) == 1, nil
}

// swapArgs returns the arguments for control.lua. The leading count tells the script where the updates begin.
func swapArgs(expected, updates []string) []string {
	return slices.Concat([]string{strconv.Itoa(len(expected))}, expected, updates)
}
