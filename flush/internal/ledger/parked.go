package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Parked keys and entries are the job's dead-letter queue. Each has a record in the Keys.Parked hash, which
// Ack.Park writes. This file reads those records.

// TruncationMark ends a preview in a Cause that lacks the rest of its text.
const TruncationMark = "..."

// A Cause says why a key, or one of its entries, is parked. Redis keeps it as JSON.
type Cause struct {
	Table  string `json:"table,omitempty"` // the name of the mapping
	Column string `json:"column,omitempty"`
	Reason string `json:"reason"`
	Code   string `json:"code,omitempty"`
	Entry  string `json:"entry,omitempty"` // the ID or escaped name of the entry; noEntry for a whole key

	// Version is the version of the mark that was parked, such as "42D".
	Version string `json:"version"`

	Kind  string `json:"kind,omitempty"`  // the kind of entry; unused for a whole key
	Field string `json:"field,omitempty"` // a preview of the name of a consumed entry
	Value string `json:"value,omitempty"` // a preview of its value

	// Unlisted is set in a summary record, which stands for this many consumed entries. Only the oldest entries get
	// their own records, and a summary's Version holds the ID of the last one that did.
	Unlisted int `json:"unlisted,omitempty"`

	// IsInRedis means that removing the key or entry from Redis resolves the cause.
	IsInRedis bool `json:"in_redis,omitempty"`

	// BlocksDeletes keeps the worker from deleting the key's rows that seem to have no entry in Redis. It is set if
	// this entry's rows are unknown, because they could be among them.
	BlocksDeletes bool `json:"holds_deletes,omitempty"`
}

func (c *Cause) isWholeKey() bool { return c.Entry == noEntry }

func (c *Cause) isStreamEntry() bool { return !c.isWholeKey() && c.Kind == streamEntry }

// noEntry is the Cause.Entry of a key that is parked as a whole.
const noEntry = ""

// The values of Cause.Kind.
const (
	streamEntry = ""      // an entry that is still in its stream
	ItemEntry   = "item"  // a field, member or element that is still in its key
	TakenEntry  = "taken" // a consumed entry, which is parked in the database
)

// ReasonRestored is the reason of a taken entry that only an operator may retry. The releases store this text
// and recognize such entries by it, so it is part of the format and must not change.
const ReasonRestored = "it was on its way when Redis or the database went back in time, and may be written already: retry or drop it"

// A Parked is one field of the Keys.Parked hash.
type Parked struct {
	Cause
	Key         string
	Attempts    int
	First, Last time.Time // the times of the first and the latest attempt
	Stored      string    // the whole value, as it is on Redis
}

// EntryName returns the field, member, list index or stream ID of a parked entry that is still in its key. It
// returns "" for a whole key.
func (p *Parked) EntryName() string {
	// An empty name is stored as "%", to tell it from noEntry. That fails to unescape, and so yields "".
	name, _ := url.PathUnescape(p.Entry)
	return name
}

const entrySeparator = " entry "

// ParkedName returns the field name in the Keys.Parked hash: "orders" for a whole key (id is ""), or
// "orders entry 1712" for one of its entries. An ID contains no space, so it is always the last word.
func ParkedName(key, id string) string {
	if id == noEntry {
		return key
	}
	return key + entrySeparator + id
}

// keyOfParkedName is the reverse of ParkedName: "orders entry 1712" and "1712" give "orders".
func keyOfParkedName(name, id string) string {
	if id == noEntry {
		return name
	}
	return strings.TrimSuffix(name, entrySeparator+id)
}

// EachParked calls visit with all parked keys in chunks, until visit returns an error. It may pass a key twice.
func (l *Ledger) EachParked(ctx context.Context, visit func([]Parked) error) error {
	return l.scanHash(ctx, l.keys.Parked, func(names, values []string) error {
		return visit(parseAllParked(names, values))
	})
}

// FindParked returns the first record that matches, or nil.
func (l *Ledger) FindParked(ctx context.Context, matches func(Parked) bool) (found *Parked, err error) {
	// Returning an error is the only way to end the scan early.
	errFound := errors.New("one record is enough")
	err = l.EachParked(ctx, func(page []Parked) error {
		if i := slices.IndexFunc(page, matches); i >= 0 {
			found = &page[i]
			return errFound
		}
		return nil
	})
	if found != nil {
		return found, nil
	}
	return nil, err
}

// GetParked returns the parked keys with these names. It leaves out those that are not parked.
func (l *Ledger) GetParked(ctx context.Context, names []string) ([]Parked, error) {
	var found []Parked
	for chunk := range slices.Chunk(names, source.MaxKeys) {
		values, err := l.getFields(ctx, l.keys.Parked, chunk...)
		if err != nil {
			return nil, err
		}
		for i, v := range values {
			if stored, ok := v.(string); ok {
				found = append(found, parseParked(chunk[i], stored))
			}
		}
	}
	return found, nil
}

// AddParkedState looks up which keys in a page of marks are also parked, and sets two fields:
//
//   - Mark.HasParkedDelete, if the parked change is a delete. The scripts that mark keys don't read the parked
//     records, so a newer mark would otherwise hide that delete.
//   - Page.Vanished, which lists the parked keys whose rejected values have since disappeared from Redis.
func (l *Ledger) AddParkedState(ctx context.Context, page *Page) error {
	if !page.HasParked {
		return nil
	}
	records, err := l.GetParked(ctx, page.Keys())
	if err != nil {
		return err
	}

	isParkedDelete := make(map[string]bool, len(records))
	for _, record := range records {
		name := ParkedName(record.Key, record.Entry)
		isParkedDelete[name] = Mark{Version: record.Version}.IsDelete()
	}
	for i := range page.Marks {
		mark := &page.Marks[i]
		mark.HasParkedDelete = isParkedDelete[mark.Key]
	}

	// The error is ignored because Vanished is used only for reporting, and the next read would hit it again.
	page.Vanished, _ = l.selectRemoved(ctx, records)
	return nil
}

func parseAllParked(names, values []string) []Parked {
	records := make([]Parked, len(names))
	for i := range names {
		records[i] = parseParked(names[i], values[i])
	}
	return records
}

// parseParked parses a field of the Keys.Parked hash. ack.lua writes the number of attempts, the times of the
// first and last one in microseconds, and the Cause:
//
//	3 1767225600000000 1767225660000000 {"table":"players","reason":"..."}
func parseParked(name, stored string) Parked {
	record := Parked{Stored: stored}

	// The numbers may be missing. A bare Cause can contain spaces too, so it is recognized by its brace.
	causeText := stored
	parts := strings.SplitN(stored, " ", 4)
	hasNumbers := len(parts) == 4 && !strings.HasPrefix(stored, "{")
	if hasNumbers {
		record.Attempts = parseCount(parts[0])
		record.First = time.UnixMicro(script.Number(parts[1])).UTC()
		record.Last = time.UnixMicro(script.Number(parts[2])).UTC()
		causeText = parts[3]
	}

	if err := json.Unmarshal([]byte(causeText), &record.Cause); err != nil {
		// Another program wrote the text, so show it as it is.
		record.Reason = causeText
	}
	record.Key = keyOfParkedName(name, record.Entry)
	return record
}

var presentScript = loadScript("present")

// A ParkedCheck is the result of checking one page of parked keys and entries.
type ParkedCheck struct {
	Removed []Parked // those that expired or were deleted before they were written
	Next    string   // the cursor of the next page, or "" after the last one
	Records int      // the size of the page
	Entries int      // how many of the records needed a request of their own
}

// FindRemovedParked checks one page of parked keys and entries. It skips dirty keys, because their batch knows whether
// the application deleted them. Pass "" as the first cursor. Next is set even after an error.
func (l *Ledger) FindRemovedParked(ctx context.Context, cursor string) (ParkedCheck, error) {
	const firstCursor = "0"
	cursor = cmp.Or(cursor, firstCursor)
	page, err := l.redis.ReadFieldPage(ctx, l.keys.Parked, cursor)
	if err != nil {
		return ParkedCheck{Next: cursor}, err
	}

	records := parseAllParked(page.Fields, page.Values)
	check := ParkedCheck{Next: page.Next, Records: len(records), Entries: len(lists.Filter(records, isEntryInRedis))}
	removed, err := l.selectRemoved(ctx, records)
	if err != nil {
		return check, err
	}
	check.Removed, err = l.withoutDirtyKeys(ctx, removed)
	return check, err
}

func isKeyInRedis(p Parked) bool   { return p.IsInRedis && p.isWholeKey() }
func isEntryInRedis(p Parked) bool { return p.IsInRedis && !p.isWholeKey() }

// selectRemoved returns the records whose key or entry no longer exists in Redis. It checks only the records that a
// removal resolves (Cause.IsInRedis).
func (l *Ledger) selectRemoved(ctx context.Context, records []Parked) ([]Parked, error) {
	keys, err := l.selectRemovedKeys(ctx, lists.Filter(records, isKeyInRedis))
	if err != nil {
		return nil, err
	}
	entries, err := l.selectRemovedEntries(ctx, lists.Filter(records, isEntryInRedis))
	if err != nil {
		return nil, err
	}
	return append(keys, entries...), nil
}

// selectRemovedKeys returns the records whose key no longer exists in Redis.
func (l *Ledger) selectRemovedKeys(ctx context.Context, records []Parked) (removed []Parked, err error) {
	exist, err := l.KeysExist(ctx, lists.Map(records, func(p Parked) string { return p.Key }))
	if err != nil {
		return nil, err
	}
	for i, exists := range exist {
		if !exists {
			removed = append(removed, records[i])
		}
	}
	return removed, nil
}

// selectRemovedEntries returns the records whose entry no longer exists in Redis.
func (l *Ledger) selectRemovedEntries(ctx context.Context, records []Parked) (removed []Parked, err error) {
	calls := lists.Map(records, func(p Parked) source.Call {
		return source.Call{Keys: []string{p.Key}, Args: []string{p.EntryName()}}
	})
	replies, err := l.redis.EvalAll(ctx, presentScript, calls)
	if err != nil {
		return nil, err
	}

	const absent int64 = 0
	for i, reply := range replies {
		if reply == absent {
			removed = append(removed, records[i])
		}
	}
	return removed, nil
}

// withoutDirtyKeys leaves out the records of whole keys that are dirty. It keeps all records of entries.
func (l *Ledger) withoutDirtyKeys(ctx context.Context, records []Parked) ([]Parked, error) {
	if len(records) == 0 {
		return nil, nil
	}

	keys := lists.Map(records, func(p Parked) string { return p.Key })
	versions, err := l.getFields(ctx, l.keys.Versions, keys...)
	if err != nil {
		return nil, err
	}

	var kept []Parked
	for i, version := range versions {
		isDirty := version != nil
		if isDirty && records[i].isWholeKey() {
			continue
		}
		kept = append(kept, records[i])
	}
	return kept, nil
}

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

	// Grace is how much of the time since FirstID isn't lag, because orphans are expected to wait.
	Grace time.Duration `json:"grace,omitempty"`

	// AwaitedScan names a mapping whose next scan some of the entries wait for, and which could use change capture.
	AwaitedScan string `json:"awaited_scan,omitempty"`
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
