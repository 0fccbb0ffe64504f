package ledger

import "context"

// An EntryCount tells readers of Redis about the entries in the lockkeeper_parked table that have no record of their
// own in the Keys.Parked hash. The active worker publishes it.
type EntryCount struct {
	// Epoch identifies the worker that published the count. Workers from early releases publish none, because
	// they list every entry in Redis.
	Epoch int64 `json:"epoch"`

	// Unlisted must be added to the length of Keys.Parked to count everything that is parked. If one summary record
	// there stands for 500 entries, Unlisted is 499.
	Unlisted int `json:"unlisted,omitempty"`

	// Busy describes the entries that are waiting for their rows, by mapping name.
	Busy map[string]BusyList `json:"busy,omitempty"`
}

// A BusyList describes the entries that are waiting for their rows. An ID is roughly when the entry was
// consumed, in µs.
type BusyList struct {
	Entries int   `json:"entries"`
	FirstID int64 `json:"first"`
	LastID  int64 `json:"last"`
}

// Text returns the count as it is stored, or "" if there is nothing to count.
func (n EntryCount) Text() string {
	if n.Unlisted == 0 && len(n.Busy) == 0 {
		return ""
	}
	return encodeRecord(n)
}

// EntryCount returns the count that was published last, possibly by an earlier worker.
func (c Control) EntryCount() EntryCount { return decodeRecord[EntryCount](c.fields[fieldEntries]) }

// RecordEntryCount publishes a count in the control hash.
func (l *Ledger) RecordEntryCount(ctx context.Context, n EntryCount) error {
	return l.setControl(ctx, fieldEntries, n.Text())
}
