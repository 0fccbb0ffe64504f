package meaning_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A release records only hashes of the mappings, and the patterns that are taken.
func TestEditTogetherWithTheUpgrade(t *testing.T) {
	t.Parallel()
	mirror := flushtest.Players()
	mirror.Columns = mirror.Columns[:1]
	totals, increments := flushtest.ViewTotals("views:{id}", false, false), flushtest.ViewTotals("views:{id}", true, true)
	for name, c := range map[string]struct {
		before, after []flush.Mapping
		pauses        []string
	}{
		"no edit":          {[]flush.Mapping{increments, mirror}, []flush.Mapping{increments, mirror}, nil},
		"take is added":    {[]flush.Mapping{totals}, []flush.Mapping{increments}, []string{"post*"}},
		"take is removed":  {[]flush.Mapping{increments}, []flush.Mapping{totals}, []string{"post*"}},
		"a second mapping": {[]flush.Mapping{mirror}, []flush.Mapping{mirror, playCounter()}, []string{"player:1*"}},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), c.before...).CreatePosts()
			env.RunPass()
			env.Do("HDEL", env.Keys().Control, "meanings")
			env.EditMappings(c.after...)
			env.RunPass()
			env.RunPass()
			env.AssertPauses(c.pauses...)
		})
	}
}

func TestLoadRecordsTheMeanings(t *testing.T) {
	t.Parallel()
	totals := flushtest.ViewTotals("views:{id}", false, false)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), totals).CreatePosts()
	env.RunPass()
	env.Do("FLUSHALL")
	env.Load(flush.LoadOptions{})
	env.EditMappings(flushtest.ViewTotals("views:{id}", true, true))
	env.RunPass()
	env.AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "100;200;300")
}
