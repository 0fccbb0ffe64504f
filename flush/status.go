package flush

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A Status is the state of a job on Redis.
type Status struct {
	Dirty    int           // changed keys that are not flushed, with Unaged, Waiting and Held
	Oldest   time.Duration // how long the oldest of them has been dirty
	Unaged   int           // of them, those that an application has put into a set: their age is unknown
	Waiting  int           // of them, those whose rows are tried again later, such as rows that refer to missing ones
	Held     []Held        // of them, those of mappings that are or were paused
	Parked   int           // keys that can't be flushed
	Epoch    int64         // of the worker that may acknowledge; 0 if there was none
	Pauses   []Pause       // of the job and of its mappings
	Members  []Member      // the processes, the active one first
	Config   string        // of this engine's mappings, as in Member; to an observer, that of the newest process
	StepDown int64         // the epoch that was last asked to end

	Stranded int      // of the dirty keys, those that were put aside for a table that this engine does not have
	Emptied  *Emptied // nil unless the job holds because Redis has lost its data
	Loading  bool     // a load keeps the workers from writing

	scanRequest int64
}

// A Held says how many changes of a mapping are put aside, because it is or was paused.
type Held struct {
	Table  string
	Keys   int
	Oldest time.Duration
}

// Status reads the state of the job, in one round trip. Any process may call it.
func (e *Engine) Status(ctx context.Context) (Status, error) {
	k := e.keys
	keys := append([]string{k.Dirty, k.Parked, k.Epoch, k.Changed, k.Deleted, k.Control, k.Members, k.Versions}, e.aside()...)
	reply, err := e.eval(ctx, statusScript, keys)
	if err != nil {
		return Status{}, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 10 {
		return Status{}, unexpected(reply)
	}
	now := number(v[0])
	age := func(since any) time.Duration {
		if at := number(since); at > 0 {
			return max(0, time.Duration(now-at)*time.Microsecond)
		}
		return 0
	}
	c := ledger.ParseControl(v[0], v[6])
	s := Status{
		Dirty:    int(number(v[1]) + number(v[5])),
		Oldest:   age(v[2]),
		Unaged:   int(number(v[5])),
		Parked:   int(number(v[3])),
		Epoch:    number(v[4]),
		Pauses:   pausesOf(c),
		Members:  parseMembers(v[7], now),
		Config:   e.configHash(),
		StepDown: number(c.Fields[fieldStepDown]),
		Emptied:  emptiedOf(c),
		Loading:  c.IsLoading(),

		scanRequest: c.ScanRequest(),
	}
	if e.observes && len(s.Members) > 0 {
		s.Config = slices.MaxFunc(s.Members, func(a, b Member) int { return a.Started.Compare(b.Started) }).Config
	}
	aside, _ := v[8].([]any)
	if len(aside) != 2*(1+len(e.routes)) {
		return Status{}, unexpected(reply)
	}
	for i := 0; i < len(aside); i += 2 {
		n, oldest := int(number(aside[i])), age(aside[i+1])
		s.Dirty += n
		s.Oldest = max(s.Oldest, oldest)
		switch {
		case i == 0:
			s.Waiting = n
		case n > 0:
			s.Held = append(s.Held, Held{e.routes[i/2-1].Table, n, oldest})
		}
	}
	s.Stranded = max(0, int(number(v[9]))-(s.Dirty-s.Unaged))
	s.Dirty += s.Stranded
	return s, nil
}

const (
	// reportEvery is how often a process reports its state.
	reportEvery = 2 * time.Second

	// memberLife is how long a process that reports nothing counts as running.
	memberLife = 10 * time.Second

	// checkEvery is how often a standby checks that it could work.
	checkEvery = 5 * time.Second

	// giveWay is how long an active process fails before it steps down for a standby that
	// can reach the database.
	giveWay = 30 * time.Second
)

// A Member is a process that runs a job, as reported by itself.
type Member struct {
	ID       string        `json:"id"`
	Label    string        `json:"label"`
	Epoch    int64         `json:"epoch"`              // of its term; 0 for a standby
	Ready    bool          `json:"ready"`              // it can reach the database
	Trouble  string        `json:"trouble,omitempty"`  // the last error; "" if there is none
	Config   string        `json:"config"`             // the same for processes whose mappings are the same
	Started  time.Time     `json:"started"`            // when Run began, by the clock of the process
	LastPass time.Time     `json:"last_pass,omitzero"` // the last one that succeeded
	Total    Stats         `json:"total"`              // all that it has flushed
	Refused  int           `json:"refused"`            // its writes and acknowledgements that came after a newer claim
	Scans    []ScanResult  `json:"scans,omitempty"`    // the last scan of each mapping
	Age      time.Duration `json:"-"`                  // of this report

	// ScanDelays has the table of each mapping with a scan, and how long a successful scan of it has been due.
	ScanDelays map[string]time.Duration `json:"scan_delays,omitempty"`

	// ScanRequest is the number of the last request for a scan that Scans answers, see Engine.AwaitScans.
	ScanRequest int64 `json:"scan_request,omitempty"`
}

// self has the state of an engine's own process, and the last reports of the others.
type self struct {
	mu      sync.Mutex
	me      Member
	refused bool // Redis refused a request of the last term
	others  []Member
	scanDue map[string]time.Time // by table; empty for a standby
	kick    chan struct{}        // asks for a report at once
}

func (s *self) change(f func(m *Member)) {
	s.mu.Lock()
	f(&s.me)
	s.mu.Unlock()
	select {
	case s.kick <- struct{}{}:
	default: // a report is due already, or Run has not begun
	}
}

// lead notes that a term began, or with 0 that it is over.
func (s *self) lead(epoch int64) {
	s.change(func(m *Member) {
		m.Epoch, s.scanDue = epoch, make(map[string]time.Time)
		if epoch != 0 { // the scans of an earlier term are no evidence for this one
			m.Scans, m.ScanRequest = nil, 0
		}
	})
}

// stored adds the counts of a batch.
func (s *self) stored(stats Stats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.me.Total.Add(stats)
}

// passed notes the outcome of a pass.
func (s *self) passed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.me.Trouble, s.refused = "", false
	switch {
	case err == nil:
		s.me.LastPass = time.Now().UTC().Truncate(time.Millisecond)
		return
	case errors.Is(err, ErrPaused), errors.Is(err, errLoadClaimed): // the status shows these already
		return
	}
	s.me.Trouble, s.refused = err.Error(), isRefusal(err)
	if isFenced(err) {
		s.me.Refused++
	}
}

// standbyIsReady reports whether a standby says that it could work.
func (s *self) standbyIsReady() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.others {
		if m.ID != s.me.ID && m.Ready && m.Epoch == 0 && m.Age < memberLife {
			return true
		}
	}
	return false
}

// check checks whether this process could work with its Redis and its database.
func (e *Engine) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	err := e.checkCluster(ctx)
	if err == nil {
		err = e.sink.Check(ctx)
	}
	if err == nil {
		err = e.checkDatabase(ctx)
	}
	e.self.mu.Lock()
	defer e.self.mu.Unlock()
	e.self.me.Ready = err == nil
	switch {
	case e.self.me.Epoch != 0:
	case err != nil:
		e.self.me.Trouble, e.self.refused = err.Error(), false
	case !e.self.refused: // a refusal by Redis is reported until a pass succeeds
		e.self.me.Trouble = ""
	}
	return err
}

// reportAlways reports the state of this process until stop is called.
func (e *Engine) reportAlways(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	e.self.mu.Lock()
	e.self.me = Member{
		ID:      rand.Text()[:12],
		Label:   e.cfg.Label,
		Config:  e.configHash(),
		Started: time.Now().UTC().Truncate(time.Second),
	}
	e.self.mu.Unlock()
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			_ = e.report(ctx, false) // the next report has the same news
			select {
			case <-ctx.Done():
			case <-e.self.kick:
			case <-time.After(reportEvery):
			}
		}
	}()
	return func() {
		cancel()
		<-done
		leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = e.report(leave, true) // if it fails, the others forget this process by its age
	}
}

// report writes the state of this process to Redis, and reads that of the others.
func (e *Engine) report(ctx context.Context, leaves bool) error {
	e.self.mu.Lock()
	me := e.self.me
	me.ScanDelays = make(map[string]time.Duration)
	for _, r := range e.scannedRoutes() {
		me.ScanDelays[r.Table] = 0
	}
	for table, due := range e.self.scanDue {
		me.ScanDelays[table] = max(0, time.Since(due))
	}
	e.self.mu.Unlock()
	text := ""
	if !leaves {
		encoded, err := json.Marshal(me)
		if err != nil {
			return err
		}
		text = string(encoded)
	}
	reply, err := e.eval(ctx, memberScript, []string{e.keys.Members}, me.ID, text, formatInt(6*memberLife.Microseconds()))
	if err != nil {
		return err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 2 {
		return unexpected(reply)
	}
	e.self.mu.Lock()
	defer e.self.mu.Unlock()
	e.self.others = parseMembers(v[1], number(v[0]))
	return nil
}

// parseMembers parses the hash of members. It leaves out fields that it can't parse.
func parseMembers(reply any, nowMicros int64) []Member {
	list, _ := reply.([]any)
	var members []Member
	for i := 0; i+1 < len(list); i += 2 {
		text, _ := list[i+1].(string)
		said, how, _ := strings.Cut(text, " ")
		m := Member{}
		if json.Unmarshal([]byte(how), &m) != nil {
			continue
		}
		m.Age = max(0, time.Duration(nowMicros-number(said))*time.Microsecond)
		members = append(members, m)
	}
	sort.Slice(members, func(i, j int) bool {
		a, b := members[i], members[j]
		if (a.Epoch > 0) != (b.Epoch > 0) {
			return a.Epoch > 0 // the active one comes first
		}
		return a.Label < b.Label || a.Label == b.Label && a.ID < b.ID
	})
	return members
}

func isFenced(err error) bool { return errors.Is(err, sqlfence.ErrFenced) }

// configHash returns the same text for engines with the same mappings.
func (e *Engine) configHash() string { return hashOf(e.cfg.Mappings...) }

func hashOf(mappings ...Mapping) string {
	text, err := json.Marshal(mappings)
	if err != nil {
		return "" // a mapping can always be encoded
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}
