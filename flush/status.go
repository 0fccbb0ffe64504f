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

// A Status is the state of a job on Redis.
type Status struct {
	Dirty    int           // changed keys that are not flushed, with Unaged, Waiting and Held
	Oldest   time.Duration // how long the oldest of them has been dirty
	Unaged   int           // of them, those that an application has put into a set: their age is unknown
	Waiting  int           // of them, those whose rows are tried again later, because they are locked or refer to missing ones
	Held     []Held        // of them, those of mappings that are or were paused
	Parked   int           // keys that can't be flushed
	Epoch    int64         // of the worker that may acknowledge; 0 if there was none
	Pauses   []Pause       // of the job and of its mappings
	Members  []Member      // the processes, the active one first
	Config   string        // of this engine's mappings, as in Member; to an observer, that of the newest process
	StepDown int64         // the epoch that was last asked to end

	Stranded int      // of the dirty keys, those that were put aside for a table that this engine does not have
	Emptied  *Emptied // nil unless the job is halted because Redis has lost its data
	Loading  bool     // a load keeps the workers from writing

	Polls    bool      // the job has mappings with Take or a fixed key, whose changes only the active process sees
	Backlogs []Backlog // of the mappings with Take, as the active process reports them; Oldest covers them, Dirty does not
	Busy     int       // of the entries in Backlogs, those that are taken, and wait for rows that are locked or missing
	Restored time.Time // since when the job takes nothing, see ErrRestored; zero if it is not halted
	Gap      *Gap      // the size of that loss; nil if it is unknown

	Rewriting    bool     // the database has gone back in time, and not all keys are marked again yet
	Losses       []Loss   // of the last 24 hours, after which the job has gone on
	StrandedJobs []string // former jobs of these keys that have left taken entries, and that no process runs

	// Successor is the job that has taken over all mappings of this one, as after a rename. It is "" if this job has something
	// left that the other one does not flush.
	Successor string

	Mappings MappingCounts // of this engine; to an observer, those of the workers

	scanRequest int64
	busyEntries ledger.BusyList // the IDs of the entries in Busy
}

// MappingCounts say which kinds of mappings a job has. The ways to end a halt depend on them.
type MappingCounts struct {
	All        int `json:"all"` // 0 if nothing is known
	Taking     int `json:"taking"`
	NeedLoad   int `json:"need_load"`  // would harm their rows after Redis has lost their keys, see Engine.Load
	Unloadable int `json:"unloadable"` // of NeedLoad, those whose keys do not follow from their rows
}

// A Held says how many changes of a mapping are put aside, because it is or was paused.
type Held struct {
	Table  string
	Keys   int
	Oldest time.Duration
}

// A Loss says that Redis or the database has lost data, and that the job had no reason to halt.
type Loss struct {
	Kind string    `json:"kind"` // redis_writes, redis_emptied, database, entries, parked or unwritten
	At   time.Time `json:"at"`   // when a process noticed the last one of this kind, by the clock of Redis
	Text string    `json:"text"`
}

// Emptied describes the halt of a job whose data Redis has lost, see ErrEmptied.
type Emptied struct {
	Since  time.Time `json:"since"`            // when a process noticed the loss, by the clock of Redis
	Loaded []string  `json:"loaded,omitempty"` // the tables that were loaded since

	GoneBack bool `json:"gone_back,omitempty"` // Redis has older data than the rows, as after a start from a snapshot

	// With GoneBack, these say for how long Redis has lost its writes at most, and about when. They are zero if that is unknown.
	LostSeconds float64   `json:"lost_seconds,omitempty"`
	LostAt      time.Time `json:"lost_at,omitzero"`
}

// A Gap says how far Redis and the database are apart, see ErrRestored.
type Gap struct {
	// Older is "database" if that has lost taken entries, and "redis" if that has entries again that are written.
	Older   string  `json:"older"`
	Entries int64   `json:"entries"`           // at most so many
	Seconds float64 `json:"seconds,omitempty"` // they were taken within this time; 0 if that is unknown
}

// Status reads the state of the job, usually in one round trip. Any process may call it.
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

// IsReady reports whether Run has found that this process could work: it has reached the job's database, and that has
// Lockkeeper's tables. A halt or a pause does not matter. It sends no request, so it suits a readiness probe.
func (e *Engine) IsReady() bool {
	e.self.mu.Lock()
	defer e.self.mu.Unlock()
	return e.self.me.Ready
}

// IsEmptied reports whether the job is halted, or will halt as soon as a worker notices that Redis has lost its data, or has
// gone back in time. It writes nothing. With Config.AcceptEmpty, no job halts.
func (e *Engine) IsEmptied(ctx context.Context, s *SQL) (bool, error) {
	return e.guard.IsEmptied(ctx, guard.Database{Identity: s.Identity, Current: s.Current, Store: s.db})
}
