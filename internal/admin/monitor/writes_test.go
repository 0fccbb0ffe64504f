package monitor

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestWriteRefusalReplacesAdviceToStartProcesses(t *testing.T) {
	refusal := &State{Name: StateNoWrites, Text: "the server can't save to disk", Fails: true}
	job := NewFlush(Origin{}, "views", flush.Status{Epoch: 1}, lockkeeper.State{}, now)
	nightly := NewSchedule(ScheduleOnRedis("nightly"), schedule.Status{Time: now})
	overview := &Overview{Redis: Redis{Answers: true}, Flushes: []*Flush{job}, Schedules: []*Schedule{nightly}}
	overview.Judge(refusal)

	for name, states := range map[string][]State{
		"flush job": job.WithRefusal(refusal).States,
		"schedule":  nightly.WithRefusal(refusal).States,
		"overview":  overview.Summary(),
	} {
		t.Run(name, func(t *testing.T) {
			report := strings.Join(StateLines(states), "\n")

			assert.Contains(t, report, "fix Redis first")
			assert.NotContains(t, report, "start")
			assert.NotContains(t, report, "forget")
		})
	}
	assert.Contains(t, job.States[0].Line(), "start a worker", "without the refusal")
}
