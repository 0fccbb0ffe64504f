package ledger

import (
	"strings"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Keys are the names of the job's Redis keys. None has a TTL, because an expired mark would lose a change.
type Keys struct {
	Dirty            string // sorted set: dirty keys, scored by when they became dirty
	Versions         string // hash: the version of each dirty key's mark (see lua/marks.lua)
	Clock            string // the most recently assigned version
	Changed, Deleted string // sets: keys that the application has marked in its own transactions
	Listed           string // hash: keys on their way from a changed set in the job's own slot to Dirty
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
	hashAliases  *strings.Replacer // see SetHashAliases; nil if there are none

	// waitSets names the sorted sets of waiting marks: Keys.Waiting, then Keys.Held of each mapping.
	waitSets []string

	// lastControl is the latest snapshot of the control hash that named the job's database. If Redis loses the
	// hash, it is rebuilt from this snapshot.
	lastControl atomic.Pointer[Control]

	unconfirmed atomic.Pointer[[]unconfirmedBatch] // see ReportLostBatches

	canariesSweptAt  atomic.Int64  // when the last search for evicted canary keys began, in Unix nanoseconds
	canariesDenied   atomic.Bool   // the Redis user lacks permission to write canary keys
	creatingCanaries chan struct{} // a mutex: holds a value while a goroutine creates the canary keys

	seenRequests atomic.Pointer[seenRequests] // the operator requests at the last read of the control hash
	newRequests  chan struct{}                // signaled when those requests change
}

// New returns the ledger of a job whose mappings have these names. It sends nothing.
func New(redis *source.Redis, keys Keys, mappingNames []string) *Ledger {
	waitSets := []string{keys.Waiting}
	for _, mappingName := range mappingNames {
		waitSets = append(waitSets, keys.Held(mappingName))
	}

	return &Ledger{
		redis:            redis,
		keys:             keys,
		mappingNames:     mappingNames,
		waitSets:         waitSets,
		creatingCanaries: make(chan struct{}, 1),
		newRequests:      make(chan struct{}, 1),
	}
}
