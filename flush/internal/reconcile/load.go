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

// LoadOptions are those of package flush, and what a load needs from the engine.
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
	HoldEnded   bool              // the halt has ended, as with Refill.HaltEnded; the name is that of the public field
	Unloaded    []string          // the tables for which the job stays halted
	LeftOut     map[string]string // the mappings that need no load, with the reasons
	Untaken     string            // a key that keeps the job halted, see findKeyAtRiskOfReplay
	IsAfterLoss bool              // Redis had lost the job's data
	HasGoneBack bool              // it had older data, and not none
}

// A loader stops the workers for one load, and ends the halt afterwards.
type loader struct {
	*Reconciler
	opts LoadOptions

	lease         *ledger.LoadLease // nil in a dry run
	flushAllStats string            // see ledger.ReadFlushAllStats
	halted        bool              // Redis has lost the job's data
	rolledBack    bool              // it has older data, and not none
	loaded        []string          // the tables that earlier loads have completed since then
	canaries      ledger.Canaries   // while a job with remote keys is halted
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
	result.IsAfterLoss, result.HasGoneBack = l.halted, l.rolledBack
	result.Tables, result.LeftOut = []Loaded{}, make(map[string]string)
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
	if err == nil {
		err = l.finish(ctx, &result)
	}
	return result, err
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
	if err := l.begin(ctx); err != nil || !l.halted {
		return result, err
	}
	for _, r := range rc.Job.Routes.Filter((*route.Route).NeedsLoad) {
		err := rc.eachParentPage(ctx, r, func(parents [][]any) error {
			return cmp.Or(l.countMissing(ctx, r, parents, &result), l.renewLease(ctx))
		})
		if err != nil {
			return result, err
		}
	}
	if result.Missing == 0 {
		err = l.endHalt(ctx)
		result.HaltEnded = err == nil
	}
	return result, err
}

func (l *loader) countMissing(ctx context.Context, r *route.Route, parents [][]any, result *Refill) error {
	var names []string
	for _, parent := range slices.DeleteFunc(parents, func(key []any) bool { return slices.ContainsFunc(key, isUnreadable) }) {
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
	for i, state := range states {
		if !state.Exists && !isDeleted[i] {
			result.Missing++
			result.Example = cmp.Or(result.Example, names[i])
		}
	}
	return err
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
	// A server that has started empty has only new entries. But after a FLUSHALL, an operator may have imported old keys.
	hasOnlyNewKeys := isEmptyStart && server.FlushAllStats == ""
	if err != nil || hasOnlyNewKeys {
		return "", err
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
	l.rolledBack, err = l.Guard.HasGoneBack(ctx, l.Database(), c)
	if err != nil {
		return err
	}
	l.halted, l.loaded = c.IsHalted() || isLost || l.rolledBack, c.LoadedTables()
	if !hasRemoteKeys || (!l.halted && !c.HasCanaries()) {
		return nil
	}
	return l.findLostSlots(ctx, c)
}

// stopWorkers takes the lease of a load, which later terms respect, and then claims the job, so that the database
// refuses a batch of an earlier term that is still on its way.
func (l *loader) stopWorkers(ctx context.Context) (c ledger.Control, err error) {
	j := l.Job
	c, err = l.Guard.BindDatabase(ctx, l.Database())
	if err != nil {
		return c, err
	}
	// A job can be loaded before its first term, and has no canary keys then.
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
	return l.Guard.HaltIfGoneBack(ctx, l.Database(), c)
}

// releaseWorkers lets the workers go on, also after ctx has ended. If it fails, the lease expires.
func (l *loader) releaseWorkers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.RequestTimeout)
	defer cancel()
	if l.lease != nil && l.lease.Release(ctx) == nil {
		_ = l.Job.Ledger.RequestPass(ctx) // it only shortens the interval
	}
}

func (l *loader) renewLease(ctx context.Context) error {
	if l.opts.DryRun {
		return nil
	}
	return l.lease.Renew(ctx)
}

// findLostSlots reads the canary keys of a cluster. It sets the missing ones to "lost", so that the end of the load
// notices a second loss. Each slot has one canary key, whose absence shows that the slot has lost its data.
func (l *loader) findLostSlots(ctx context.Context, c ledger.Control) (err error) {
	j := l.Job
	var canaries ledger.Canaries
	l.flushAllStats, err = j.Ledger.ReadFlushAllStats(ctx)
	if err == nil {
		canaries, err = j.Ledger.ReadCanaries(ctx, c)
	}
	if err != nil && script.Denied(err.Error()) && !c.HasCanaries() {
		return nil // the workers may not write canary keys either, so every slot counts as lost
	}
	if err != nil {
		return err
	}
	isNewLoss := canaries.HasMissing()
	if isNewLoss {
		l.halted, l.loaded = true, nil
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

// preferenceFor returns the side that counts for a key. If only other primaries were emptied, the key is
// newer than its rows.
func (l *loader) preferenceFor(key string) Prefer {
	if l.canaries.IsKept(key) {
		return PreferRedis
	}
	return l.opts.Prefer
}

// finish records the complete tables, and ends the halt if no other table is left and nothing would be taken.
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
	ends := l.halted && result.Unloaded == nil && result.Untaken == ""
	var err error
	switch {
	case l.opts.DryRun: // records nothing
	case ends:
		err = l.endHalt(ctx)
	case l.halted:
		err = l.lease.RecordLoaded(ctx, l.loaded)
	default:
		err = l.lease.Renew(ctx)
	}
	result.HoldEnded = ends && err == nil
	return err
}

func (l *loader) endHalt(ctx context.Context) error {
	if err := cmp.Or(l.lease.Renew(ctx), l.opts.CheckWorkers(ctx)); err != nil {
		return err
	}
	if l.canaries != nil {
		if intact, err := l.Job.Ledger.ConfirmCanaries(ctx, l.flushAllStats); err != nil || !intact {
			return cmp.Or(err, ledger.ErrLoadLost)
		}
	}
	return l.lease.EndHalt(ctx)
}
