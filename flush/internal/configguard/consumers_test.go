package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLoadRejectsKeysThatAWorkerConsumes(t *testing.T) {
	t.Parallel()
	const takes, adds = false, false
	for name, tt := range map[string]struct {
		job, prefix string
		want        error
	}{
		"take removed":           {job: flushtest.JobName, prefix: "views:", want: flush.ErrOtherMappings},
		"job renamed":            {job: "renamed", prefix: "views:", want: flush.ErrOtherMappings},
		"other keys":             {job: flushtest.JobName, prefix: "total:"},
		"other job's other keys": {job: "renamed", prefix: "total:"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("views:{id}")).CreatePosts()
			env.Do("INCR", "views:1")
			worker := env.StartWorker("old", env.Sink, nil)
			env.WaitForRows(flushtest.SelectViews, "101;200;300")
			env.WaitForStatus("the worker is active", func(s flush.Status) bool {
				return len(s.Members) == 1 && s.Members[0].Epoch > 0
			})
			edited := env.WithMappings(flushtest.ViewTotals(tt.prefix+"{id}", takes, adds)).WithJobName(tt.job)

			_, err := edited.NewEngine(env.Conn, nil).Load(t.Context(), edited.Sink, flush.LoadOptions{})
			assert.ErrorIs(t, err, tt.want)
			env.AssertReply("0", "EXISTS", "views:1")

			worker.Stop()
			edited.Load(flush.LoadOptions{})
			env.AssertReply("101", "GET", tt.prefix+"1")
		})
	}
}
