package flush

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Status is a job's state, as recorded in Redis.
type Status struct {
	Dirty    int           // keys waiting to be flushed, including Unaged, Waiting and Held
	Oldest   time.Duration // the age of the oldest pending change
	Unaged   int           // dirty keys of unknown age, which the application added to a dirty set
	Waiting  int           // dirty keys awaiting a retry because of a locked row or a missing parent row
	Held     []Held        // dirty keys held back for mappings that are or were paused
	Parked   int           // keys in the dead-letter queue
	Epoch    int64         // the epoch that is allowed to acknowledge writes; 0 if there hasn't been one
	Pauses   []Pause       // pauses of the job and its mappings
	Members  []Member      // the workers, with the active one first
	Config   string        // this engine's Member.Config; for an observer, the newest worker's
	StepDown int64         // the last epoch that was asked to step down

	Stranded int      // dirty keys held back for a table that this engine doesn't know
	Emptied  *Emptied // nil unless the job is halted because Redis has lost its data
	Loading  bool     // a running load has suspended writes

	Polls    bool      // some mappings use Take or a fixed key, so only the active worker sees their changes
	Backlogs []Backlog // the active worker's backlog per Take mapping; included in Oldest, but not in Dirty
	Busy     int       // consumed entries in Backlogs that are waiting for locked or missing rows
	Restored time.Time // when Take mappings halted with ErrRestored; zero if they aren't halted
	Gap      *Gap      // how much that restore lost; nil if unknown

	Rewriting    bool     // the database reverted to an earlier state, and keys are still being marked for rewriting
	Losses       []Loss   // data losses in the last 24 hours that didn't halt the job
	StrandedJobs []string // previous jobs for these keys that left consumed entries behind and have no workers

	// Successor names the job that has taken over all of this job's mappings, for example after a rename. It is
	// empty if this job still has data that the other job doesn't flush.
	Successor string

	Mappings MappingCounts // this engine's mappings; for an observer, the workers'

	scanRequest int64
	busyEntries ledger.BusyList // the IDs of the entries in Busy
}

// MappingCounts counts a job's mappings by kind, which determines the recovery options for a halt.
type MappingCounts struct {
	All        int `json:"all"` // 0 if unknown
	Taking     int `json:"taking"`
	NeedLoad   int `json:"need_load"`  // mappings that would corrupt their rows after Redis loses their keys; see Engine.Load
	Unloadable int `json:"unloadable"` // mappings in NeedLoad whose keys can't be reconstructed from their rows
}

// Held counts the changes that are held back because their mapping is or was paused.
type Held struct {
	Table  string
	Keys   int
	Oldest time.Duration
}

// A Loss records a data loss in Redis or the database that didn't require the job to halt.
type Loss struct {
	Kind string    `json:"kind"` // redis_writes, redis_emptied, database, entries, parked or unwritten
	At   time.Time `json:"at"`   // when the latest loss of this kind was detected, by the Redis clock
	Text string    `json:"text"`
}

// Emptied describes a halt caused by data loss in Redis. See [ErrEmptied].
type Emptied struct {
	Since  time.Time `json:"since"`            // when the loss was detected, by the Redis clock
	Loaded []string  `json:"loaded,omitempty"` // the tables loaded since then

	GoneBack bool `json:"gone_back,omitempty"` // Redis has older data than the database, as after restoring a snapshot

	// If GoneBack is set, these fields give the maximum length and approximate time of the period whose writes
	// Redis lost. They are zero if unknown.
	LostSeconds float64   `json:"lost_seconds,omitempty"`
	LostAt      time.Time `json:"lost_at,omitzero"`
}

// A Gap describes how far Redis and the database have diverged after a restore. See [ErrRestored].
type Gap struct {
	// Older is the side that is behind: "database" if it lost consumed entries, or "redis" if entries that were
	// already written have reappeared there.
	Older   string  `json:"older"`
	Entries int64   `json:"entries"`           // an upper bound on the entries affected
	Seconds float64 `json:"seconds,omitempty"` // the period over which they were consumed; 0 if unknown
}

// Status returns the job's current state, usually in one round trip. Any process can call it.
func (e *Engine) Status(ctx context.Context) (Status, error) {
	stored, err := e.job.Ledger.ReadStatus(ctx)
	if err != nil {
		return Status{}, err
	}
	c := stored.Control
	s := Status{
		Oldest:  max(stored.Dirty.Oldest, stored.Waiting.Oldest),
		Unaged:  stored.Intake,
		Waiting: stored.Waiting.Keys,
		Parked:  stored.Parked,
		Epoch:   stored.Epoch,
		Pauses:  exportPauses(c.Pauses()),
		Members: parseMembers(stored.Reports),
		Loading: c.IsLoading(),
		Polls:   e.job.Routes.Polls() || c.Mappings().Polls,

		Rewriting:    c.IsRewriteDue(),
		Losses:       lists.Map(c.Losses(), func(l ledger.Loss) Loss { return Loss(l) }),
		StrandedJobs: c.StrandedJobs(),

		scanRequest: c.ScanRequest(),
	}
	s.StepDown, _ = c.StepDown()
	if c.IsHalted() {
		lost, at := c.LostWrites()
		s.Emptied = &Emptied{c.HaltedSince(), c.LoadedTables(), c.HasGoneBack(), lost.Seconds(), at}
	}
	e.describeMappings(&s, c.Mappings())
	marks := stored.Dirty.Keys + s.Waiting
	for i, held := range stored.Held {
		if held.Keys > 0 {
			s.Held = append(s.Held, Held{e.job.Routes[i].Name, held.Keys, held.Oldest})
			marks, s.Oldest = marks+held.Keys, max(s.Oldest, held.Oldest)
		}
	}
	if worker := s.judgeProgress().Worker; worker >= 0 {
		s.Backlogs = s.Members[worker].Backlogs
	}
	if count := c.EntryCount(); count.Epoch == s.Epoch {
		s.addEntryCount(count, c.ReadAt())
	}
	for _, backlog := range s.Backlogs {
		s.Oldest = max(s.Oldest, backlog.Oldest)
	}
	if at := c.RestoredAt(); at > 0 {
		s.Restored = time.UnixMicro(at).UTC()
	}
	if gap := c.Gap(); gap.Older != "" {
		s.Gap = &Gap{gap.Older, gap.Entries, gap.Lasts.Seconds()}
	}
	s.Stranded = max(0, stored.Versions-marks)
	s.Dirty = marks + s.Unaged + s.Stranded
	s.Successor, err = e.findSuccessor(ctx, &s, c)
	return s, err
}

// findSuccessor returns Status.Successor. The marks that a worker has left do not count: the successor's scans find these changes.
func (e *Engine) findSuccessor(ctx context.Context, s *Status, c ledger.Control) (string, error) {
	successor := c.Successor(s.Epoch)
	if successor == "" || s.Parked+s.Unaged > 0 {
		return "", nil
	}
	if isLeft, err := e.job.Ledger.HasMarksOfApplication(ctx); isLeft || err != nil {
		return "", err
	}
	return successor, nil
}

// describeMappings sets what a status says about the mappings. An observer has none, and goes by what the workers say.
func (e *Engine) describeMappings(s *Status, recorded ledger.Mappings) {
	s.Config = hashMappings(e.cfg.Mappings...)
	if e.sink.Sink != nil {
		s.Mappings = countMappings(e.job.Routes)
		return
	}
	s.Mappings = MappingCounts{All: len(recorded.Tables), Taking: len(recorded.Taken), NeedLoad: len(recorded.Tables) - len(recorded.Taken)}
	if len(s.Members) > 0 {
		newest := slices.MaxFunc(s.Members, func(a, b Member) int { return a.Started.Compare(b.Started) })
		s.Config, s.Mappings = newest.Config, cmp.Or(newest.Mappings, s.Mappings)
	}
}

func countMappings(routes route.Routes) MappingCounts {
	loaded := routes.Filter((*route.Route).NeedsLoad)
	return MappingCounts{
		All:        len(routes),
		Taking:     len(routes.Filter(func(r *route.Route) bool { return r.Take })),
		NeedLoad:   len(loaded),
		Unloadable: len(loaded.Filter(func(r *route.Route) bool { return reconcile.WhyUnloadable(routes, r) != "" })),
	}
}

// addEntryCount adds the taken entries that only the database has. Those that wait for their rows are a backlog.
func (s *Status) addEntryCount(count ledger.EntryCount, now time.Time) {
	s.Parked += count.Unlisted
	s.Backlogs = slices.Clone(s.Backlogs)
	for _, table := range slices.Sorted(maps.Keys(count.Busy)) {
		list, all := count.Busy[table], &s.busyEntries
		i := slices.IndexFunc(s.Backlogs, func(b Backlog) bool { return b.Table == table })
		if i < 0 {
			i = len(s.Backlogs)
			s.Backlogs = append(s.Backlogs, Backlog{Table: table})
		}
		s.Backlogs[i].Entries += list.Entries
		s.Backlogs[i].Oldest = max(s.Backlogs[i].Oldest, now.Sub(time.UnixMicro(list.FirstID)))
		s.Busy += list.Entries
		all.FirstID = min(list.FirstID, cmp.Or(all.FirstID, list.FirstID))
		all.LastID = max(list.LastID, all.LastID)
	}
}

// listScanned returns the mappings whose changes a running process finds by itself.
func (s *Status) listScanned() []string {
	progress := s.judgeProgress()
	process := progress.Worker
	if process < 0 {
		process = progress.Candidate
	}
	if process < 0 || progress.AwaitsLoad() {
		return nil
	}
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.Members[process].ScanDelays)), func(table string) bool {
		return slices.ContainsFunc(progress.Obstacles, func(o flushstate.Obstacle) bool { return o.Table == table })
	})
}

// judgeProgress says what is in the job's way, apart from its lock. monitor.JudgeProgress passes on the same facts.
func (s *Status) judgeProgress() flushstate.Progress {
	facts := flushstate.FlushFacts{Epoch: s.Epoch, Emptied: s.Emptied != nil, GoneBack: s.Emptied != nil && s.Emptied.GoneBack, Loading: s.Loading, Restored: !s.Restored.IsZero()}
	facts.Pauses = lists.Map(s.Pauses, func(p Pause) flushstate.PauseFacts { return flushstate.PauseFacts{Table: p.Table, Retries: p.Retries} })
	for _, m := range s.Members {
		member := flushstate.MemberFacts{Epoch: m.Epoch, Age: m.Age, IsReady: m.Ready, HasTrouble: m.Trouble != "" && m.Trouble != ErrSteppedDown.Error()}
		for _, scan := range m.Scans {
			member.Scans = append(member.Scans, flushstate.ScanFacts{Table: scan.Table, Failed: scan.Trouble != "", Refused: scan.Refused, NothingFits: scan.NothingFits})
		}
		facts.Members = append(facts.Members, member)
	}
	return flushstate.JudgeFlush(facts)
}

// IsReady reports whether [Engine.Run] has reached the job's database and found Lockkeeper's tables there. Halts
// and pauses don't affect the result. It sends no requests, so it is suitable for a readiness probe.
func (e *Engine) IsReady() bool {
	e.self.mu.Lock()
	defer e.self.mu.Unlock()
	return e.self.me.Ready
}

// IsEmptied reports whether the job is halted, or will halt once a worker detects that Redis lost its data or was
// restored from an older snapshot. It is read-only. With Config.AcceptEmpty, the job doesn't halt for these
// reasons.
func (e *Engine) IsEmptied(ctx context.Context, s *SQL) (bool, error) {
	return e.guard.IsEmptied(ctx, guard.Database{Identity: s.Identity, Current: s.Current, Store: s.db})
}
