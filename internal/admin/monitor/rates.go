package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// rateWindow is the period over which rates are averaged.
const rateWindow = 10 * time.Second

// Rates measures how fast keys become dirty and how fast they are flushed. A consumed entry counts as one key.
type Rates struct {
	In           float64 `json:"in"`            // keys per second
	Out          float64 `json:"out"`           // keys per second
	EmptySeconds float64 `json:"empty_seconds"` // time until the backlog clears; negative if it never will at this rate
}

func (r *Rates) String() string {
	line := fmt.Sprintf("in %s/s, out %s/s", text.Thousands(int(r.In+0.5)), text.Thousands(int(r.Out+0.5)))
	if r.EmptySeconds > 0 {
		line += ", empty in " + text.Duration(text.FromSeconds(r.EmptySeconds))
	}

	return line
}

// HasRates reports whether s.Rates is based on current reports from the workers.
func (s *Flush) HasRates() bool {
	isReporting := func(p FlushProcess) bool { return p.Role != RoleSilent }
	return s.Rates != nil && slices.ContainsFunc(s.Processes, isReporting)
}

// A Meter calculates rates from a series of statuses.
type Meter struct {
	samples []sample // oldest first
	out     int      // keys that were flushed since the first status
	last    map[string]int
}

type sample struct {
	at         time.Time
	dirty, out int
}

// Add records a sample of s and sets s.Rates.
func (m *Meter) Add(s *Flush) {
	s.Rates = m.rates(s)
	s.Judge() // reevaluate with the new rates
}

// rates returns the rates over roughly the last rateWindow, or nil for the first sample.
func (m *Meter) rates(s *Flush) *Rates {
	before, dirty := m.last, s.Dirty+s.Entries()
	m.last = make(map[string]int)
	for i := range s.Processes {
		p := &s.Processes[i]
		flushed := p.Total.Keys - p.Total.Changed + p.Total.Taken // a key that has changed again is still dirty
		m.last[p.ID] = flushed
		if was, known := before[p.ID]; known {
			m.out += max(0, flushed-was)
		} else if before != nil {
			m.out += flushed // a new worker
		}
	}

	m.samples = append(m.samples, sample{s.At, dirty, m.out})
	for len(m.samples) > 2 && s.At.Sub(m.samples[1].at) >= rateWindow {
		m.samples = m.samples[1:]
	}

	first := m.samples[0]
	took := s.At.Sub(first.at).Seconds()
	if took <= 0 {
		return nil
	}

	out := max(m.out-first.out, first.dirty-dirty) // a long pass reports its keys only at its end
	in := max(0, dirty-first.dirty+out)
	r := &Rates{In: float64(in) / took, Out: float64(out) / took}
	switch {
	case dirty == 0:
	case r.Out > r.In:
		r.EmptySeconds = float64(dirty) / (r.Out - r.In)
	default:
		r.EmptySeconds = -1
	}

	return r
}
