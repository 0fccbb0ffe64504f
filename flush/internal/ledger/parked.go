package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Cause says why a key, or an entry of a stream, is parked. Redis keeps it as JSON.
type Cause struct {
	Table   string `json:"table,omitempty"`
	Column  string `json:"column,omitempty"`
	Reason  string `json:"reason"`
	Code    string `json:"code,omitempty"`
	Entry   string `json:"entry,omitempty"`
	Version string `json:"version"`

	Kind  string `json:"kind,omitempty"` // of an Entry; "" for one of a stream
	Field string `json:"field,omitempty"`
	Value string `json:"value,omitempty"`

	Unlisted int `json:"unlisted,omitempty"` // how many taken entries without a copy this one stands for

	IsInRedis    bool `json:"in_redis,omitempty"`      // the cause goes when the key or entry leaves Redis
	HoldsDeletes bool `json:"holds_deletes,omitempty"` // the entry keeps its key from deleting rows
}

// The kinds of entries, beside those of streams.
const (
	ItemEntry  = "item"  // a field, member or element that is still in its key
	TakenEntry = "taken" // an item that is parked in the database
)

// ReasonRestored is the reason of a taken entry that only an operator may retry. The releases store this text and
// recognize such entries by it, so it is part of the format and must not change.
const ReasonRestored = "it was on its way when Redis or the database went back in time, and may be written already: retry or drop it"

// A Parked is one field of the hash parked. flush.Parked describes its parts.
type Parked struct {
	Cause
	Key         string
	Attempts    int
	First, Last time.Time
	Stored      string // the whole value, as it is on Redis
}

// ParkedName returns the name of a parked key, or of a stream's parked entry with this ID. An
// ID has no space, so the last word tells the two apart.
func ParkedName(key, id string) string {
	if id == "" {
		return key
	}
	return key + " entry " + id
}

// parseParked parses the text that ack.lua has written: "times us-first us-last JSON".
func parseParked(name, stored string) Parked {
	p := Parked{Key: name, Stored: stored}
	parts := strings.SplitN(stored, " ", 4)
	text := stored
	if len(parts) == 4 && !strings.HasPrefix(stored, "{") {
		p.Attempts = parseCount(parts[0])
		p.First = time.UnixMicro(script.Number(parts[1])).UTC()
		p.Last = time.UnixMicro(script.Number(parts[2])).UTC()
		text = parts[3]
	}
	if err := json.Unmarshal([]byte(text), &p.Cause); err != nil {
		p.Reason = text // another program wrote the text
	}
	if p.Entry != "" {
		p.Key = strings.TrimSuffix(name, ParkedName("", p.Entry))
	}
	return p
}

// EachParked calls f with all parked keys, some at a time, until f returns an error. It may pass a key twice.
func (l *Ledger) EachParked(ctx context.Context, f func([]Parked) error) error {
	return l.scanHash(ctx, l.keys.Parked, func(names, values []string) error {
		list := make([]Parked, len(names))
		for i := range names {
			list[i] = parseParked(names[i], values[i])
		}
		return f(list)
	})
}

// EntryName returns the field, member, position or ID of a parked entry that is not taken, or "" for a whole key.
func (p *Parked) EntryName() string {
	name, _ := url.PathUnescape(p.Entry) // it fails only for %, which stands for the empty name
	return name
}

var presentScript = loadScript("present")

// FindRemovedParked looks at some parked keys and entries, from a cursor on, and returns those whose cause has left Redis.
// It leaves a marked key to its batch, which knows whether the application has deleted it. The cursor is "" at the beginning.
func (l *Ledger) FindRemovedParked(ctx context.Context, cursor string) (removed []Parked, next string, err error) {
	names, values, next, err := l.readHashPage(ctx, l.keys.Parked, cmp.Or(cursor, "0"))
	if err != nil {
		return nil, next, err
	}
	list := make([]Parked, len(names))
	for i := range names {
		list[i] = parseParked(names[i], values[i])
	}
	list, err = l.selectRemoved(ctx, list)
	if err != nil || len(list) == 0 {
		return nil, next, err
	}
	versions, err := l.getFields(ctx, l.keys.Versions, lists.Map(list, func(p Parked) string { return p.Key })...)
	for i, version := range versions {
		if version == nil || list[i].Entry != "" {
			removed = append(removed, list[i])
		}
	}
	return removed, next, err
}

// selectRemoved returns those of some parked keys and entries whose cause has left Redis.
func (l *Ledger) selectRemoved(ctx context.Context, list []Parked) (removed []Parked, err error) {
	list = slices.DeleteFunc(slices.Clone(list), func(p Parked) bool { return !p.IsInRedis })
	if len(list) == 0 {
		return nil, nil
	}
	replies, err := l.redis.EvalAll(ctx, presentScript, lists.Map(list, func(p Parked) source.Call {
		if p.Entry == "" {
			return source.Call{Keys: []string{p.Key}}
		}
		return source.Call{Keys: []string{p.Key}, Args: []string{p.EntryName()}}
	}))
	for i := 0; i < len(replies) && err == nil; i++ {
		if replies[i] == int64(0) {
			removed = append(removed, list[i])
		}
	}
	return removed, err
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

// RetryParked marks those of the names again that are still parked, as changed or deleted like before. It returns
// how many had no mark.
func (l *Ledger) RetryParked(ctx context.Context, names []string) (marked int, err error) {
	for chunk := range slices.Chunk(names, source.MaxKeys) {
		list, err := l.GetParked(ctx, chunk)
		if err != nil {
			return marked, err
		}
		requested, err := l.storeRequests(ctx, actionRetry, list)
		if marked += requested; err != nil {
			return marked, err
		}
		n, err := l.markParked(ctx, slices.DeleteFunc(list, func(p Parked) bool { return p.Kind == TakenEntry }))
		if marked += n; err != nil {
			return marked, err
		}
	}
	return marked, nil
}

func (l *Ledger) markParked(ctx context.Context, list []Parked) (int, error) {
	keys, ops := make([]string, len(list)), make([]string, len(list))
	var entries []Position
	for i, p := range list {
		keys[i], ops[i] = p.Key, strings.ToLower(opUpdate)
		if (Mark{Version: p.Version}).IsDelete() {
			ops[i] = strings.ToLower(opDelete)
		}
		if p.Entry != "" && p.Kind == "" { // the worker also writes the later entries again, which changes nothing
			entries = append(entries, Position{p.Key, p.Entry})
		}
	}
	err := l.RewindStreams(ctx, entries...)
	if err == nil && slices.ContainsFunc(list, func(p Parked) bool { return p.Entry != "" }) {
		err = l.RequestRewrite(ctx)
	}
	if err != nil {
		return 0, err
	}
	return l.markKeys(ctx, "", keys, ops)
}

// DropParked forgets up to source.MaxKeys parked keys, unless they were parked again since they were read. It
// returns how many it has forgotten. It marks the key of an entry that holds back deletes, so that the worker parks it again.
func (l *Ledger) DropParked(ctx context.Context, list []Parked) (int, error) {
	if _, err := l.storeRequests(ctx, actionDrop, list); err != nil {
		return 0, err
	}
	args := []string{"drop"}
	var holding []string
	for _, p := range list {
		args = append(args, ParkedName(p.Key, p.Entry), p.Stored)
		if parseParked("", p.Stored).HoldsDeletes {
			holding = append(holding, p.Key)
		}
	}
	if err := l.markAnyway(ctx, holding); err != nil {
		return 0, err
	}
	dropped, err := l.redis.Eval(ctx, pickScript, []string{l.keys.Parked}, args...)
	return parseCount(dropped), err
}

// InheritParkedDeletes adds the deletes of parked keys to their marks, because the scripts that mark can't see them.
// It also sets Vanished.
func (l *Ledger) InheritParkedDeletes(ctx context.Context, p *Page) error {
	if !p.HasParked {
		return nil
	}
	found, err := l.GetParked(ctx, p.Keys())
	deleted := make(map[string]bool, len(found))
	for _, parked := range found {
		deleted[ParkedName(parked.Key, parked.Entry)] = strings.HasSuffix(parked.Version, opDelete)
	}
	for i := range p.Marks {
		p.Marks[i].HasParkedDelete = deleted[p.Marks[i].Key]
	}
	p.Vanished, _ = l.selectRemoved(ctx, found) // only a report needs it, and the read that follows meets the same trouble
	return err
}
