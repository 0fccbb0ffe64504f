package ledger

import (
	"context"
	"embed"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

func loadScript(name string) *script.Script { return script.New(script.Text(luaFiles, name)) }

var (
	fieldsScript = loadScript("fields")
	pickScript   = loadScript("pick")
)

// Keys are the names of the job's keys. flush.Keys describes them.
type Keys struct {
	Dirty, Versions, Clock, Changed, Deleted, Epoch, Parked, Waiting, Cursors, Control, Members, StagingLog, Requests, Listed string

	Registry string // is shared by all jobs with the same prefix

	Digests, Held func(table string) string
}

// A Ledger reads and writes the records of one job. It is safe for concurrent use.
type Ledger struct {
	redis  *source.Redis
	keys   Keys
	tables []string

	// deferredSets are the sorted sets of marks that are put aside: first those whose rows wait for other rows,
	// and then for each table those from the times when its mapping was paused.
	deferredSets []string

	lastControl      atomic.Pointer[Control] // as this process has last read it with a database in it
	replantedAt      atomic.Int64            // in Unix nanoseconds; see claimReplant
	canariesDenied   atomic.Bool             // the user of Redis may not write the canary keys
	creatingCanaries chan struct{}           // full while a goroutine writes them

	seenRequests atomic.Pointer[seenRequests]
	newRequests  chan struct{}
}

// New returns the ledger of a job whose mappings have these tables. It sends nothing.
func New(redis *source.Redis, keys Keys, tables []string) *Ledger {
	deferredSets := append([]string{keys.Waiting}, lists.Map(tables, keys.Held)...)
	return &Ledger{redis: redis, keys: keys, tables: tables, deferredSets: deferredSets, creatingCanaries: make(chan struct{}, 1), newRequests: make(chan struct{}, 1)}
}

// getFields returns the text of each of some fields of a hash, or nil for a missing one.
func (l *Ledger) getFields(ctx context.Context, hash string, fields ...string) ([]any, error) {
	return l.redis.EvalList(ctx, pickScript, len(fields), []string{hash}, append([]string{"get"}, fields...)...)
}

// evalInParts splits args into requests with at most maxArgs of them. Each request begins with head. A script that does
// nothing if Redis has another epoch gets the epoch as the first argument of head.
func (l *Ledger) evalInParts(ctx context.Context, s *script.Script, keys, head, args []string, maxArgs int) (replies []any, err error) {
	for chunk := range slices.Chunk(args, maxArgs) {
		reply, err := l.redis.Eval(ctx, s, keys, slices.Concat(head, chunk)...)
		if err != nil {
			return replies, err
		}
		if v, _ := reply.([]any); len(v) == 2 && v[0] == "fenced" {
			return replies, &EpochError{fmt.Sprint(v[1]), head[0]}
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// askEachKey is evalInParts for a script that gets so many arguments for each data key, and answers with 1 or 0 for each.
func (l *Ledger) askEachKey(ctx context.Context, s *script.Script, keys, head, args []string, argsPerKey, maxKeys int) (answers []bool, err error) {
	replies, err := l.evalInParts(ctx, s, keys, head, args, argsPerKey*maxKeys)
	for _, reply := range replies {
		some, _ := script.Bools(reply, maxKeys) // the last part may be shorter
		answers = append(answers, some...)
	}
	if err == nil && argsPerKey*len(answers) != len(args) {
		return nil, source.UnexpectedReply(replies)
	}
	return answers, err
}

// scanHash calls f with all fields of a hash, about source.MaxKeys at a time, until f returns an error. It may pass
// a field twice.
func (l *Ledger) scanHash(ctx context.Context, hash string, f func(fields, values []string) error) error {
	for cursor := "0"; ; {
		fields, values, next, err := l.readHashPage(ctx, hash, cursor)
		if err != nil {
			return err
		}
		if err := f(fields, values); err != nil || next == "0" {
			return err
		}
		cursor = next
	}
}

// readHashPage returns some fields of a hash with their values, and the next cursor.
func (l *Ledger) readHashPage(ctx context.Context, hash, cursor string) (fields, values []string, next string, err error) {
	v, err := l.redis.EvalList(ctx, fieldsScript, 2, []string{hash}, cursor, strconv.Itoa(source.MaxKeys))
	if err != nil {
		return nil, nil, cursor, err
	}
	for list := script.Texts(v[1]); len(list) >= 2; list = list[2:] {
		fields, values = append(fields, list[0]), append(values, list[1])
	}
	return fields, values, fmt.Sprint(v[0]), nil
}

func parseCount(reply any) int { return int(script.Number(reply)) }

// encodeRecord returns the JSON of a record. It has only texts, numbers and valid times, which can always be encoded.
func encodeRecord(record any) string {
	text, _ := json.Marshal(record)
	return string(text)
}

// decodeRecord is the reverse of encodeRecord. An unreadable record, such as one that was set by hand, counts as none.
func decodeRecord[T any](text string) (record T) {
	_ = json.Unmarshal([]byte(text), &record)
	return record
}
