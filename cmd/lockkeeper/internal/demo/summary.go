package demo

import (
	"fmt"
	"io"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A Summary is the result of the demo, as printed by --json.
type Summary struct {
	OK       bool    `json:"ok"`
	Seconds  float64 `json:"seconds"`
	Redis    string  `json:"redis"`
	Database string  `json:"database"`

	Written struct {
		Sets    int64 `json:"sets"`
		Deletes int64 `json:"deletes"`
		Retries int64 `json:"retries"`
	} `json:"written"`
	Flushed  flush.Stats `json:"flushed"`
	Batches  int         `json:"batches"`
	Parked   int         `json:"parked"`
	DrainMS  float64     `json:"drain_ms"`
	Compared Comparison  `json:"compared"`
	Views    *Views      `json:"views,omitempty"`
	Reloaded *Reload     `json:"reloaded,omitempty"` // only with the embedded Redis

	Takeovers []Takeover `json:"takeovers"`
	Refused   int        `json:"refused_stale_writes"`
	Failures  []string   `json:"failures,omitempty"` // why OK is false

	drained  bool     // DrainMS is valid
	compared bool     // Compared is valid
	kept     []string // files and keys that the demo has not deleted
}

// fail adds a failure, unless err is nil.
func (s *Summary) fail(err error) {
	if err != nil {
		s.Failures = append(s.Failures, err.Error())
	}
}

func (s *Summary) failf(bad bool, format string, args ...any) {
	if bad {
		s.Failures = append(s.Failures, fmt.Sprintf(format, args...))
	}
}

// addKept records files or keys that the demo has not deleted.
func (s *Summary) addKept(format string, args ...any) {
	s.kept = append(s.kept, fmt.Sprintf(format, args...))
}

// finish fills in the counts and sets OK. If the demo ended early, the summary must already contain the reason.
func (s *Summary) finish(sc *scenario, c *Comparison, ended bool) {
	b := sc.board
	b.mu.Lock()
	defer b.mu.Unlock()

	s.Seconds = float64(time.Since(b.start).Milliseconds()) / 1000 // three decimals
	s.Written.Sets, s.Written.Deletes = sc.writer.sets.Load(), sc.writer.deletes.Load()
	s.Written.Retries = sc.writer.errors.Load()
	s.Flushed, s.Batches = b.flushed, b.batches
	s.Takeovers, s.Refused = b.takeover, b.refused
	if ended {
		return
	}

	if c != nil {
		s.Compared, s.compared = *c, true
		s.failf(c.Differences > 0, "%d differences between Redis and the database", c.Differences)
		s.failf(c.Keys == 0, "there were no keys to compare")
		lost := sc.data.restore && c.Keys != len(sc.data.records)
		s.failf(lost, "found %d of %d input records at the end", c.Keys, len(sc.data.records))
	}

	if r := s.Reloaded; r != nil {
		s.failf(r.Compared.Differences > 0, "%d differences between Redis and the database after the load", r.Compared.Differences)
		s.failf(r.Views.isWrong(), "views after the load: %s", r.Views)
	}

	s.failf(s.Views.isWrong(), "views: %s", s.Views)
	s.failf(s.Parked > 0, "%d keys could not be flushed and are parked", s.Parked)
	s.failf(len(s.Takeovers) == 0, "there was no takeover")
	s.failf(s.Refused == 0, "no stale write was refused")
	s.OK = len(s.Failures) == 0
}

// Print writes the summary as text.
func (s *Summary) Print(w io.Writer) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	p("")
	p("written     %d sets and %d deletes in Redis, in %.1f s", s.Written.Sets, s.Written.Deletes, s.Seconds)
	p("flushed     %d upserts and %d deletes in %d batches", s.Flushed.Upserts, s.Flushed.Deletes, s.Batches)
	if s.drained {
		p("drained     %.0f ms after the last write", s.DrainMS)
	} else {
		p("drained     no")
	}

	for _, t := range s.Takeovers {
		p("takeover    %s to %s (%s): no worker was active for %.0f ms", t.From, t.To, t.Cause, t.GapMS)
	}

	p("refused     stale writes: %d (outdated fencing token)", s.Refused)
	if s.compared {
		s.Compared.print(w)
	} else {
		p("compared    skipped")
	}

	s.Views.print(w)
	if r := s.Reloaded; r != nil {
		p("emptied     Redis lost all its keys; the job halted and no rows changed")
		p("loaded      %d keys from the database", r.Loaded)
		r.Compared.print(w)
		r.Views.print(w)
	}

	if s.OK {
		p("OK          nothing was lost, and nothing stale was written")
	}

	for _, f := range s.Failures {
		p("FAILED      %s", f)
	}

	for _, k := range s.kept {
		p("kept        %s", k)
	}
}

func (c *Comparison) print(w io.Writer) {
	fmt.Fprintf(w, "compared    %d keys with %d rows, %d fields: %d differences\n", c.Keys, c.Rows, c.Fields, c.Differences)
	for _, e := range c.Examples {
		fmt.Fprintf(w, "            %s\n", e)
	}
}

func (v *Views) isWrong() bool { return v != nil && v.Counted != v.Stored }

func (v *Views) print(w io.Writer) {
	if v != nil {
		fmt.Fprintf(w, "views       %s\n", v)
	}
}
