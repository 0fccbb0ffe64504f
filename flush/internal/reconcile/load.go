package reconcile

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Prefer is the side that wins if a key differs from its rows. See flush.Prefer.
type Prefer string

// The sides.
const (
	PreferDatabase Prefer = "database"
	PreferRedis    Prefer = "redis"
)

// LoadOptions holds the fields of flush.LoadOptions, followed by the state and callbacks that the engine supplies.
type LoadOptions struct {
	Prefer   Prefer
	Expire   time.Duration
	DryRun   bool
	Progress func(Progress)

	IsFlushing bool     // a worker was writing all mappings when the load began
	Scanned    []string // see VerifyOptions

	ClaimJob     func(ctx context.Context) (epoch int64, err error)
	CheckWorkers func(ctx context.Context) error // fails if a process runs the job with other mappings
}

// A LoadResult says what a load did, or in a dry run what it would do. It becomes a flush.LoadResult.
type LoadResult struct {
	Tables      []Loaded
	HoldEnded   bool              // the load has ended the job's halt
	Unloaded    []string          // the tables for which the job stays halted
	LeftOut     map[string]string // the mappings that need no load, with the reasons
	Untaken     string            // a key that keeps the job halted, see findKeyAtRiskOfReplay
	IsAfterLoss bool              // Redis had lost the job's data
	RolledBack  bool              // Redis had been restored from an older snapshot, not emptied
}

// A loader stops the workers for one load, and ends the halt afterwards.
type loader struct {
	*Reconciler
	opts LoadOptions

	lease         *ledger.LoadLease // nil in a dry run
	flushAllStats string            // saved by readCanaries for endHalt
	halted        bool              // Redis has lost the job's data
	rolledBack    bool              // Redis was restored from an older snapshot, not emptied
	loaded        []string          // the mappings that have been fully loaded since the loss
	canaries      ledger.Canaries   // nil unless the job is halted and has keys in other hash slots
}

// Load fills Redis from the rows of some mappings.
func (rc *Reconciler) Load(ctx context.Context, routes route.Routes, opts LoadOptions) (result LoadResult, err error) {
	l := &loader{Reconciler: rc, opts: opts}
	defer l.releaseWorkers(ctx)
	if err := l.begin(ctx); err != nil {
		return result, err
	}
	if l.halted {
		if err := opts.CheckWorkers(ctx); err != nil {
			return result, err
		}
	}
	result.IsAfterLoss = l.halted
	result.RolledBack = l.rolledBack
	result.Tables = []Loaded{}
	result.LeftOut = make(map[string]string)
	for _, r := range routes {
		if why := r.WhyNoLoad(); why != "" {
			result.LeftOut[r.Name] = why
			continue
		}
		loaded, err := loadTable(ctx, l, r)
		result.Tables = append(result.Tables, loaded)
		if err != nil {
			return result, err
		}
	}
	result.Untaken, err = l.findKeyAtRiskOfReplay(ctx)
	if err != nil {
		return result, err
	}
	if err := l.finish(ctx, &result); err != nil {
		return result, err
	}
	return result, nil
}

// A Refill is the result of EndHaltIfRefilled.
type Refill struct {
	HaltEnded bool
	Missing   int    // keys that have rows, and neither exist nor are marked as deleted
	Example   string // one of them
}

// EndHaltIfRefilled ends the halt after a loss if every row has its key. All mappings have to be plain mirrors, whose
// rows are copies of their keys. It stops the workers as a load does, which also notices a second loss.
func (rc *Reconciler) EndHaltIfRefilled(ctx context.Context, opts LoadOptions) (result Refill, err error) {
	l := &loader{Reconciler: rc, opts: opts}
	defer l.releaseWorkers(ctx)
	if err := l.begin(ctx); err != nil {
		return result, err
	}
	if !l.halted {
		return result, nil
	}
	for _, r := range rc.Job.Routes.Filter((*route.Route).NeedsLoad) {
		err := rc.eachParentPage(ctx, r, func(parents [][]any) error {
			if err := l.countMissing(ctx, r, parents, &result); err != nil {
				return err
			}
			return l.renewLease(ctx)
		})
		if err != nil {
			return result, err
		}
	}
	if result.Missing > 0 {
		return result, nil
	}
	if err := l.endHalt(ctx); err != nil {
		return result, err
	}
	result.HaltEnded = true
	return result, nil
}

// countMissing derives a Redis key from each parent key, and counts those that neither exist nor have a pending delete.
func (l *loader) countMissing(ctx context.Context, r *route.Route, parents [][]any, result *Refill) error {
	var names []string
	for _, parent := range parents {
		if slices.ContainsFunc(parent, isUnreadable) {
			continue
		}
		name := r.Mapper.KeyName(parent)
		if owner, _ := l.Job.Routes.Match(name); owner == r {
			names = append(names, name)
		}
	}
	isDeleted, err := l.Job.Ledger.RecordedDeletes(ctx, names)
	if err != nil {
		return err
	}
	states, err := l.Job.Ledger.KeyStates(ctx, names)
	if err != nil {
		return err
	}
	for i, state := range states {
		if !state.Exists && !isDeleted[i] {
			result.Missing++
			result.Example = cmp.Or(result.Example, names[i])
		}
	}
	return nil
}

// findKeyAtRiskOfReplay returns a key of a mapping with take that has entries although Redis has lost its data, or "".
// Such entries may come from a snapshot and be in the database already. If the halt ended, a worker would write them again.
func (l *loader) findKeyAtRiskOfReplay(ctx context.Context) (key string, err error) {
	if !l.halted || l.rolledBack { // after a rollback, the consumer knows whether entries are back
		return "", nil
	}
	c, err := l.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return "", err
	}
	server, isEmptyStart, err := l.Job.Ledger.ReadEmptyStart(ctx, c, source.OwnSlot)
	if err != nil {
		return "", err
	}
	// A server that started empty has only new entries. After a FLUSHALL, though, an operator may have imported old keys.
	if isEmptyStart && server.FlushAllStats == "" {
		return "", nil
	}
	return l.FindUntaken(ctx, l.Job.Routes.Filter(func(r *route.Route) bool { return r.Take }).Readers())
}

// begin finds out what Redis has lost. Unless this is a dry run, it keeps the workers from writing.
func (l *loader) begin(ctx context.Context) error {
	j := l.Job
	hasRemoteKeys, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return err
	}
	readControl := l.stopWorkers
	if l.opts.DryRun {
		readControl = j.Ledger.ReadControl
	}
	c, err := readControl(ctx)
	if err != nil {
		return err
	}
	isLost, err := l.Guard.IsLost(ctx, l.Database(), c)
	if err != nil {
		return err
	}
	l.rolledBack, err = l.Guard.IsRolledBack(ctx, l.Database(), c)
	if err != nil {
		return err
	}
	l.halted = c.IsHalted() || isLost || l.rolledBack
	l.loaded = c.LoadedTables()
	if hasRemoteKeys && (l.halted || c.HasCanaries()) {
		return l.findLostSlots(ctx, c)
	}
	return nil
}

// stopWorkers acquires the load lease, which keeps later epochs from writing. It then claims the job, so that the
// database rejects any in-flight batch from an earlier epoch.
func (l *loader) stopWorkers(ctx context.Context) (c ledger.Control, err error) {
	j := l.Job
	c, err = l.Guard.BindDatabase(ctx, l.Database())
	if err != nil {
		return c, err
	}
	// A job that has never had an active worker has no canary keys yet.
	c, err = j.Ledger.EnsureCanaries(ctx, c, j.Log)
	if err != nil {
		return c, err
	}
	l.lease, err = j.Ledger.BeginLoad(ctx)
	if err != nil {
		return c, err
	}
	epoch, err := l.opts.ClaimJob(ctx)
	if err != nil {
		return c, err
	}
	c, err = l.lease.RecordEpoch(ctx, epoch)
	if err != nil {
		return c, err
	}
	return l.Guard.HaltIfRolledBack(ctx, l.Database(), c)
}

// releaseWorkers lets the workers resume, even if ctx is canceled. If it fails, they resume when the lease expires.
func (l *loader) releaseWorkers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.RequestTimeout)
	defer cancel()
	if l.lease == nil {
		return
	}
	if err := l.lease.Release(ctx); err != nil {
		return
	}
	_ = l.Job.Ledger.RequestPass(ctx) // on failure, the worker waits for its next interval
}

func (l *loader) renewLease(ctx context.Context) error {
	if l.opts.DryRun {
		return nil
	}
	return l.lease.Renew(ctx)
}

// findLostSlots determines which hash slots of a Redis Cluster have lost their data, as shown by a missing canary key.
// It recreates the missing canary keys with the value "lost", so that endHalt can detect a second loss during the load.
func (l *loader) findLostSlots(ctx context.Context, c ledger.Control) (err error) {
	j := l.Job
	canaries, err := l.readCanaries(ctx, c)
	if err != nil {
		if script.Denied(err.Error()) && !c.HasCanaries() {
			return nil // the workers lack the permission for canary keys too, so every slot counts as lost
		}
		return err
	}
	isNewLoss := canaries.HasMissing()
	if isNewLoss {
		l.halted = true
		l.loaded = nil
	}
	if l.halted {
		l.canaries = canaries
	}
	if !isNewLoss || l.opts.DryRun {
		return nil
	}
	if _, err := j.Ledger.HaltForCanary(ctx, c); err != nil {
		return err
	}
	l.canaries, err = j.Ledger.CreateCanaries(ctx, c)
	return err
}

// readCanaries reads the canary keys. It first saves the FLUSHALL statistics, which endHalt needs to confirm them.
func (l *loader) readCanaries(ctx context.Context, c ledger.Control) (ledger.Canaries, error) {
	stats, err := l.Job.Ledger.ReadFlushAllStats(ctx)
	if err != nil {
		return nil, err
	}
	l.flushAllStats = stats
	return l.Job.Ledger.ReadCanaries(ctx, c)
}

// preferenceFor returns the side that wins a conflict. A key whose hash slot kept its data is newer than its rows.
func (l *loader) preferenceFor(key string) Prefer {
	if l.canaries.IsKept(key) {
		return PreferRedis
	}
	return l.opts.Prefer
}

// finish records which mappings are fully loaded. It ends the halt if no mapping still needs a load, and no entry is at
// risk of being consumed twice.
func (l *loader) finish(ctx context.Context, result *LoadResult) error {
	for i := range result.Tables {
		if t := &result.Tables[i]; t.IsComplete() && !slices.Contains(l.loaded, t.Table) {
			l.loaded = append(l.loaded, t.Table)
		}
	}
	for _, r := range l.Job.Routes {
		if l.halted && r.NeedsLoad() && !slices.Contains(l.loaded, r.Name) {
			result.Unloaded = append(result.Unloaded, r.Name)
		}
	}
	endsHalt := l.halted && result.Unloaded == nil && result.Untaken == ""
	if l.opts.DryRun {
		result.HoldEnded = endsHalt
		return nil
	}
	if !l.halted {
		return l.lease.Renew(ctx)
	}
	if !endsHalt {
		return l.lease.RecordLoaded(ctx, l.loaded)
	}
	if err := l.endHalt(ctx); err != nil {
		return err
	}
	result.HoldEnded = true
	return nil
}

// endHalt lets the job resume. It fails if Redis has lost data again during the load, or a worker uses different
// mappings.
func (l *loader) endHalt(ctx context.Context) error {
	if err := l.lease.Renew(ctx); err != nil {
		return err
	}
	if err := l.opts.CheckWorkers(ctx); err != nil {
		return err
	}
	if l.canaries != nil {
		intact, err := l.Job.Ledger.ConfirmCanaries(ctx, l.flushAllStats)
		if err != nil {
			return err
		}
		if !intact {
			return ledger.ErrLoadLost
		}
	}
	return l.lease.EndHalt(ctx)
}
