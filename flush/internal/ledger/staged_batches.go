package ledger

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A parcel has the items that one script has taken from keys of the application. It stays in their slot until the
// database has them. The parcels of a slot form a chain, and the database records its position in that chain.

var (
	takeScript    = loadScript("take")
	parcelsScript = loadScript("parcels")
	untakenScript = loadScript("untaken")
)

// A ParcelID is a generation, a dash, a random text and the stamp of flushstate.StampBatch. The generation is
// Control.Generation at the time of the take. An ID has up to 74 bytes, so that a position fits into its column.
type ParcelID string

// NoParcel comes before the first parcel of a slot.
const NoParcel ParcelID = "0"

// Generation returns the first part of the ID.
func (id ParcelID) Generation() int64 {
	text, _, _ := strings.Cut(string(id), "-")
	return script.Number(text)
}

// A Pick names a key to take from, and its fields or members if these are the items.
type Pick struct {
	Key   string
	Names []string // different ones
}

// A Take is a request for a new parcel.
type Take struct {
	Slot       int
	After      ParcelID // the newest parcel of the slot
	Written    ParcelID // the one that the database has before the new one; After, unless a mismatch was accepted
	Generation int64
	Now        time.Time // by the clock of Redis
	Mapper     *rows.Mapper
	Oldest     string // the end of a list
	Group      string // the consumer group of a stream whose acknowledged entries are left out
	Picks      []Pick // of different keys in the slot
	MaxItems   int
}

// Taken is the result of a Take.
type Taken struct {
	IsOutdated bool // After is not the newest parcel, so nothing was taken
	ID         ParcelID
	Items      []rows.Item // without any, there is no new parcel
	Bytes      int
	Done       int           // so many of the picks are finished
	Left       int           // the names, elements or entries that are left of the next pick at most; 0 if it was not begun
	Idle       int           // counters at 0, and streams without a new entry
	Lagging    *LaggingGroup // nil if there is none
	Misfits    []Misfit
}

// A LaggingGroup is a consumer group for which a stream keeps many entries.
type LaggingGroup struct{ Stream, Group string }

// A Misfit is a key that stays in Redis, because it does not fit its mapping.
type Misfit struct {
	Key    string
	Reason string // for rows.Mapper.RefuseMisfit
}

func (l *Ledger) parcelsKey(slot int) string {
	if slot == source.OwnSlot {
		return l.keys.Parcels
	}
	return l.redis.KeyInSlot(uint16(slot), "lk-parcels")
}

// TakeParcels moves items into new parcels, each in another slot, and returns when no failover can bring them back into
// their keys. A take whose values exceed the budget does nothing. After an error, the parcels may exist.
func (l *Ledger) TakeParcels(ctx context.Context, takes []*Take, budget *source.Budget) ([]Taken, error) {
	results := make([]Taken, len(takes))
	replies, err := budget.Send(len(takes), func(shares []source.Share) ([]any, error) {
		calls := make([]source.Call, len(shares))
		for i, share := range shares {
			t := takes[share.Index]
			id := strconv.FormatInt(max(t.Generation, t.After.Generation()), 10) + "-" + rand.Text()[:10]
			calls[i] = l.takeCall(t, ParcelID(flushstate.StampBatch(id, string(t.Written), t.Now)), share)
		}
		return l.redis.EvalReplicated(ctx, takeScript, parcelsScript, calls)
	})
	for i := 0; err == nil && i < len(takes); i++ {
		err = results[i].parse(replies[i])
	}
	return results, err
}

func (l *Ledger) takeCall(t *Take, id ParcelID, share source.Share) source.Call {
	keys, kind := []string{l.parcelsKey(t.Slot)}, t.Mapper.Kind()
	args := []string{string(t.After), string(id), kind, strconv.Itoa(t.MaxItems), share.Argument()}
	if t.Mapper.KeepsKeys {
		args[2] += " keep"
	}
	switch kind {
	case rows.Stream:
		args = append(args, t.Group)
	case rows.List:
		args = append(args, t.Oldest)
	case rows.Hash:
		fields, finding := t.Mapper.TakenFields()
		args = append(append(args, strconv.Itoa(finding)+" "+markCarriers(t.Mapper, fields)+" "+t.Mapper.SpellLookups(fields)), fields...)
	}
	for _, p := range t.Picks {
		if keys = append(keys, p.Key); len(p.Names) > 0 {
			args = append(append(args, strconv.Itoa(len(p.Names))), p.Names...)
		}
	}
	return source.Call{Keys: keys, Args: args}
}

// takeReplyLength is how many values take.lua returns if it has looked at the keys.
const takeReplyLength = 8

// parse reads a reply of take.lua.
func (t *Taken) parse(reply any) (err error) {
	t.IsOutdated = reply == nil
	if t.IsOutdated || source.IsOverShare(reply) {
		return nil
	}
	v, _ := reply.([]any)
	if len(v) != takeReplyLength {
		return source.UnexpectedReply(reply)
	}
	parcel, _ := v[0].(string)
	id, _ := v[6].(string)
	*t = Taken{ID: ParcelID(id), Bytes: len(parcel), Done: parseCount(v[1]), Left: parseCount(v[2]), Idle: parseCount(v[4])}
	for pairs := script.Texts(v[3]); len(pairs) >= 2; pairs = pairs[2:] {
		t.Misfits = append(t.Misfits, Misfit{Key: pairs[0], Reason: pairs[1]})
	}
	if names := script.Texts(v[5]); len(names) == 2 {
		t.Lagging = &LaggingGroup{Stream: names[0], Group: names[1]}
	}
	if parcel != "" {
		t.Items, err = parseParcel(parcel)
	}
	return err
}

// markCarriers returns a letter for each field: j if it is taken only if its JSON has a column's value, and otherwise a.
func markCarriers(m *rows.Mapper, fields []string) (letters string) {
	for _, field := range fields {
		if m.IsOnlyCarrier(field) {
			letters += "j"
		} else {
			letters += "a"
		}
	}
	return letters
}

// Untaken are entries of a stream that a take would move into parcels.
type Untaken struct {
	Items  []rows.Item
	Next   string // the ID after which more may follow, or ""
	Misfit string // as Misfit.Reason, or ""
}

// ReadUntaken reads entries of a stream after an ID, or with "" the first ones that are not taken. It writes nothing.
func (l *Ledger) ReadUntaken(ctx context.Context, key, group, after string) (Untaken, error) {
	v, err := l.redis.EvalList(ctx, untakenScript, 3, []string{key}, group, after, strconv.Itoa(source.MaxKeys), strconv.Itoa(source.MaxScriptBytes))
	if err != nil {
		return Untaken{}, err
	}
	texts := script.Texts(v[:2])
	return Untaken{Items: rows.AppendItems(nil, rows.Stream, key, script.Texts(v[2])), Misfit: texts[0], Next: texts[1]}, nil
}

// parseParcel parses the text that take.lua has made.
func parseParcel(parcel string) ([]rows.Item, error) {
	head, body, _ := strings.Cut(parcel, "\n")
	kind, sizes, _ := strings.Cut(head, " ")
	count := strings.Count(sizes, " ")
	expected := max(count-strings.Count(sizes, " -"), 1) // the texts that are no names of keys
	if kind == rows.Field || kind == rows.SortedSet {
		expected /= 2
	}
	items, texts, key := make([]rows.Item, 0, min(expected, source.MaxItems)), make([]string, 0, count), ""
	for word := range strings.SplitSeq(sizes, " ") {
		size, err := strconv.Atoi(word)
		switch {
		case err != nil || max(size, -1-size) > len(body):
			return nil, fmt.Errorf("flush: a staged batch on Redis is missing or damaged: %.40q", parcel)
		case size < 0:
			items = rows.AppendItems(items, kind, key, slices.Clip(texts))
			key, body, texts = body[:-1-size], body[-1-size:], texts[len(texts):]
		default:
			texts, body = append(texts, body[:size]), body[size:]
		}
	}
	return rows.AppendItems(items, kind, key, texts), nil
}

// A Chain has the last dropped parcel of a slot, and then those that Redis still has, from old to new.
type Chain []ParcelID

// Newest returns the last ID.
func (c Chain) Newest() ParcelID { return c[len(c)-1] }

func parseChain(reply any) Chain {
	text, _ := reply.(string)
	return lists.Map(strings.Split(cmp.Or(text, string(NoParcel)), " "), func(id string) ParcelID { return ParcelID(id) })
}

// ReadChains returns the chain of each slot. It writes nothing.
func (l *Ledger) ReadChains(ctx context.Context, slots []int) ([]Chain, error) {
	keys := lists.Map(slots, l.parcelsKey)
	replies, err := l.redis.EvalEach(ctx, pickScript, keys, func(int) []string { return []string{"get", "ids"} })
	chains := make([]Chain, len(replies))
	for i, reply := range replies {
		ids, _ := reply.([]any)
		if len(ids) != 1 {
			return nil, source.UnexpectedReply(reply)
		}
		chains[i] = parseChain(ids[0])
	}
	return chains, err
}

// A ParcelRef names a parcel in its slot.
type ParcelRef struct {
	Slot int
	ID   ParcelID
}

// DropParcels drops parcels that the database has, each in another slot, and all before them. It returns the chains.
func (l *Ledger) DropParcels(ctx context.Context, written []ParcelRef) ([]Chain, error) {
	replies, err := l.redis.EvalAll(ctx, parcelsScript, lists.Map(written, l.dropCall))
	return lists.Map(replies, parseChain), err
}

// ConfirmChains is DropParcels, and returns when no failover can lose the other parcels. An empty ID drops nothing.
func (l *Ledger) ConfirmChains(ctx context.Context, written []ParcelRef) ([]Chain, error) {
	replies, err := l.redis.EvalReplicated(ctx, parcelsScript, parcelsScript, lists.Map(written, l.dropCall))
	return lists.Map(replies, parseChain), err
}

func (l *Ledger) dropCall(parcel ParcelRef) source.Call {
	return source.Call{Keys: []string{l.parcelsKey(parcel.Slot)}, Args: []string{string(parcel.ID)}}
}

// ReadParcels returns the items of parcels.
func (l *Ledger) ReadParcels(ctx context.Context, parcels []ParcelRef) (map[ParcelRef][]rows.Item, error) {
	items := make(map[ParcelRef][]rows.Item, len(parcels))
	for len(parcels) > 0 {
		// The parcels of one slot may all be large, so a pipeline has only one of each.
		var calls []source.Call
		var now, later []ParcelRef
		for i, parcel := range parcels {
			if i > 0 && parcel.Slot == parcels[i-1].Slot {
				later = append(later, parcel)
				continue
			}
			now = append(now, parcel)
			calls = append(calls, source.Call{Keys: []string{l.parcelsKey(parcel.Slot)}, Args: []string{"get", string(parcel.ID)}})
		}
		replies, err := l.redis.EvalAll(ctx, pickScript, calls)
		for i := 0; err == nil && i < len(now); i++ {
			items[now[i]], err = parseParcel(strings.Join(script.Texts(replies[i]), ""))
		}
		if err != nil {
			return nil, err
		}
		parcels = later
	}
	return items, nil
}

// HasTaken reports whether the job may have parcels, or entries that are parked in the database.
func (c Control) HasTaken() bool { return c.fields[fieldTakes] != "" }

// RecordTaking sets HasTaken.
func (l *Ledger) RecordTaking(ctx context.Context, hasTaken bool) error {
	return l.setControl(ctx, fieldTakes, map[bool]string{true: "1"}[hasTaken])
}

// HasFit reports whether a mapping has ever taken an item with these patterns.
func (c Control) HasFit(name, patterns string) bool { return c.fields[fieldFits+name] == patterns }

// RecordFit sets HasFit.
func (l *Ledger) RecordFit(ctx context.Context, name, patterns string) error {
	return l.setControl(ctx, fieldFits+name, patterns)
}
