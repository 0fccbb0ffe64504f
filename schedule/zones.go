package schedule

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// maxComparedTicks is how many ticks are compared to find one that differs between hosts.
const maxComparedTicks = 1500

// An Instant is the time at which a group of hosts considers a tick due. See JobStatus.Instants.
type Instant struct {
	At  time.Time `json:"at,omitzero"`
	Who []string  `json:"who"` // labels of the schedulers on those hosts
}

// String formats the instant in UTC, because the hosts disagree about local time.
func (i Instant) String() string {
	return i.At.UTC().Format("2006-01-02 15:04 UTC") + " on " + strings.Join(i.Who, " and ")
}

// A view is a time zone as defined by the time zone database of one group of schedulers.
type view struct {
	zone cron.Offsets
	job  *Job       // the job in that zone
	cron *cron.Expr // of the job
	done time.Time  // all ticks until then count as done
	who  []string
}

// instants returns each host's time for the next tick on which hosts disagree, earliest first. If there is none, it
// does the same for the last tick, or returns nil if they agree on that too. ranBy is the label of the scheduler that
// ran the last tick.
func instants(now time.Time, views []*view, st jobstore.State, ranBy string) []Instant {
	if list := nextDisagreement(now, views); list != nil {
		return list
	}

	return lastDisagreement(st, ranBy, views)
}

// views returns the schedulers' different versions of the job's time zone.
func (j *Job) views(schedulers []jobstore.SchedulerInfo, st jobstore.State) (views []*view) {
	c := j.zoned()
	if c == nil {
		return nil
	}

	for _, m := range schedulers {
		z := m.Zones[c.Location().String()]
		if !z.IsValid() {
			continue
		}

		i := slices.IndexFunc(views, func(v *view) bool { return slices.Equal(v.zone, z) })
		if i < 0 {
			i = len(views)
			there := c.With(z)
			job := *j
			job.When = there
			views = append(views, &view{zone: z, job: &job, cron: there, done: job.doneUntil(st)})
		}

		views[i].who = append(views[i].who, m.Label)
	}

	return views
}

// nextDisagreement returns the instants of the next tick that differs between views, or nil.
func nextDisagreement(now time.Time, views []*view) []Instant {
	from := int64(math.MaxInt64)
	for i := 1; i < len(views); i++ {
		from = min(from, views[0].zone.DiffersFrom(views[i].zone, now.Unix()))
	}

	if from == math.MaxInt64 {
		return nil
	}

	at := time.Unix(max(now.Unix(), from-2*cron.Day), 0)
	for range maxComparedTicks {
		var list []Instant
		for _, v := range views {
			next := v.cron.Next(laterOf(v.done, at)).UTC()
			i := slices.IndexFunc(list, func(i Instant) bool { return i.At.Equal(next) })
			if i < 0 {
				i = len(list)
				list = append(list, Instant{At: next})
			}

			list[i].Who = append(list[i].Who, v.who...)
		}

		slices.SortFunc(list, func(a, b Instant) int { return a.At.Compare(b.At) })
		if at = list[0].At; at.IsZero() || at.Unix() > now.Unix()+cron.ZoneAfter-2*cron.Day {
			return nil
		}

		if len(list) > 1 {
			return list
		}
	}

	return nil
}

// lastDisagreement returns the instants of the last tick if any view disagrees with the one at which it ran, or nil.
func lastDisagreement(st jobstore.State, ranBy string, views []*view) []Instant {
	for _, v := range views {
		due, isOther := v.cron.OtherInstant(st.ZonedTick)
		if !isOther || !st.IsZonedTickCurrent() {
			continue
		}

		list := []Instant{{At: time.Unix(st.ZonedTick.Tick/1000, 0).UTC(), Who: []string{ranBy}}, {At: due, Who: v.who}}
		slices.SortFunc(list, func(a, b Instant) int { return a.At.Compare(b.At) })
		return list
	}

	return nil
}

// earliestTick returns the earliest time that any host computes for the next tick, or zero if there is none. It uses
// this scheduler's time zone data if no host has reported any.
func (j *Job) earliestTick(now time.Time, views []*view, st jobstore.State) time.Time {
	if len(views) == 0 {
		return j.next(st, now).scheduled
	}

	var earliest time.Time
	for _, v := range views {
		run := v.job.next(st, now)
		if run.exists() && (earliest.IsZero() || run.scheduled.Before(earliest)) {
			earliest = run.scheduled
		}
	}

	return earliest
}

// checkZones warns when hosts start to disagree on a job's scheduled times.
func (r *runner) checkZones(now time.Time, schedulers []jobstore.SchedulerInfo, st jobstore.State) {
	views := r.views(schedulers, st)
	list := instants(now, views, st, "another machine")
	if list != nil && !r.zonesDiffer {
		var times []string
		for _, i := range list {
			times = append(times, i.String())
		}

		r.log.Warn("hosts disagree on when a job is due because their time zone databases differ; "+
			"update tzdata everywhere, or set ZONEINFO, and restart", "times", strings.Join(times, ", "))
	}

	r.zonesDiffer = list != nil
}
