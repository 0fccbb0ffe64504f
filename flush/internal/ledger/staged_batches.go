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

// A mapping with take removes what it writes from Redis. A script first moves the items from the application's keys into
// a staged batch, in the same cluster slot. The batch stays there until the database has it. The staged batches of a slot
// form its staging log, and the database records how far it has come in that log, so each item is written once.

var (
	takeScript       = loadScript("take")
	stagingLogScript = loadScript("staging_log")
	untakenScript    = loadScript("untaken")
)

// A StagedID names a staged batch. It is a generation, a dash, a random text, and the counters of flushstate.StampBatch.
// The generation changes whenever a loss of data is accepted. An ID has up to 74 bytes, so that it fits its column.
type StagedID string

// NoStagedBatch comes before the first staged batch of a slot.
const NoStagedBatch StagedID = "0"

// Generation returns the first part of the ID.
func (id StagedID) Generation() int64 {
	text, _, _ := strings.Cut(string(id), "-")
	return script.Number(text)
}

// A Pick names a key to take from, and its fields or members if these are the items.
type Pick struct {
	Key   string
	Names []string // different ones
}

// A Take is a request for a new staged batch.
type Take struct {
	Slot       int
	After      StagedID // the newest staged batch of the slot
	Written    StagedID // the batch that the database gets before the new one; After, unless a loss was accepted
	Generation int64
	Now        time.Time // by the clock of Redis
	Mapper     *rows.Mapper
	Oldest     string // for a list: the end that has the oldest element
	Group      string // the consumer group of a stream whose acknowledged entries are left out
	Picks      []Pick // of different keys in the slot
	MaxItems   int
}

// Taken is the result of a Take.
type Taken struct {
	IsOutdated bool // After is not the newest staged batch, so nothing was taken
	ID         StagedID
	Items      []rows.Item // without any, there is no new staged batch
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

func (l *Ledger) stagingLogKey(slot int) string {
	if slot == source.OwnSlot {
		return l.keys.StagingLog
	}
	return l.redis.KeyInSlot(uint16(slot), "lk-parcels")
}

// StageBatches moves items into new staged batches, each in another slot, and returns when no failover can bring them
// back into their keys. A take whose values exceed the budget does nothing. After an error, the staged batches may exist.
func (l *Ledger) StageBatches(ctx context.Context, takes []*Take, budget *source.Budget) ([]Taken, error) {
	results := make([]Taken, len(takes))
	replies, err := budget.Send(len(takes), func(shares []source.Share) ([]any, error) {
		calls := make([]source.Call, len(shares))
		for i, share := range shares {
			t := takes[share.Index]
			// The generations in a staging log never fall.
			id := strconv.FormatInt(max(t.Generation, t.After.Generation()), 10) + "-" + rand.Text()[:10]
			calls[i] = l.takeCall(t, StagedID(flushstate.StampBatch(id, string(t.Written), t.Now)), share)
		}
		return l.redis.EvalReplicated(ctx, takeScript, stagingLogScript, calls)
	})
	for i := 0; err == nil && i < len(takes); i++ {
		err = results[i].parse(replies[i])
	}
	return results, err
}

// takeCall builds the request for one take. The head of lua/take.lua describes the arguments, which depend on the kind of key.
func (l *Ledger) takeCall(t *Take, id StagedID, share source.Share) source.Call {
	keys, kind := []string{l.stagingLogKey(t.Slot)}, t.Mapper.Kind()
	args := []string{string(t.After), string(id), kind, strconv.Itoa(t.MaxItems), share.Argument()}
	if t.Mapper.KeepsKeys {
		args[2] += " keep" // after the kind, as in "hash keep"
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
	if t.IsOutdated || source.IsOverShare(reply) { // the script has taken nothing
		return nil
	}
	v, _ := reply.([]any)
	if len(v) != takeReplyLength {
		return source.UnexpectedReply(reply)
	}
	staged, _ := v[0].(string)
	id, _ := v[6].(string)
	*t = Taken{ID: StagedID(id), Bytes: len(staged), Done: parseCount(v[1]), Left: parseCount(v[2]), Idle: parseCount(v[4])}
	for pairs := script.Texts(v[3]); len(pairs) >= 2; pairs = pairs[2:] {
		t.Misfits = append(t.Misfits, Misfit{Key: pairs[0], Reason: pairs[1]})
	}
	if names := script.Texts(v[5]); len(names) == 2 {
		t.Lagging = &LaggingGroup{Stream: names[0], Group: names[1]}
	}
	if staged != "" {
		t.Items, err = parseStaged(staged)
	}
	return err
}

// markCarriers returns a letter for each field of a hash. It is j for a carrier, which is a field that is taken only if
// its JSON has a column's value, and a for a field that is always taken.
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

// Untaken are entries of a stream that a take would move into staged batches.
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

// parseStaged parses a staged batch. Its first line has the kind of its keys, and the length of each text that follows. A
// negative number, -1-length, stands for the name of a key, to which the next texts belong. For example, "list -5 1 2\njobsabb" has
// the key jobs with the elements a and bb.
func parseStaged(staged string) ([]rows.Item, error) {
	head, body, _ := strings.Cut(staged, "\n")
	kind, sizes, _ := strings.Cut(head, " ")
	count := strings.Count(sizes, " ")
	expected := max(count-strings.Count(sizes, " -"), 1) // the texts that are no names of keys
	if kind == rows.Field || kind == rows.SortedSet {
		expected /= 2 // such an item has two texts: its name and its value
	}
	items, texts, key := make([]rows.Item, 0, min(expected, source.MaxItems)), make([]string, 0, count), ""
	for word := range strings.SplitSeq(sizes, " ") {
		size, err := strconv.Atoi(word)
		switch {
		case err != nil || max(size, -1-size) > len(body):
			return nil, fmt.Errorf("flush: a staged batch on Redis is missing or damaged: %.40q", staged)
		case size < 0:
			items = rows.AppendItems(items, kind, key, slices.Clip(texts))
			key, body, texts = body[:-1-size], body[-1-size:], texts[len(texts):]
		default:
			texts, body = append(texts, body[:size]), body[size:]
		}
	}
	return rows.AppendItems(items, kind, key, texts), nil
}

// A StagingLog has the last dropped staged batch of a slot, and then those that Redis still has, from old to new.
type StagingLog []StagedID

// HasBatches reports whether Redis still has a staged batch of the slot.
func (c StagingLog) HasBatches() bool { return len(c) > 1 }

// Newest returns the last ID.
func (c StagingLog) Newest() StagedID { return c[len(c)-1] }

func parseStagingLog(reply any) StagingLog {
	text, _ := reply.(string)
	return lists.Map(strings.Split(cmp.Or(text, string(NoStagedBatch)), " "), func(id string) StagedID { return StagedID(id) })
}

// ReadStagingLogs returns the staging log of each slot. It writes nothing.
func (l *Ledger) ReadStagingLogs(ctx context.Context, slots []int) ([]StagingLog, error) {
	keys := lists.Map(slots, l.stagingLogKey)
	replies, err := l.redis.EvalEach(ctx, pickScript, keys, func(int) []string { return []string{"get", "ids"} })
	stagingLogs := make([]StagingLog, len(replies))
	for i, reply := range replies {
		ids, _ := reply.([]any)
		if len(ids) != 1 {
			return nil, source.UnexpectedReply(reply)
		}
		stagingLogs[i] = parseStagingLog(ids[0])
	}
	return stagingLogs, err
}

// A StagedRef names a staged batch in its slot.
type StagedRef struct {
	Slot int
	ID   StagedID
}

// DropStaged drops staged batches that the database has, each in another slot, and all before them. It returns the
// staging logs.
func (l *Ledger) DropStaged(ctx context.Context, written []StagedRef) ([]StagingLog, error) {
	replies, err := l.redis.EvalAll(ctx, stagingLogScript, lists.Map(written, l.dropCall))
	return lists.Map(replies, parseStagingLog), err
}

// ConfirmStagingLogs is DropStaged, and returns when no failover can lose the other staged batches. An empty ID drops
// nothing.
func (l *Ledger) ConfirmStagingLogs(ctx context.Context, written []StagedRef) ([]StagingLog, error) {
	replies, err := l.redis.EvalReplicated(ctx, stagingLogScript, stagingLogScript, lists.Map(written, l.dropCall))
	return lists.Map(replies, parseStagingLog), err
}

func (l *Ledger) dropCall(staged StagedRef) source.Call {
	return source.Call{Keys: []string{l.stagingLogKey(staged.Slot)}, Args: []string{string(staged.ID)}}
}

// ReadStaged returns the items of staged batches.
func (l *Ledger) ReadStaged(ctx context.Context, stagedBatches []StagedRef) (map[StagedRef][]rows.Item, error) {
	items := make(map[StagedRef][]rows.Item, len(stagedBatches))
	for len(stagedBatches) > 0 {
		// The staged batches of one slot may all be large, so a pipeline has only one of each.
		var calls []source.Call
		var now, later []StagedRef
		for i, staged := range stagedBatches {
			if i > 0 && staged.Slot == stagedBatches[i-1].Slot {
				later = append(later, staged)
				continue
			}
			now = append(now, staged)
			calls = append(calls, source.Call{Keys: []string{l.stagingLogKey(staged.Slot)}, Args: []string{"get", string(staged.ID)}})
		}
		replies, err := l.redis.EvalAll(ctx, pickScript, calls)
		for i := 0; err == nil && i < len(now); i++ {
			items[now[i]], err = parseStaged(strings.Join(script.Texts(replies[i]), ""))
		}
		if err != nil {
			return nil, err
		}
		stagedBatches = later
	}
	return items, nil
}

// HasTaken reports whether the job may have staged batches, or entries that are parked in the database.
func (c Control) HasTaken() bool { return c.fields[fieldTakes] != "" }

// RecordTaking sets HasTaken.
func (l *Ledger) RecordTaking(ctx context.Context, hasTaken bool) error {
	return l.setControl(ctx, fieldTakes, map[bool]string{true: "1"}[hasTaken]) // false gives ""
}

// HasFit reports whether these patterns of a mapping have matched items before, even if none was taken.
func (c Control) HasFit(name, patterns string) bool { return c.fields[fieldFits+name] == patterns }

// RecordFit sets HasFit.
func (l *Ledger) RecordFit(ctx context.Context, name, patterns string) error {
	return l.setControl(ctx, fieldFits+name, patterns)
}
