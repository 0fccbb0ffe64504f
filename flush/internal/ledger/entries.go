package ledger

import "context"

// An EntryCount is what the worker says about the entries of lockkeeper_parked that the hash parked does not show.
type EntryCount struct {
	Epoch    int64               `json:"epoch"`              // of the worker; those of the first releases show all entries
	Unlisted int                 `json:"unlisted,omitempty"` // parked entries, less the lines that stand for them
	Busy     map[string]BusyList `json:"busy,omitempty"`     // by mapping
}

// A BusyList describes the entries that wait for their rows. An ID is about the time when its entry was taken, in µs.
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

// EntryCount returns the last count of any worker.
func (c Control) EntryCount() EntryCount { return decodeRecord[EntryCount](c.fields[fieldEntries]) }

// RecordEntryCount sets EntryCount.
func (l *Ledger) RecordEntryCount(ctx context.Context, n EntryCount) error {
	return l.setControl(ctx, fieldEntries, n.Text())
}
