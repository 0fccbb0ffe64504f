package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// MaxBytes limits the total size of a batch's values, which bounds its memory.
const MaxBytes = 8 << 20

// A Batch is a page of dirty keys and the rows built from them. The zero Batch can only collect Rows and Parks.
type Batch struct {
	ledger.Page
	Size      int  // the limit for dirty keys and, separately, for consumed entries
	Truncated bool // some values, or the rest of a stream, are left for the next batch

	// What the values were converted to (values.go).
	Changes       []Change
	Parks         []Parking
	SimilarFields []Parking                  // warnings about missing fields that may exist under a similar name
	Skips         []ledger.Mark              // missing Redis keys whose rows are kept
	Tails         []Tail                     // the parts of streams that were read
	Deferred      map[string][]ledger.Mark   // marks to set aside, by destination sorted set
	Digests       map[string][]ledger.Digest // digests of the values that were read, by mapping

	Contents []Contents // Redis keys whose surplus rows must be deleted

	// Redis keys that aren't read as one value.
	Pager       *Pager
	Pages       []KeyProgress               // the pages that Pager has read for this batch
	MarksToTake map[*route.Route][]DirtyKey // dirty keys of take mappings, which package take consumes

	// The results of the write (deferred.go).
	Committed     []Change          // the rows whose transactions have committed
	Forgotten     []*rows.Item      // items to evict from the pager's cache, because their rows are deferred or deleted
	Waiting       map[string]string // Redis keys with deferred rows; for a stream, the value is the first deferred ID
	HasLockedRows bool              // some of the deferred rows are locked by another transaction

	mayDrop    map[*route.Route]bool // whether a mapping may drop updates that find no row; set by LimitDrops
	tailsByKey map[string]*Tail      // index of Tails, built on first use
	hasHolds   bool                  // a stream entry is deferred

	waitingEntries map[string][]string // names of the deferred entries, by Redis key
}

// New returns an empty batch for a page of dirty keys.
func New(page ledger.Page, pager *Pager) *Batch {
	return &Batch{
		Page:           page,
		Pager:          pager,
		Deferred:       make(map[string][]ledger.Mark),
		Digests:        make(map[string][]ledger.Digest),
		Waiting:        make(map[string]string),
		MarksToTake:    make(map[*route.Route][]DirtyKey),
		waitingEntries: make(map[string][]string),
	}
}

// A DirtyKey is a dirty Redis key.
type DirtyKey struct {
	ledger.Mark
	Parent []any // the primary key columns parsed from its name, if the mapper has ExactKey
}

// KeyNames returns the name of each key.
func KeyNames(keys []DirtyKey) []string {
	names := make([]string, len(keys))
	for i := range keys {
		names[i] = keys[i].Key
	}
	return names
}
