package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Earlier releases recorded only hashes of the mappings and the patterns that they consume.
func TestEditDuringUpgradeIsDetected(t *testing.T) {
	t.Parallel()
	mirror := flushtest.Players()
	mirror.Columns = mirror.Columns[:1]
	totals, increments := mirroredViews("views:{id}"), flushtest.ViewIncrements("views:{id}")
	for name, tt := range map[string]struct {
		before, after []flush.Mapping
		pauses        []string
	}{
		"no edit": {
			before: []flush.Mapping{increments, mirror},
			after:  []flush.Mapping{increments, mirror},
		},
		"take is added": {
			before: []flush.Mapping{totals},
			after:  []flush.Mapping{increments},
			pauses: []string{"post*"},
		},
		"take is removed": {
			before: []flush.Mapping{increments},
			after:  []flush.Mapping{totals},
			pauses: []string{"post*"},
		},
		"a second mapping": {
			before: []flush.Mapping{mirror},
			after:  []flush.Mapping{mirror, playCounter()},
			pauses: []string{"player:1*"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.before...).CreatePosts()
			env.RunPass()
			env.Do("HDEL", env.Keys().Control, "meanings")

			env.EditMappings(tt.after...)
			env.RunPass()
			env.RunPass()

			env.AssertPauses(tt.pauses...)
		})
	}
}

func TestLoadRecordsTheMeanings(t *testing.T) {
	t.Parallel()
	totals := mirroredViews("views:{id}")
	env := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), totals).CreatePosts()
	env.RunPass()
	env.Do("FLUSHALL")
	env.Load(flush.LoadOptions{})

	env.EditMappings(flushtest.ViewIncrements("views:{id}"))
	env.RunPass()

	env.AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "100;200;300")
}
