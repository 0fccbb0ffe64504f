package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Flush is the state of a flush's job, as flush status --json shows it; its JSON is part of the
// program's interface.
type Flush struct {
	Job           string         `json:"job"`
	State         string         `json:"state"`          // in a few words, such as OK
	OldestSeconds float64        `json:"oldest_seconds"` // how long the oldest change has waited
	Dirty         int            `json:"dirty"`          // keys with unflushed changes; the next three fields count parts of them
	Unaged        int            `json:"unaged"`         // keys of unknown age, which an application has put into a set; not in oldest_seconds
	Waiting       int            `json:"waiting"`        // keys whose rows are locked, or refer to missing rows
	Held          []FlushHeld    `json:"held"`           // keys whose mapping is or was paused
	Parked        int            `json:"parked"`
	Epoch         int64          `json:"epoch"`
	Refused       int            `json:"refused"` // late writes of the present processes that the database refused
	Active        *FlushLeader   `json:"active"`  // null if no process is active
	States        []State        `json:"states"`  // all that apply, the one in State first
	Pauses        []FlushPause   `json:"pauses"`
	Processes     []FlushProcess `json:"processes"`
	Rates         *Rates         `json:"rates,omitempty"` // missing at the first look
	At            time.Time      `json:"at"`              // by the clock of the reader's machine

	Stranded int            `json:"stranded,omitempty"` // dirty keys that were put aside for a table that no mapping has
	Emptied  *flush.Emptied `json:"emptied,omitempty"`  // the job holds, because Redis has lost its data
	Loading  bool           `json:"loading,omitempty"`  // flush load keeps the workers from writing

	Polls    bool           `json:"polls,omitempty"`    // the job has mappings with take or a fixed key, whose changes are not in dirty
	Backlogs []FlushBacklog `json:"backlogs,omitempty"` // of the mappings with take; missing without an active process
	Busy     int            `json:"busy,omitempty"`     // entries of the backlogs that wait for rows that are locked or missing
	Restored time.Time      `json:"restored,omitzero"`  // since when the job takes nothing, because Redis or the database has gone back in time
	Gap      *flush.Gap     `json:"gap,omitempty"`      // how far they are apart, if that is known

	Rewriting    bool         `json:"rewriting,omitempty"`     // the database has gone back in time, and not all keys are marked again yet
	Losses       []flush.Loss `json:"losses,omitempty"`        // of the last 24 hours, after which the job has gone on
	StrandedJobs []string     `json:"stranded_jobs,omitempty"` // former jobs of these keys that have left taken entries
	Successor    string       `json:"successor,omitempty"`     // the job that has taken over all work of this one

	Mappings []flush.RecordedMapping `json:"mappings,omitempty"` // those that the job last ran with

	origin      Origin
	lockWaiters int    // processes that wait for the lock
	refusal     *State // see WithRefusal

	progress     flushstate.Progress
	mappings     flush.MappingCounts
	parkedCauses parkedCauses
}

// A FlushHeld has the changes of a paused mapping, which wait apart from the others.
type FlushHeld struct {
	Table         string  `json:"table"`
	Keys          int     `json:"keys"`
	OldestSeconds float64 `json:"oldest_seconds"`
}

// A FlushLeader is the process that has the lock of the job.
type FlushLeader struct {
	Label        string    `json:"label"`
	Fence        string    `json:"fence"` // a string, since some JSON readers would round the number
	Since        time.Time `json:"since"`
	LeaseSeconds float64   `json:"lease_seconds"` // until another process can take over, unless the lease is renewed; negative if it never ends

	Foreign bool `json:"-"` // another program has the key
}

// A FlushPause says that the job, or a mapping, is paused.
type FlushPause struct {
	flush.Pause
	Seconds float64 `json:"seconds"` // since its beginning
}

// A FlushProcess is the last report of a process, which sends one every two seconds.
type FlushProcess struct {
	Label         string             `json:"label"`
	ID            string             `json:"id"`
	Role          string             `json:"role"` // active, standby, former or silent; see RoleActive and the others
	Epoch         int64              `json:"epoch"`
	Ready         bool               `json:"ready"` // the process can reach the database
	Trouble       string             `json:"trouble,omitempty"`
	ConfigDiffers bool               `json:"config_differs"` // its mappings differ from those of the reader's file, or without a file, of the newest process
	Started       time.Time          `json:"started"`
	LastPass      time.Time          `json:"last_pass,omitzero"`
	SaidSeconds   float64            `json:"said_seconds"` // the age of this report
	Total         flush.Stats        `json:"total"`        // the sum of its passes
	Refused       int                `json:"refused"`
	Scans         []flush.ScanResult `json:"scans,omitempty"`
	Follow        *flush.FollowState `json:"follow,omitempty"`

	Discarded map[string][]string `json:"discarded,omitempty"` // unmapped fields that take has discarded, by mapping

	IntervalSeconds float64 `json:"interval_seconds,omitempty"` // older workers don't report it

	// See flush.Member for these.
	scanDelays    map[string]time.Duration
	scanIntervals map[string]time.Duration
	unmarked      []string
	troubleSource string
}

// The roles of a process.
const (
	RoleActive  = string(flushstate.RoleActive)
	RoleStandby = string(flushstate.RoleStandby)
	RoleFormer  = string(flushstate.RoleFormer)
	RoleSilent  = string(flushstate.RoleSilent)
)

// NewFlush returns the state of a job, with the states that apply.
func NewFlush(of Origin, job string, s flush.Status, lock lockkeeper.State, now time.Time) *Flush {
	status := copyFlush(s, lock, now)
	status.Job = job
	status.origin = of
	status.progress = JudgeProgress(s, lock)
	for i, role := range status.progress.Roles {
		status.Processes[i].Role = string(role)
	}

	status.Judge()
	return status
}

// copyFlush returns the facts about a job, without any judgement.
func copyFlush(s flush.Status, lock lockkeeper.State, now time.Time) *Flush {
	status := &Flush{
		OldestSeconds: text.Seconds(s.Oldest),
		Dirty:         s.Dirty,
		Unaged:        s.Unaged,
		Waiting:       s.Waiting,
		Busy:          s.Busy,
		Held:          []FlushHeld{},
		Parked:        s.Parked,
		Epoch:         s.Epoch,
		Pauses:        []FlushPause{},
		Processes:     []FlushProcess{},
		At:            now.UTC().Truncate(time.Millisecond),
		Stranded:      s.Stranded,
		Emptied:       s.Emptied,
		Loading:       s.Loading,
		Polls:         s.Polls,
		Restored:      s.Restored,
		Gap:           s.Gap,
		Rewriting:     s.Rewriting,
		Losses:        s.Losses,
		StrandedJobs:  s.StrandedJobs,
		Successor:     s.Successor,
		Mappings:      s.Recorded,
		mappings:      s.Mappings,
	}
	for _, b := range s.Backlogs {
		status.Backlogs = append(status.Backlogs, FlushBacklog{b.Table, b.Entries, text.Seconds(b.Oldest)})
	}

	for _, h := range s.Held {
		status.Held = append(status.Held, FlushHeld{h.Table, h.Keys, text.Seconds(h.Oldest)})
	}

	for _, p := range s.Pauses {
		status.Pauses = append(status.Pauses, FlushPause{p, text.Seconds(max(0, now.Sub(p.Since)))})
	}

	for i := range s.Members {
		m := &s.Members[i]
		status.Refused += m.Refused
		status.Processes = append(status.Processes, newFlushProcess(m, &s))
	}

	if lock.Held {
		status.Active = newFlushLeader(lock)
	}

	return status
}

func newFlushLeader(lock lockkeeper.State) *FlushLeader {
	leader := &FlushLeader{
		Label:        lock.Holder.Label,
		Fence:        lock.Holder.Fence.String(),
		Since:        lock.Holder.Since.UTC(),
		LeaseSeconds: text.Seconds(lock.Left),
		Foreign:      lock.Holder.Foreign,
	}
	if lock.Holder.Foreign {
		leader.Label = lock.Holder.String()
	}

	return leader
}

func newFlushProcess(m *flush.Member, s *flush.Status) FlushProcess {
	p := FlushProcess{
		Label:           m.Label,
		ID:              m.ID,
		Epoch:           m.Epoch,
		Ready:           m.Ready,
		Trouble:         m.Trouble,
		ConfigDiffers:   m.Config != s.Config,
		Started:         m.Started,
		LastPass:        m.LastPass,
		SaidSeconds:     text.Seconds(m.Age),
		Total:           m.Total,
		Refused:         m.Refused,
		Scans:           m.Scans,
		Follow:          m.Follow,
		Discarded:       m.Discarded,
		IntervalSeconds: m.Interval.Seconds(),
		scanDelays:      m.ScanDelays,
		scanIntervals:   m.ScanIntervals,
		unmarked:        m.Unmarked,
		troubleSource:   m.TroubleSource,
	}
	if flushstate.IsLegacyPause(m.Trouble, m.TroubleSource) {
		p.Trouble = "" // a pause is no trouble, and is reported elsewhere
	}

	return p
}

// DescribeRole describes the process's role.
func (p *FlushProcess) DescribeRole() string {
	switch {
	case p.Role == RoleSilent:
		return "unresponsive for " + text.Duration(text.FromSeconds(p.SaidSeconds))
	case p.Role == RoleActive:
		return fmt.Sprintf("active, epoch %d", p.Epoch)
	case p.Role == RoleFormer:
		return fmt.Sprintf("was active, epoch %d", p.Epoch)
	case !p.Ready && p.Trouble == "":
		return "starting"
	case p.Ready:
		return "standby, ready"
	}

	return "standby, NOT READY"
}

// CanPass reports whether an active process would follow a request for a pass.
func (s *Flush) CanPass() bool { return !s.IsPaused() && !s.Progress().AwaitsLoad() }

// IsPaused reports whether the whole job is paused.
func (s *Flush) IsPaused() bool { return s.Progress().Has(flushstate.JobPaused) }

// Standbys returns how many processes could take over. The processes of a program with its own
// loop report nothing, but they wait for the lock.
func (s *Flush) Standbys() int {
	n := 0
	for i := range s.Processes {
		if s.Processes[i].Role == RoleStandby {
			n++
		}
	}

	if len(s.Processes) == 0 {
		return s.lockWaiters
	}

	return n
}

// Worker returns the active worker with the latest epoch, or nil. It also works on a Flush decoded from JSON.
func (s *Flush) Worker() *FlushProcess {
	var latest *FlushProcess
	for i := range s.Processes {
		p := &s.Processes[i]
		if p.Role == RoleActive && (latest == nil || p.Epoch > latest.Epoch) {
			latest = p
		}
	}

	return latest
}

// Interval returns the active worker's flush interval, or zero if it is unknown.
func (s *Flush) Interval() time.Duration {
	if worker := s.Worker(); worker != nil {
		return text.FromSeconds(worker.IntervalSeconds).Round(time.Microsecond)
	}

	return 0
}

// expectedInterval is like Interval, but falls back to the other workers during a takeover, and then to the config file.
func (s *Flush) expectedInterval() time.Duration {
	var longest float64
	for i := range s.Processes {
		longest = max(longest, s.Processes[i].IntervalSeconds)
	}

	return cmp.Or(s.Interval(), text.FromSeconds(longest), s.origin.interval)
}

// ScanIntervals describes each mapping whose unmarked changes wait for a periodic scan. The reported lag doesn't
// include that wait.
func (s *Flush) ScanIntervals() (sentences []string) {
	if worker := s.Worker(); worker != nil {
		for mapping, interval := range worker.scanIntervals {
			sentences = append(sentences, fmt.Sprintf("%s is scanned every %s, so a change can take that long to be detected", text.Line(mapping), interval))
		}
	}

	slices.Sort(sentences)
	return sentences
}

// UnreachableFlush returns the state of a job while Redis does not answer.
func UnreachableFlush(of Origin, job string, err error) *Flush {
	return &Flush{
		Job:    job,
		State:  StateUnreachable,
		States: []State{{Name: StateUnreachable, Text: text.Line(err.Error())}},
		Held:   []FlushHeld{}, Pauses: []FlushPause{}, Processes: []FlushProcess{},
		At:     time.Now().UTC().Truncate(time.Millisecond),
		origin: of,

		progress: JudgeProgress(flush.Status{}, lockkeeper.State{}),
	}
}
