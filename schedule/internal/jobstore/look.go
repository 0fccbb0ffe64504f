package jobstore

import (
	"context"
	"strconv"
	"time"
)

// A Snapshot is a job's state, lock holder and recent history, read atomically.
type Snapshot struct {
	State
	Holder    *Holder
	Runs      []Run
	Succeeded *Run      // the last successful run
	Failed    *Run      // the last failure since then; attempts of the latest run count only if they were lost
	Seen      time.Time // when a scheduler last polled the job

	// FirstHandedOver is the earliest of the latest runs that leaders left to their successors at shutdown, or nil.
	// Such runs don't count as Failed.
	FirstHandedOver *Run
}

// Inspect reads a job without modifying it. It returns up to limit history entries, newest first, starting at offset.
func (s *Store) Inspect(ctx context.Context, job string, limit, offset int) (found Snapshot, err error) {
	k := s.Keys(job)
	keys := []string{k.Lock, k.State, k.Runs}
	args := []string{strconv.Itoa(limit), strconv.Itoa(offset)}
	send := s.looks.run
	if limit > 1 { // a page of history is too large to batch
		send = s.looks.runUnbatched
	}

	reply, err := send(ctx, keys, args...)
	if err != nil {
		return found, err
	}

	v, ok := reply.([]any)
	if !ok || len(v) != 8 {
		return found, unexpected(reply)
	}

	now, lockValue, fields, history := v[0], v[1], v[2], v[3]
	succeeded, ttl, failed, handedOver := v[4], v[5], v[6], v[7]
	found.State = parseState(now, fields)
	if value, held := lockValue.(string); held {
		found.Holder = holderOf(value)
	}

	list, _ := history.([]any)
	for _, item := range list {
		if run := parseEntry(item); run != nil {
			found.Runs = append(found.Runs, *run)
		}
	}

	found.Succeeded = parseEntry(succeeded)
	found.Failed = parseEntry(failed)
	found.FirstHandedOver = parseEntry(handedOver)

	if left := number(ttl); left > 0 {
		found.Seen = found.Now.Add(time.Duration(left)*time.Millisecond - stateTTL).UTC()
	}

	return found, nil
}

// parseEntry parses a history entry in a reply. It returns nil if the entry is missing or malformed.
func parseEntry(reply any) *Run {
	text, _ := reply.(string)
	return parseRun(text, historyFormat)
}
