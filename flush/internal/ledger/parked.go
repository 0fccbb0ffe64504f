package ledger

import (
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Parked keys and entries are the job's dead-letter queue. Each has a record in the Keys.Parked hash, which Ack.Park writes.
// This file reads those records, and retries or drops them.

// A Cause says why a key, or an entry of a stream, is parked. Redis keeps it as JSON.
type Cause struct {
	Table   string `json:"table,omitempty"` // the name of the mapping
	Column  string `json:"column,omitempty"`
	Reason  string `json:"reason"`
	Code    string `json:"code,omitempty"`
	Entry   string `json:"entry,omitempty"` // the ID or escaped name of the entry; noEntry for a whole key
	Version string `json:"version"`

	Kind  string `json:"kind,omitempty"` // the kind of entry; unused for a whole key
	Field string `json:"field,omitempty"`
	Value string `json:"value,omitempty"`

	Unlisted int `json:"unlisted,omitempty"` // how many entries a summary record represents; see parked_requests.go

	IsInRedis     bool `json:"in_redis,omitempty"`      // removing the key or entry from Redis resolves the cause
	BlocksDeletes bool `json:"holds_deletes,omitempty"` // the entry's rows are unknown, so no row of its key may be deleted as surplus
}

func (c *Cause) isWholeKey() bool { return c.Entry == noEntry }

func (c *Cause) isStreamEntry() bool { return !c.isWholeKey() && c.Kind == streamEntry }

// noEntry is the Cause.Entry of a key that is parked as a whole.
const noEntry = ""

// The values of Cause.Kind.
const (
	streamEntry = ""      // an entry that is still in its stream
	ItemEntry   = "item"  // a field, member or element that is still in its key
	TakenEntry  = "taken" // an item that is parked in the database
)

// ReasonRestored is the reason of a taken entry that only an operator may retry. The releases store this text and
// recognize such entries by it, so it is part of the format and must not change.
const ReasonRestored = "it was on its way when Redis or the database went back in time, and may be written already: retry or drop it"

// A Parked is one field of the Keys.Parked hash.
type Parked struct {
	Cause
	Key         string
	Attempts    int
	First, Last time.Time // the times of the first and the latest attempt
	Stored      string    // the whole value, as it is on Redis
}

// ParkedName returns the field name in the Keys.Parked hash: "orders" for a whole key (id is ""), or "orders entry 1712"
// for one of its entries. An ID contains no space, so it is always the last word.
func ParkedName(key, id string) string {
	if id == noEntry {
		return key
	}
	return key + " entry " + id
}

// parseParked parses a field of the Keys.Parked hash. ack.lua writes the number of attempts, the times of the first and
// last one in microseconds, and the Cause:
//
//	3 1767225600000000 1767225660000000 {"table":"players","reason":"..."}
func parseParked(name, stored string) Parked {
	p := Parked{Key: name, Stored: stored}
	parts := strings.SplitN(stored, " ", 4)
	text := stored
	isBareJSON := strings.HasPrefix(stored, "{") // a Cause without the three numbers may contain spaces too
	if len(parts) == 4 && !isBareJSON {
		p.Attempts = parseCount(parts[0])
		p.First = time.UnixMicro(script.Number(parts[1])).UTC()
		p.Last = time.UnixMicro(script.Number(parts[2])).UTC()
		text = parts[3]
	}
	if err := json.Unmarshal([]byte(text), &p.Cause); err != nil {
		p.Reason = text // another program wrote the text
	}
	if !p.isWholeKey() {
		p.Key = strings.TrimSuffix(name, ParkedName("", p.Entry)) // "orders entry 1712" becomes "orders"
	}
	return p
}

func parseAllParked(names, values []string) []Parked {
	list := make([]Parked, len(names))
	for i := range names {
		list[i] = parseParked(names[i], values[i])
	}
	return list
}

// EachParked calls f with all parked keys in chunks, until f returns an error. It may pass a key twice.
func (l *Ledger) EachParked(ctx context.Context, f func([]Parked) error) error {
	return l.scanHash(ctx, l.keys.Parked, func(names, values []string) error {
		return f(parseAllParked(names, values))
	})
}

// EntryName returns the field, member, position or ID of a parked entry that is not taken, or "" for a whole key.
func (p *Parked) EntryName() string {
	name, _ := url.PathUnescape(p.Entry) // an empty name is stored as "%", which fails to unescape and so yields ""
	return name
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

// AddParkedState adds what the parked records say about a page's keys: Mark.HasParkedDelete and Page.Vanished. The
// scripts that mark keys don't read those records, so a newer mark would otherwise hide a parked delete.
func (l *Ledger) AddParkedState(ctx context.Context, p *Page) error {
	if !p.HasParked {
		return nil
	}
	found, err := l.GetParked(ctx, p.Keys())
	if err != nil {
		return err
	}
	deleted := make(map[string]bool, len(found))
	for _, parked := range found {
		deleted[ParkedName(parked.Key, parked.Entry)] = strings.HasSuffix(parked.Version, opDelete)
	}
	for i := range p.Marks {
		p.Marks[i].HasParkedDelete = deleted[p.Marks[i].Key]
	}
	p.Vanished, _ = l.selectRemoved(ctx, found) // used only for reporting, and the next read would hit the same error
	return nil
}
