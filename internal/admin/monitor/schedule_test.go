package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestAmbiguousConfigBlamesNoScheduler(t *testing.T) {
	members := []schedule.Member{
		{Label: "a", Hash: "new", Differs: true},
		{Label: "b", Hash: "old"},
		{Label: "c", Hash: "new", Differs: true},
	}

	s := NewSchedule(ScheduleOnRedis("nightly"), schedule.Status{Differs: true, Ambiguous: true, Members: members})

	const want = "CONFIGURATION DIFFERS: can't tell which version of the jobs is current: one on a and c, one on b; " +
		"compare them with the config file: lockkeeper schedule ls -f FILE"
	assert.Equal(t, s.States[0].Line(), want)
}
