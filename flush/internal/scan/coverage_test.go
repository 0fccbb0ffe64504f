package scan_test

import (
	"regexp"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestSearchForParentsWithChangeCapture(t *testing.T) {
	testcost.Long(t, "waits for several attempts")
	t.Parallel()
	cases := map[string]struct {
		inOtherJob, losesNotifications bool
	}{
		"same job needs no scan":       {},
		"other job needs no scan":      {inOtherJob: true},
		"same job, lost notification":  {losesNotifications: true},
		"other job, lost notification": {inOtherJob: true, losesNotifications: true},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			id := []flush.Column{{Name: "id", Type: flush.Int64}}
			articles := flush.Mapping{
				Name: "articles", Keys: "article:{id}", Follow: true, Table: "article", Key: id,
				Columns: []flush.Column{{Name: "title", Type: flush.Text}},
			}
			views := flush.Mapping{
				Name: "views", Keys: "views", Each: &flush.Each{Name: "{id}"}, Take: true,
				Table: "article", Write: flush.Update, NoRow: flush.NoRowDrop, Key: id,
				Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
			}
			env := flushtest.NewEnv(t, redisWithNotifications(t, "KA"), articles, views)
			env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, title text, views bigint DEFAULT 0)")
			parent, child := env, env
			if tc.inOtherJob {
				parent = env.WithMappings(articles)
				child = env.WithMappings(views).WithJobName("counters")
				child.StartWorker("child", child.Sink, nil)
			}
			parent.StartWorker("parent", parent.Sink, nil)
			awaitFollowing(parent, "notifications")
			child.WaitForScans() // its first scan finds no key "views", and runs a SCAN to suggest a similar one
			scansBefore := scanCalls(env)

			if tc.losesNotifications {
				env.Do("CONFIG", "SET", "notify-keyspace-events", "")
			}
			env.Do("HSET", "article:1", "title", "new")
			env.Do("HSET", "views", 1, 5, 404, 1)

			env.WaitForRows("SELECT id, views FROM article", "1 5")
			env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "0")
			if !tc.losesNotifications {
				assert.Equal(t, scanCalls(env), scansBefore)
			}

			scansBefore = scanCalls(env)
			parent.WaitForScans()
			assert.NotEqual(t, scanCalls(env), scansBefore, "a command still gets a full scan")
		})
	}
}

func scanCalls(env *flushtest.Env) string {
	return regexp.MustCompile(`cmdstat_scan:calls=\d+`).FindString(env.Do("INFO", "commandstats").(string))
}
