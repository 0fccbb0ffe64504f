package statetest

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func scheduleExamples() (examples []Example) {
	add := func(name string, origin monitor.Origin, s schedule.Status) {
		s.Schedule = "shop"
		s.Time = now
		judged := monitor.NewSchedule(origin, s)
		examples = append(examples, Example{Name: "schedule: " + name, States: judged.States, Schedule: judged})
	}

	byName := monitor.ScheduleOnRedis("shop")
	add("no scheduler, by name", byName, schedule.Status{})
	add("no scheduler and a foreign lock", byName, schedule.Status{Jobs: []schedule.JobStatus{{Name: "report", Holder: &schedule.Holder{}}}})
	for name, status := range schedulerStatuses() {
		status.Jobs = []schedule.JobStatus{{Name: "report"}}
		add(name, monitor.ScheduleFile("shop.yaml"), status)
	}

	for name, job := range jobStatuses() {
		job.Name = "report"
		add(name, byName, schedule.Status{Jobs: []schedule.JobStatus{job}, Members: []schedule.Member{{Label: "web-1"}}})
	}

	return examples
}

func schedulerStatuses() map[string]schedule.Status {
	healthy := schedule.Member{Label: "web-1"}
	unable := schedule.Member{Label: "web-2", Unable: map[string]string{"report": "no such file"}}
	edited := schedule.Member{Label: "web-2", Hash: "edited", Differs: true}
	return map[string]schedule.Status{
		"healthy":           {Members: []schedule.Member{healthy}},
		"no scheduler":      {},
		"failed reload":     {Members: []schedule.Member{{Label: "web-1", ReloadError: "invalid YAML"}}},
		"stale config":      {Members: []schedule.Member{healthy, edited}},
		"ambiguous config":  {Members: []schedule.Member{healthy, edited}, Ambiguous: true},
		"one host unable":   {Members: []schedule.Member{healthy, unable}},
		"every host unable": {Members: []schedule.Member{unable}},
		"clock skew": {Members: []schedule.Member{
			{Label: "web-1", Ahead: time.Minute},
			{Label: "web-2", Ahead: -time.Minute},
		}},
	}
}

func jobStatuses() map[string]schedule.JobStatus {
	ended := func(outcome schedule.Outcome, message string) *schedule.Run {
		return &schedule.Run{Who: "web-1", Started: hourAgo, Ended: now.Add(-time.Minute), Outcome: outcome, Error: message}
	}
	running := &schedule.Run{Who: "web-1", Started: hourAgo}
	failed := ended(schedule.Failed, "exit status 1\ndisk full")
	stop := &schedule.Stop{By: "ann", Reason: "stuck", At: now.Add(-time.Minute)}
	instants := []schedule.Instant{{At: hourAgo, Who: []string{"web-1"}}, {At: now, Who: []string{"web-2"}}}

	return map[string]schedule.JobStatus{
		"foreign lock":             {Holder: &schedule.Holder{}},
		"time zones":               {Instants: &instants},
		"failed":                   {Latest: failed},
		"failed, retry pending":    {Latest: failed, EarlierFailure: failed, Retry: now.Add(time.Minute)},
		"failed, retry running":    {Latest: failed, EarlierFailure: failed, Running: running},
		"interrupted":              {Interrupted: running},
		"interrupted after a stop": {Interrupted: running, Stop: stop},
		"lost":                     {Latest: ended(schedule.Lost, "")},
		"lost after a stop":        {Latest: ended(schedule.Lost, stop.String())},
		"paused":                   {Paused: &schedule.Pause{By: "ann", Reason: "audit", Since: hourAgo}},
		"paused, SQL as reason":    {Paused: &schedule.Pause{By: "ann", Reason: "ALTER TABLE orders", Since: hourAgo}},
		"late":                     {Due: now, Succeeded: ended(schedule.OK, "")},
		"late one-off":             {Due: now, At: hourAgo},
		"late, running":            {Due: now, Running: running},
		"late, stopping":           {Due: now, Running: running, Stop: stop},
		"stopping":                 {Running: running, Stop: stop},
		"late, waiting":            {Due: now, Waiting: true, Semaphore: "db"},
		"missed":                   {At: hourAgo, Missed: now},
		"missed long ago":          {At: now.AddDate(-1, 0, 0), Missed: now},
		"stalled":                  stalled(""),
		"stalled and renamed":      stalled("summary"),
		"long run":                 {Overruns: true, Running: running},
		"killed processes":         {Latest: ended(schedule.OK, monitor.LeftoversKilled+": sleep")},
	}
}

func stalled(formerName string) (j schedule.JobStatus) {
	*schedulerules.FactsOf(&j) = schedulerules.JobFacts{StalledUntil: now.Add(8 * time.Hour), StalledFormerName: formerName}
	return j
}
