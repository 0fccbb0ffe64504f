package schedule

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// saying is the report of a process about itself.
type saying struct {
	Label string `json:"label"`
	Since int64  `json:"since"` // in us
	Now   int64  `json:"now"`
	Hash  string `json:"hash"`

	Unable map[string]string       `json:"unable,omitempty"`
	Zones  map[string]cron.Offsets `json:"zones,omitempty"`
	Rests  map[string]int64        `json:"rests,omitempty"` // the MinHold of jobs that skip ticks because of it, in ms
}

// reportEvery is how often a process reports itself, and reportAgain how long after a report that Redis has
// not answered: until it has reported, the process seems to be dead.
const (
	reportEvery = 10 * time.Second
	reportAgain = time.Second
)

// report reports this process until ctx ends, and logs processes with other jobs.
func (s *Scheduler) report(ctx context.Context) {
	since := s.cfg.Now().UnixMicro()
	differs, wrong := false, false
	var members []Member
	forgotten := false // Redis may have lost the jobs
	var reportAt, refreshAt time.Time
	for ctx.Err() == nil {
		if !time.Now().Before(reportAt) {
			reportAt = time.Now().Add(reportEvery)
			text, _ := json.Marshal(saying{s.cfg.Label, since, s.cfg.Now().UnixMicro(), s.hash, s.unable(), s.zones(), s.rests()}) // every field can be JSON
			_, all, known, err := s.members(ctx, s.id, string(text))
			switch {
			case err == nil:
				members, forgotten = all, forgotten || !known
				differs, wrong = s.compare(members, differs), s.checkClock(members, wrong)
				if !known {
					refreshAt = time.Time{}
				}
			case !isRefusal(err):
				reportAt = time.Now().Add(reportAgain)
			}
		}
		if !time.Now().Before(refreshAt) {
			forgotten = s.refresh(ctx, members, forgotten) != nil
			refreshAt = time.Now().Add(lookEvery)
		}
		next := reportAt
		if refreshAt.Before(next) {
			next = refreshAt
		}
		if !next.After(time.Now()) {
			continue
		}
		select {
		case <-s.heard: // a server that is back may have lost the report
			reportAt, refreshAt = time.Time{}, time.Time{}
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _, _, _ = s.members(ctx, s.id, "") // after an error, the report expires some seconds later
}

// unable returns the jobs that this process can't run, with the reasons.
func (s *Scheduler) unable() map[string]string {
	jobs := make(map[string]string)
	for _, r := range s.jobs {
		if why := r.unable.Load(); why != nil && *why != "" {
			jobs[r.Name] = shorten(errors.New(*why))
		}
	}
	return jobs
}
