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
	fieldsScript     = loadScript("fields")
	hashFieldsScript = loadScript("pick")
)

// The operations that hashFieldsScript performs on a hash.
const (
	hashGet               = "get"
	hashSet               = "set"
	hashDeleteIfUnchanged = "drop" // takes fields and values, and deletes each field that still has that value
)

// Keys are the names of the job's Redis keys.
type Keys struct {
	Dirty            string // sorted set: dirty keys, scored by when they became dirty
	Versions         string // hash: the version of each dirty key's mark
	Clock            string // the most recently assigned version
	Changed, Deleted string // sets: keys that the application has marked in its own transactions
	Listed           string // hash: members staged from the changed sets in the job's own slot
	Waiting          string // sorted set: dirty keys whose rows are waiting on other rows
	Parked           string // hash: the record of each parked key or entry
	Requests         string // hash: operator requests to retry or drop parked entries
	Cursors          string // hash: the ID of each stream's last flushed entry
	StagingLog       string // hash: the staged batches in the job's own slot
	Epoch            string // the epoch that may acknowledge batches
	Control          string // hash: the job's state
	Members          string // hash: each worker's status report
	Registry         string // hash: the mappings of all jobs with the same prefix

	Digests func(mappingName string) string // hash: the digest of each key
	Held    func(mappingName string) string // sorted set: the dirty keys of a paused mapping
}

// A Ledger reads and writes the records of one job. It is safe for concurrent use.
type Ledger struct {
	redis        *source.Redis
	keys         Keys
	mappingNames []string

	// deferredSets are the sorted sets of marks that can't be flushed yet: Keys.Waiting for rows that wait on other rows,
	// followed by Keys.Held for each mapping, which is used while its mapping is paused.
	deferredSets []string

	lastControl      atomic.Pointer[Control] // the latest snapshot that included a database identity
	canariesSweptAt  atomic.Int64            // in Unix nanoseconds; see claimCanarySweep
	canariesDenied   atomic.Bool             // the Redis user lacks permission to write canary keys
	creatingCanaries chan struct{}           // a mutex: holds a value while a goroutine creates the canary keys

	seenRequests atomic.Pointer[seenRequests] // the operator requests at the last read of the control hash
	newRequests  chan struct{}                // signaled when those requests change
}

// New returns the ledger of a job whose mappings have these names. It sends nothing.
func New(redis *source.Redis, keys Keys, mappingNames []string) *Ledger {
	return &Ledger{
		redis:            redis,
		keys:             keys,
		mappingNames:     mappingNames,
		deferredSets:     append([]string{keys.Waiting}, lists.Map(mappingNames, keys.Held)...),
		creatingCanaries: make(chan struct{}, 1),
		newRequests:      make(chan struct{}, 1),
	}
}

// getFields returns the values of hash fields, with nil for each missing field.
func (l *Ledger) getFields(ctx context.Context, hash string, fields ...string) ([]any, error) {
	return l.redis.EvalList(ctx, hashFieldsScript, len(fields), []string{hash}, append([]string{hashGet}, fields...)...)
}

// evalChunk runs a script with head followed by chunk as its arguments. For a script that checks the epoch, head must
// start with the epoch, and a mismatch is returned as an EpochError.
func (l *Ledger) evalChunk(ctx context.Context, s *script.Script, keys, head, chunk []string) (any, error) {
	reply, err := l.redis.Eval(ctx, s, keys, slices.Concat(head, chunk)...)
	if err != nil {
		return nil, err
	}
	if v, _ := reply.([]any); len(v) == 2 && v[0] == "fenced" { // followed by the epoch that Redis has
		return nil, &EpochError{current: fmt.Sprint(v[1]), ours: head[0]}
	}
	return reply, nil
}

// evalInChunks splits args into chunks of at most maxArgs, and calls evalChunk for each.
func (l *Ledger) evalInChunks(ctx context.Context, s *script.Script, keys, head, args []string, maxArgs int) (replies []any, err error) {
	for chunk := range slices.Chunk(args, maxArgs) {
		reply, err := l.evalChunk(ctx, s, keys, head, chunk)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// evalBools calls evalInChunks for a script that takes argsPerKey arguments per data key and returns 1 or 0 for each.
func (l *Ledger) evalBools(ctx context.Context, s *script.Script, keys, head, args []string, argsPerKey, maxKeys int) (answers []bool, err error) {
	replies, err := l.evalInChunks(ctx, s, keys, head, args, argsPerKey*maxKeys)
	if err != nil {
		return nil, err
	}
	for _, reply := range replies {
		chunkAnswers, _ := script.Bools(reply, maxKeys) // the last chunk may be shorter, so only the total is checked
		answers = append(answers, chunkAnswers...)
	}
	if argsPerKey*len(answers) != len(args) {
		return nil, source.UnexpectedReply(replies)
	}
	return answers, nil
}

// scanHash calls f with all fields of a hash, about source.MaxKeys at a time, until f returns an error. It may pass
// a field twice.
func (l *Ledger) scanHash(ctx context.Context, hash string, f func(fields, values []string) error) error {
	cursor := "0"
	for {
		fields, values, next, err := l.readHashPage(ctx, hash, cursor)
		if err != nil {
			return err
		}
		if err := f(fields, values); err != nil {
			return err
		}
		if next == "0" {
			return nil
		}
		cursor = next
	}
}

// readHashPage returns some fields of a hash with their values, and the next cursor.
func (l *Ledger) readHashPage(ctx context.Context, hash, cursor string) (fields, values []string, next string, err error) {
	const replyLength = 2 // as for HSCAN: the next cursor, then alternating fields and values
	v, err := l.redis.EvalList(ctx, fieldsScript, replyLength, []string{hash}, cursor, strconv.Itoa(source.MaxKeys))
	if err != nil {
		return nil, nil, cursor, err
	}
	next = fmt.Sprint(v[0])
	for pairs := script.Texts(v[1]); len(pairs) >= 2; pairs = pairs[2:] {
		fields = append(fields, pairs[0])
		values = append(values, pairs[1])
	}
	return fields, values, next, nil
}

func parseCount(reply any) int { return int(script.Number(reply)) }

// encodeRecord returns a record as JSON. Records contain only strings, numbers and valid times, so encoding can't fail.
func encodeRecord(record any) string {
	text, _ := json.Marshal(record)
	return string(text)
}

// decodeRecord is the reverse of encodeRecord. An unreadable record, such as one that was set by hand, counts as none.
func decodeRecord[T any](text string) (record T) {
	_ = json.Unmarshal([]byte(text), &record)
	return record
}

// getTexts returns the values of hash fields, with "" for each missing field. It uses as many requests as necessary.
func (l *Ledger) getTexts(ctx context.Context, hash string, fields []string) (texts []string, err error) {
	for chunk := range slices.Chunk(fields, source.MaxKeys) {
		values, err := l.getFields(ctx, hash, chunk...)
		if err != nil {
			return nil, err
		}
		texts = append(texts, script.Texts(values)...)
	}
	return texts, nil
}
