package job_test

import (
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestWarnOnceForEachSubjectAndMessage(t *testing.T) {
	var log strings.Builder
	j := &job.Job{Log: slog.New(slog.NewTextHandler(&log, nil))}

	for round := range 2 {
		j.WarnOnce("player", "first", "round", round)
		j.WarnOnce("player", "second", "round", round)
		j.WarnOnce("post", "first", "round", round)
	}

	assert.Equal(t, strings.Count(log.String(), "round=0"), 3, &log)
	assert.NotContains(t, log.String(), "round=1")
}

// The key user:admin:1 also matches a wanted mapping, but belongs to an earlier one. The key "absent" doesn't exist.
func TestWalkVisitsOnlyTheKeysOfTheWantedMappings(t *testing.T) {
	server := redistest.Start(t)
	conn := redistest.NewConn(server.Addr())
	t.Cleanup(conn.Close)
	users := source.Job{Name: "users", OwnKey: "lockkeeper:{users}"}
	j := &job.Job{Redis: source.NewRedis(redistest.NoDeadlineConn{Conn: conn}, users)}
	hash, _ := rows.ShapeOf(rows.Hash)
	for _, text := range []string{"user:admin:{id}", "totals", "absent", "user:{id*}"} {
		pattern, err := rows.ParsePattern(text)
		require.NoError(t, err)
		mapper := &rows.Mapper{Shape: hash, Keys: pattern}
		j.Routes = append(j.Routes, &route.Route{Name: text, OwnPrefix: "lockkeeper:", Mapper: mapper})
	}
	for _, key := range []string{"user:admin:1", "user:2", "totals", "post:3"} {
		server.Do(t, "HSET", key, "n", "1")
	}

	wanted := j.Routes[1:]
	got := make(map[string]string)
	err := j.WalkKeys(t.Context(), wanted, func(index int, keys []string, _ float64) error {
		for _, key := range keys {
			got[key] = wanted[index].Name
		}
		return nil
	})

	assert.NoError(t, err)
	if want := map[string]string{"totals": "totals", "user:2": "user:{id*}"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
