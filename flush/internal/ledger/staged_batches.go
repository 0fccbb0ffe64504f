package ledger

import (
	"context"
	"crypto/rand"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A take mapping consumes its entries. A script first moves them from the application's keys into a staged
// batch in the same hash slot, where they stay until they are committed. A slot's staged batches form its
// staging log. The database stores a checkpoint into that log, so each entry is written once.

// A StagedID names a staged batch. It has the form GENERATION-RANDOM.STAMP, and up to 74 bytes, so that it fits
// the checkpoint's column. The generation changes whenever a loss of data is accepted. The stamp holds the time of
// staging and a running count of entries, which continues from the previous batch's ID (flushstate.StampBatch).
type StagedID string

// NoStagedBatch comes before the first staged batch of a slot.
const NoStagedBatch StagedID = "0"

// Generation returns the first part of the ID.
func (id StagedID) Generation() int64 {
	text, _, _ := strings.Cut(string(id), "-")
	return script.Number(text)
}

// A Pick selects a key to consume from. If the mapping consumes individual hash fields or set members, Names
// lists them.
type Pick struct {
	Key   string
	Names []string // without duplicates
}

// A Take is a request for a new staged batch.
type Take struct {
	Slot int

	// After is the slot's newest staged batch, as far as the caller knows. If Redis disagrees, nothing is taken.
	After StagedID

	// The next three fields are used to build the new batch's ID. Written is the batch that precedes the new one in
	// the database, as After does in Redis. The two differ only after a loss of data was accepted.
	Written    StagedID
	Generation int64
	Now        time.Time // by the clock of Redis

	Mapper    *rows.Mapper
	OldestEnd string // for a list: the end that has the oldest element
	Group     string // for a stream: the consumer group whose acknowledged entries are left out
	Picks     []Pick // at most one per key; all keys must be in Slot
	MaxItems  int
}

// A TakeResult is the result of a Take.
type TakeResult struct {
	IsOutdated bool // After is not the newest staged batch, so nothing was taken
	ID         StagedID
	Items      []rows.Item // if empty, no batch was staged
	Bytes      int

	// The script handles the picks in order, until the batch is full. PicksDone counts the completed ones.
	// If it stopped inside the next pick, ItemsLeft is an upper bound on the items remaining there.
	PicksDone int
	ItemsLeft int

	Idle       int           // the number of counters at 0 and of streams without a new entry
	Lagging    *LaggingGroup // nil if there is none
	Mismatches []Mismatch
}

// A LaggingGroup is a consumer group for which a stream keeps many entries.
type LaggingGroup struct{ Stream, Group string }

// A Mismatch is a key that is left in Redis because it doesn't match what its mapping expects.
type Mismatch struct {
	Key    string
	Reason string // for rows.Mapper.ExplainMismatch
}

// StageBatches moves items into new staged batches, one per slot, and returns once a failover can't bring
// them back into their keys. A take whose values exceed the budget does nothing. After an error, the staged
// batches may exist.
func (l *Ledger) StageBatches(ctx context.Context, takes []*Take, budget *source.Budget) ([]TakeResult, error) {
	results := make([]TakeResult, len(takes))
	replies, err := budget.Send(len(takes), func(shares []source.Share) ([]any, error) {
		return l.sendTakes(ctx, takes, shares)
	})
	if err != nil {
		return results, err
	}

	for i := range takes {
		results[i], err = parseTakeResult(replies[i])
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

// sendTakes runs the takes that have a share of the budget, and waits for the replicas. A share limits how many
// bytes its take may read.
func (l *Ledger) sendTakes(ctx context.Context, takes []*Take, shares []source.Share) ([]any, error) {
	calls := make([]source.Call, len(shares))
	for i, share := range shares {
		t := takes[share.Index]
		calls[i] = l.takeCall(t, t.newID(), share)
	}
	return l.evalReplicated(ctx, takeScript, calls)
}

// newID returns an ID for the batch that t stages.
func (t *Take) newID() StagedID {
	const randomLength = 10

	// Generations never decrease within a staging log.
	generation := max(t.Generation, t.After.Generation())
	id := strconv.FormatInt(generation, 10) + "-" + rand.Text()[:randomLength]
	return StagedID(flushstate.StampBatch(id, string(t.Written), t.Now))
}
