package flush

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// A Prefer says which side counts for Engine.Load if a key exists and differs from its rows.
type Prefer string

// The sides. With the zero value, Load only reports such keys.
const (
	PreferDatabase Prefer = "database" // the key gets the values of its rows
	PreferRedis    Prefer = "redis"    // the key is marked, so that its rows get its values
)

// LoadOptions say what Engine.Load does.
type LoadOptions struct {
	// Table is the name or table of the mappings to load; "" means all.
	Table string

	// Prefer decides about keys that exist and differ, and about keys whose deletion is recorded and not flushed.
	Prefer Prefer

	// Expire is the TTL of the keys that Load writes. With 0, new keys have none, and replaced keys keep theirs.
	Expire time.Duration

	// DryRun counts what would be done, and writes neither to Redis nor to the database.
	DryRun bool

	// Progress, which may be nil, is called from time to time.
	Progress func(Progress)
}

// A LoadResult says what Engine.Load did, or in a dry run what it would do.
type LoadResult struct {
	Tables    []Loaded `json:"tables"`
	HoldEnded bool     `json:"hold_ended"`         // the job was halted, and goes on now
	Unloaded  []string `json:"unloaded,omitempty"` // the tables for which the job stays halted

	// Halted says that Redis had lost the job's data. A key that differs from its rows has then changed since the loss.
	// With GoneBack, it may also have lost a change instead.
	Halted   bool `json:"halted,omitempty"`
	GoneBack bool `json:"gone_back,omitempty"`

	// LeftOut has the names of the mappings that need no load, with the reasons.
	LeftOut map[string]string `json:"left_out,omitempty"`

	// Untaken is a key with entries that a mapping with Take would write, if the job is halted and Redis has one. Unless Redis
	// shows that it has started without data, they may be from a snapshot and written already, so only Engine.AcceptEmpty ends the halt.
	Untaken string `json:"untaken,omitempty"`
}

// Loaded is the result for one mapping. All numbers but Rows count keys, or with Mapping.Each entries.
type Loaded struct {
	Table      string `json:"table"`
	Rows       int    `json:"rows"`       // that were read
	Created    int    `json:"created"`    // were missing
	Same       int    `json:"same"`       // exist, and have the values of their rows
	Differ     int    `json:"differ"`     // differ from their rows, and need LoadOptions.Prefer
	Replaced   int    `json:"replaced"`   // differed, and have the values of their rows now
	Kept       int    `json:"kept"`       // differ, and are flushed: Redis is preferred, or has lost nothing of them
	Skipped    int    `json:"skipped"`    // their rows have only NULL, or a primary key that no key of the mapping can have
	Unloadable int    `json:"unloadable"` // no value would give their rows, so they were left alone

	// Lower and Higher say by how much the numbers of the keys that differ are below and above their rows, in sum. For
	// counters, that shows which side has more to lose.
	Lower  float64 `json:"lower,omitempty"`
	Higher float64 `json:"higher,omitempty"`

	Refusal     string       `json:"refusal,omitempty"`     // why no key of the mapping can be loaded
	Differences []Difference `json:"differences,omitempty"` // some of the keys that differ or can't be loaded
	Discarded   []Difference `json:"discarded,omitempty"`   // some of the replaced keys, with the values that they had
}

// IsComplete reports whether nothing is left to decide about the mapping.
func (l *Loaded) IsComplete() bool { return l.Differ == 0 && l.Unloadable == 0 && l.Refusal == "" }

// Check returns why the options do not fit a job with these mappings, or nil.
func (o *LoadOptions) Check(mappings []Mapping) error {
	if o.Prefer != "" && o.Prefer != PreferDatabase && o.Prefer != PreferRedis {
		return fmt.Errorf("flush: a load can prefer %q or %q, not %q", PreferDatabase, PreferRedis, o.Prefer)
	}
	if o.Expire != 0 && o.Expire < time.Millisecond {
		return fmt.Errorf("flush: loaded keys can't expire after %s: the shortest TTL is 1ms", o.Expire)
	}
	if err := cmp.Or(checkEach(mappings)...); err != nil {
		return err
	}
	chosen, _ := compileMappings(mappings).Named(o.Table) // Load reports an unknown table
	loaded := chosen.Filter((*route.Route).NeedsLoad)
	if o.Table != "" && len(chosen) > 0 && len(loaded) == 0 {
		return fmt.Errorf("flush: the entries of %s need no load: %s", o.Table, chosen[0].WhyNoLoad())
	}
	for _, r := range loaded {
		if o.Expire > 0 && r.DeletableShare() > 0 {
			return fmt.Errorf("flush: the scan would delete the rows of the table %s when the loaded keys expire: load this table without a TTL", r.Table.Name)
		}
	}
	return nil
}

// Load fills Redis from the rows of the database. It creates the keys that are missing, so that flushing them
// changes no row. Keys that exist and differ are only reported, unless o.Prefer says which side counts. Mappings
// with Take or Insert, and streams, are left out. A mapping is refused if its keys do not follow from its rows.
// When all mappings are complete, in one call or in several, a halt ends, unless Redis has entries to take that may be old; see
// ErrEmptied and LoadResult.Untaken.
//
// Workers may run: they write nothing until Load returns, or for 30 seconds after its process has died. Load can
// be repeated. It can't restore TTLs, fields that no column takes, or the spelling of values.
func (e *Engine) Load(ctx context.Context, s *SQL, o LoadOptions) (LoadResult, error) {
	if e.sink.Sink == nil {
		return LoadResult{}, errObserver
	}
	routes, err := e.job.Routes.Named(o.Table)
	err = errors.Join(err, s.db.CheckRoutes(e.job.Routes), o.Check(e.cfg.Mappings))
	if err != nil {
		return LoadResult{}, err
	}
	status, err := e.Status(ctx)
	if err != nil {
		return LoadResult{}, err
	}
	options := e.loadOptions(s.db, o)
	options.IsFlushing, options.Scanned = status.judgeProgress().WritesAllMappings(), status.listScanned()
	found, err := e.reconciler(s.db).Load(ctx, routes, options)
	return LoadResult{
		HoldEnded: found.HoldEnded, Unloaded: found.Unloaded, LeftOut: found.LeftOut, Untaken: found.Untaken,
		Halted: found.IsAfterLoss, GoneBack: found.HasGoneBack,
		Tables: lists.Map(found.Tables, func(t reconcile.Loaded) Loaded {
			return Loaded{
				Table: t.Table, Rows: t.Rows, Created: t.Created, Same: t.Same, Differ: t.Differ, Replaced: t.Replaced, Kept: t.Kept,
				Skipped: t.Skipped, Unloadable: t.Unloadable, Refusal: t.Refusal, Differences: lists.Map(t.Differences, exportDifference),
				Discarded: lists.Map(t.Discarded, exportDifference), Lower: t.Lower, Higher: t.Higher,
			}
		}),
	}, err
}

func (e *Engine) loadOptions(db *sink.SQL, o LoadOptions) reconcile.LoadOptions {
	return reconcile.LoadOptions{
		Prefer: reconcile.Prefer(o.Prefer), Expire: o.Expire, DryRun: o.DryRun, Progress: forwardProgress(o.Progress), CheckWorkers: e.checkWorkers,
		ClaimJob: func(ctx context.Context) (int64, error) {
			term, err := e.claimJob(ctx, &SQL{db}, &loadHolder{fence: 1, owner: "load " + rand.Text()})
			if err != nil {
				return 0, err
			}
			return term.Epoch(), meaning.RestoreRecord(ctx, e.job.Ledger, e.job.Routes)
		},
	}
}

// A loadHolder claims a job with the next fence that the database accepts. It needs no lock, because it
// writes no row.
type loadHolder struct {
	fence lockkeeper.Fence
	owner string
}

func (h *loadHolder) Fence() lockkeeper.Fence { return h.fence }

func (h *loadHolder) Owner() string { return h.owner }

func (h *loadHolder) RaiseFence(_ context.Context, seen lockkeeper.Fence) error {
	h.fence = seen + 1
	return nil
}

// checkWorkers refuses to end a halt while a process with other mappings runs the job.
func (e *Engine) checkWorkers(ctx context.Context) error {
	s, err := e.Status(ctx)
	for _, m := range s.Members {
		if m.Config != s.Config && m.Age < MemberTimeout {
			return fmt.Errorf("%w: load with the mappings of %s, or stop that process first", ErrOtherMappings, m.Label)
		}
	}
	return err
}

// ErrOtherMappings means that Engine.Load would end a halt for workers whose keys it may not load.
var ErrOtherMappings = errors.New("flush: a worker has other mappings than the load")

// ErrLoadCutShort means that Engine.Load has to be repeated: Redis has lost data again, another load or
// Engine.AcceptEmpty has taken its place, or it has stalled for so long that the workers went on.
var ErrLoadCutShort = ledger.ErrLoadLost
