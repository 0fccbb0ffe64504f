package ledger

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// setControl sets fields. The value "" removes a field.
func (l *Ledger) setControl(ctx context.Context, fieldsAndValues ...string) error {
	_, _, err := l.swapFields(ctx, nil, fieldsAndValues)
	return err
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

// watchedFields are the fields on which the edit functions passed to Ledger.update base their decisions. If another
// process changes one of them during an update, the update starts over.
var watchedFields = []string{
	fieldPause, fieldDatabase, fieldHalt, fieldAccepted, fieldAcceptedAt, fieldGeneration, fieldCanaries, fieldLoad, fieldLoaded, fieldScan,
	fieldLocations, fieldChallenge,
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

var controlScript = loadScript("control")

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
