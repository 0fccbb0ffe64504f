package statetest

import (
	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

func overviewExamples() []Example {
	lost := withWorker(flush.Member{})
	lost.Losses = []flush.Loss{{At: hourAgo}}

	idle := withWorker(flush.Member{Unmarked: []string{"user"}})
	idle.Recorded = []flush.RecordedMapping{{Name: "post", Keys: "post:{id}"}, {Name: "user", Keys: "user:{id}"}}
	idle.NeverMatched = []string{"post"}

	return []Example{
		{Name: "overview: data loss", States: overviewOf(lost, "views").Summary()},
		{Name: "overview: data loss in two jobs", States: overviewOf(lost, "likes", "views").Summary()},
		{Name: "overview: idle mappings", States: overviewOf(idle, "views").Summary()},
		{Name: "overview: idle mappings, strict", States: overviewOf(idle, "views").Doubts()},
	}
}

// overviewOf returns an overview of healthy flush jobs that all have the same status.
func overviewOf(s flush.Status, jobs ...string) *monitor.Overview {
	s.Epoch = 1
	held := lockkeeper.State{Held: true}
	o := new(monitor.Overview)
	for _, job := range jobs {
		o.Flushes = append(o.Flushes, monitor.NewFlush(monitor.FlushOnRedis(job, s), job, s, held, now))
	}

	return o
}
