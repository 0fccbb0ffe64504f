package monitor

import (
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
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
	return s.Rates != nil && s.CountReporting() > 0
}

// A Meter calculates rates from a series of statuses.
type Meter struct {
	samples []sample // oldest first
	out     int      // keys that were flushed since the first status

	last map[string]flush.Stats // totals, by worker ID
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
	m.last = make(map[string]flush.Stats)
	for i := range s.Processes {
		p := &s.Processes[i]
		m.last[p.ID] = p.Total
		if before != nil { // a new worker's totals start at zero
			m.out += flushedBetween(before[p.ID], p.Total)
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

// flushedBetween returns how many keys a worker flushed between two reports of its totals.
//
// Stats.Keys counts reads, so a key that waits for a locked row is counted on every retry. Stats.Held cancels that out,
// except for the pages of a large key and the keys of take mappings. The number of finished changes limits those.
func flushedBetween(before, after flush.Stats) int {
	cleaned := func(s flush.Stats) int { return s.Keys - s.Changed - s.Held + s.Taken }
	finished := func(s flush.Stats) int { return s.Upserts + s.Deletes + s.Parked + s.Missing + s.Dropped }
	return max(0, min(cleaned(after)-cleaned(before), finished(after)-finished(before)))
}
