package flush_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// summarize returns the level and kind of each finding, as in "warning data, note expiry".
func summarize(findings []flush.Finding) string {
	var summaries []string
	for _, finding := range findings {
		level := "note"
		if finding.IsWarning {
			level = "warning"
		}
		summaries = append(summaries, level+" "+finding.Kind)
	}
	return strings.Join(summaries, ", ")
}

func diagnoseJob(env *flushtest.Env) []flush.Finding {
	env.T.Helper()
	findings, err := env.NewEngine(env.Conn, nil).Diagnose(env.T.Context())
	require.NoError(env.T, err)
	for _, finding := range findings {
		assert.False(env.T, finding.IsWarning && finding.Code == "", "a warning needs a code", finding)
	}
	return findings
}

// listWarnings returns the code of each warning, as in "expiry:post.views, pause:post".
func listWarnings(findings []flush.Finding) string {
	var codes []string
	for _, f := range findings {
		if f.IsWarning {
			codes = append(codes, flushstate.FormatCode(f.Code, f.Mapping, f.Column))
		}
	}
	return strings.Join(codes, ", ")
}

// sendForEachID sends commands for the IDs from 1 to 20, which replace each #.
func sendForEachID(env *flushtest.Env, commands string) {
	env.T.Helper()
	for id := 1; id <= 20; id++ {
		sendCommands(env, strings.ReplaceAll(commands, "#", strconv.Itoa(id)))
	}
}

// createArticles creates a table whose rows 1 to 20 have 1,000 views and 500 likes.
func createArticles(env *flushtest.Env) {
	env.T.Helper()
	env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, views bigint, likes bigint)")
	for id := 1; id <= 20; id++ {
		env.Exec(fmt.Sprintf("INSERT INTO article VALUES (%d, 1000, 500)", id))
	}
}

// copyToArticles returns a mapping that copies the hashes a:{id} to the table of createArticles.
func copyToArticles(columns ...string) flush.Mapping {
	return flush.Mapping{Keys: "a:{id}", Follow: true, Table: "article", Write: flush.Update, Absent: flush.AbsentNull,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns(columns...)}
}

// addToArticles returns a mapping that consumes counters, and adds them to a column of the table of createArticles.
func addToArticles(keys, column string) flush.Mapping {
	m := flushtest.ViewIncrements(keys)
	m.Table = "article"
	m.Columns = []flush.Column{{Name: column, Type: flush.Int64, Merge: flush.Add}}
	return m
}

// sendCommands sends Redis commands that are separated by semicolons.
func sendCommands(env *flushtest.Env, commands string) {
	env.T.Helper()
	for command := range strings.SplitSeq(commands, ";") {
		var args []any
		for arg := range strings.FieldsSeq(command) {
			args = append(args, arg)
		}
		if len(args) > 0 {
			env.Do(args...)
		}
	}
}

func TestDiagnoseAndPlanClassifyTheData(t *testing.T) {
	t.Parallel()
	deltas := flushtest.ViewIncrements("v:{id}")
	const takes, adds = false, false
	totals := flushtest.ViewTotals("v:{id}", takes, adds)
	maxima := totals
	maxima.Columns = []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Max}}
	unmarked := totals
	unmarked.Follow = false
	dropping := deltas
	dropping.NoRow = flush.NoRowDrop
	hashes := deltas
	hashes.Source = flush.Hashes
	hashes.Columns = []flush.Column{
		{Name: "views", Field: "view_count", Type: flush.Int64, Merge: flush.Add},
		{Name: "likes", Type: flush.Int64, Merge: flush.Add},
	}
	sessions := flush.Mapping{Keys: "s:{id}", Follow: true, Missing: flush.Delete, Table: "sessions", Create: true,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64")}
	fixed := flush.Mapping{Keys: "reports", Source: flush.Sets, Each: &flush.Each{Name: "{id}"}, Missing: flush.Keep, Table: "reports", Create: true,
		Key: flushtest.Columns("id int64")}
	const orphans = "MSET v:10 1 v:11 1 v:12 1 v:13 1 v:14 1 v:15 1 v:16 1 v:17 1 v:18 1 v:19 1"

	// The posts 1 to 3 have 100, 200 and 300 views.
	tests := []struct {
		name             string
		mapping          flush.Mapping
		flushed, pending string
		want             string
	}{
		{name: "deltas", mapping: deltas, pending: "MSET v:1 3 v:2 200 v:3 9"},
		{name: "totals as deltas", mapping: deltas, pending: "MSET v:1 100 v:2 203", want: "warning data"},
		{name: "deltas far above the rows", mapping: deltas, pending: "MSET v:1 900 v:2 900", want: "note data"},
		{name: "large deltas of a working job", mapping: deltas, flushed: "INCR v:3", pending: "MSET v:1 100 v:2 203"},
		{name: "deltas as totals", mapping: totals, pending: "MSET v:1 3 v:2 4", want: "warning data"},
		{name: "small decreases", mapping: totals, pending: "MSET v:1 97 v:2 199", want: "note data"},
		{name: "expiring totals", mapping: totals, pending: "SET v:1 101 EX 3600", want: "warning expiry"},
		{name: "expiring maxima", mapping: maxima, pending: "SET v:1 101 EX 3600"},
		{name: "deltas with a long TTL", mapping: deltas, pending: "SET v:1 1 EX 86400"},
		{name: "deltas with a short TTL", mapping: deltas, pending: "SET v:1 1 EX 500", want: "note expiry"},
		{name: "expiring sessions", mapping: sessions, pending: "HSET s:1 n 1; EXPIRE s:1 3600", want: "note expiry"},
		{name: "respelled field", mapping: hashes, pending: "HSET v:1 likes 1 viewCount 5", want: "warning data"},
		{name: "only a respelled field", mapping: hashes, pending: "HSET v:1 viewCount 5", want: "warning data"},
		{name: "both spellings", mapping: hashes, pending: "HSET v:1 likes 1 viewCount 5; HSET v:2 view_count 1"},
		{name: "similar word", mapping: hashes, pending: "HSET v:1 view_count 1 liked yes", want: "note data"},
		{name: "unused mapping", mapping: deltas, want: "note no_keys"},
		{name: "everything consumed", mapping: deltas, flushed: "INCR v:1"},
		{name: "framework prefix", mapping: deltas, pending: "INCR :1:v:1", want: "warning no_keys"},
		{name: "framework prefix on a hash", mapping: hashes, pending: "HSET shop:1:v:1 likes 1", want: "warning no_keys"},
		{name: "rate limiter", mapping: deltas, pending: "INCR ratelimit:v:1", want: "note no_keys"},
		{name: "cached page", mapping: hashes, pending: "SET :1:v:1 html", want: "note no_keys"},
		{name: "cached total", mapping: deltas, pending: "SET cache:v:1 100", want: "note no_keys"},
		{name: "one user's key", mapping: fixed, pending: "SADD user:7:reports 1", want: "note no_keys"},
		{name: "several sites", mapping: deltas, pending: "MSET a:1:v:1 1 b:1:v:1 1", want: "note no_keys"},
		{name: "another tenant", mapping: deltas, flushed: "INCR v:1", pending: "INCR b:v:1", want: "note no_keys"},
		{name: "no change detection", mapping: unmarked, pending: "SET v:1 101", want: "warning unmarked"},
		{name: "one dropped view", mapping: dropping, pending: "INCR v:9", want: "note unwritten"},
		{name: "wrong table", mapping: dropping, pending: orphans, want: "warning unwritten"},
		{name: "orphans of a working job", mapping: dropping, flushed: "INCR v:1", pending: orphans, want: "note unwritten"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping).CreatePosts()
			if tt.flushed != "" {
				sendCommands(env, tt.flushed)
				env.ScanAndPass(env.NewSession())
			}
			sendCommands(env, tt.pending)
			keyCount := fmt.Sprint(env.Do("DBSIZE"))

			findings := diagnoseJob(env)
			plan, err := env.NewEngine(env.Conn, nil).Plan(t.Context(), nil, flush.PlanOptions{})

			require.NoError(t, err)
			assert.Equal(t, summarize(findings), tt.want, findings)
			assert.Equal(t, summarize(plan.Findings), tt.want, plan.Findings)
			env.AssertReply(keyCount, "DBSIZE")
		})
	}
}

func TestDiagnoseCoversSettingsSchemaAndPauses(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("v:{id}"))
	env.Exec("CREATE TABLE post (id bigint, views bigint)", "CREATE INDEX by_id ON post (id)", "INSERT INTO post VALUES (1, 0)")
	env.Do("INCR", "v:1")
	env.ScanAndPass(env.NewSession())

	findings := diagnoseJob(env.WithMappings(flushtest.LatestViews("v:{id}")))

	assert.Equal(t, summarize(findings), "note schema, warning pause", findings)
	for _, finding := range findings {
		assert.Equal(t, finding.Mapping, "post", finding)
		assert.NotEqual(t, finding.Remedy, "", finding)
	}
}

func TestDiagnoseReportsEachMistakeOnce(t *testing.T) {
	t.Parallel()
	const takes, adds = false, false
	overwriting := flushtest.ViewTotals("v:{id}", takes, adds)
	adding := flushtest.ViewIncrements("w:{id}")
	adding.Table = "unindexed"
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Exec("CREATE TABLE unindexed (id bigint, views bigint)", "INSERT INTO unindexed VALUES (1, 500)")
		sendCommands(env, "MSET v:1 3 v:2 4 w:1 503")

		findings := diagnoseJob(env)

		require.Equal(t, summarize(findings), "warning schema, warning data, warning data", findings)
		assert.Contains(t, findings[0].Consequence, "scans the whole table")
		assert.Contains(t, findings[1].Remedy, "merge: add")
		assert.Contains(t, findings[2].Problem, "running totals")
	}, overwriting, adding)
}

func TestDiagnoseWarnsOfEachColumn(t *testing.T) {
	t.Parallel()
	both := copyToArticles("views int64", "likes int64")
	renamed := copyToArticles()
	renamed.Columns = []flush.Column{{Name: "views", Field: "view_count", Type: flush.Int64, Merge: flush.Max}}
	for _, tt := range []struct {
		name    string
		mapping flush.Mapping
		pending string
		want    string
	}{
		{name: "expiry", mapping: both, pending: "HSET a:# views 1001 likes 501; EXPIRE a:# 3600",
			want: "expiry:article.views, expiry:article.likes"},
		{name: "lowering", mapping: both, pending: "HSET a:# views 1 likes 1",
			want: "lowering:article.views, lowering:article.likes"},
		{name: "bad values", mapping: both, pending: "HSET a:# views 1001 likes many", want: "parked:article.likes"},
		{name: "respelled field", mapping: renamed, pending: "HSET a:1 viewCount 1001", want: "field_name:article.views"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			createArticles(env)
			sendForEachID(env, tt.pending)

			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.want)
		})
	}
}

func TestDiagnoseAcceptsUnixTimes(t *testing.T) {
	t.Parallel()
	consumed := flushtest.LatestViews("seen:{id}")
	consumed.Columns = flushtest.Overwritten("last_seen int64")
	copied := flushtest.LatestViews("active:{id}")
	copied.Take, copied.Follow = false, true
	copied.Columns = flushtest.Columns("active_at int64")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), consumed, copied)
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, last_seen bigint, active_at bigint)", "INSERT INTO post VALUES (1, 0, 0)")
	sendCommands(env, "SET seen:1 1790000000; SET active:1 1790000000 EX 900")

	findings := diagnoseJob(env)

	assert.Equal(t, summarize(findings), "", findings)
}

func TestDiagnoseExpectsRowsFromAnotherMapping(t *testing.T) {
	t.Parallel()
	posts := flush.Mapping{Keys: "post:{id}", Follow: true, Table: "post",
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("title text")}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), posts, flushtest.ViewIncrements("v:{id}"))
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, title text, views bigint)")
	for id := range 20 {
		sendCommands(env, fmt.Sprintf("HSET post:%d title new; INCR v:%d", id, id))
	}

	findings := diagnoseJob(env)

	assert.Equal(t, summarize(findings), "note schema, note unwritten", findings)
}

func TestDiagnoseExpectsRowsFromCustomSQL(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, statement, want string }{
		{name: "same table", statement: "INSERT INTO article (id) VALUES (:id)"},
		{name: "other table", statement: "INSERT INTO audit (id) VALUES (:id)", want: "no_row:article"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			queue := flush.Mapping{Name: "new", Keys: "new", Source: flush.Lists, Each: &flush.Each{Value: "{id}"}, Take: true,
				Values: flushtest.Columns("id int64"), SQL: []string{tt.statement}}
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), queue, addToArticles("v:{id}", "views"))
			env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, views bigint)", "CREATE TABLE audit (id bigint)")
			sendForEachID(env, "RPUSH new #; INCR v:#")

			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.want)
		})
	}
}

func TestDiagnoseAsksNoUniqueIndexOfPartitionedTable(t *testing.T) {
	t.Parallel()
	upserting := addToArticles("v:{id}", "views")
	upserting.Write = flush.Upsert
	for _, tt := range []struct {
		name, primaryKey string
		mapping          flush.Mapping
		want             string
	}{
		{name: "update", primaryKey: "id, shard", mapping: addToArticles("v:{id}", "views")},
		{name: "upsert", primaryKey: "id, shard", mapping: upserting},
		{name: "table scan", primaryKey: "shard, id", mapping: addToArticles("v:{id}", "views"), want: "unique_index:article"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL", "MariaDB"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE article (id bigint, shard int DEFAULT 0, views bigint, " +
					"PRIMARY KEY (" + tt.primaryKey + ")) PARTITION BY HASH (shard)")

				findings := diagnoseJob(env)

				assert.Equal(t, listWarnings(findings), tt.want, findings)
				assert.NotContains(t, fmt.Sprint(findings), "create a unique index")
				needsConcurrently := strings.Contains(fmt.Sprint(findings), "CONCURRENTLY")
				assert.Equal(t, strings.Contains(fmt.Sprint(findings), "on each partition"), needsConcurrently, findings)
			}, tt.mapping)
		})
	}
}

func TestSecondMappingOfTableCausesNoWarningAboutTheFirst(t *testing.T) {
	t.Parallel()
	marked := copyToArticles("views int64")
	marked.Follow = false
	intake := flush.KeysOf("", flushtest.JobName).Changed
	for _, tt := range []struct {
		name             string
		mapping          flush.Mapping
		flushed, pending string
		want             string
	}{
		{name: "marked", mapping: marked, flushed: "HSET a:# views 1001; SADD " + intake + " a:#"},
		{name: "never marked", mapping: marked, pending: "HSET a:# views 1001", want: "unmarked:article:1"},
		{name: "decreases", mapping: copyToArticles("views int64"), flushed: "HSET a:# views 1001", pending: "HSET a:# views 1"},
		{name: "orphans", mapping: addToArticles("v:{id}", "views"), flushed: "INCR v:#", pending: "INCR v:99#"},
		{name: "another tenant", mapping: addToArticles("v:{id}", "views"), flushed: "INCR v:#", pending: "INCR :1:v:#"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			createArticles(env)
			sendForEachID(env, tt.flushed)
			worker := env.StartWorker("first", env.Sink, nil)
			if tt.flushed != "" {
				env.WaitForRows("SELECT min(views) FROM article", "1001")
			}
			env.WaitForStatus("the mapping has run", func(s flush.Status) bool { return len(s.Recorded) > 0 && s.Dirty == 0 })
			worker.Stop()
			sendForEachID(env, tt.pending)

			findings := diagnoseJob(env.WithMappings(tt.mapping, addToArticles("l:{id}", "likes")))

			assert.Equal(t, listWarnings(findings), tt.want, findings)
		})
	}
}

func TestRenamedMappingHasStillMatched(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name               string
		mapping            flush.Mapping
		flushed, afterward string
	}{
		{name: "all consumed", mapping: addToArticles("v:{id}", "views"), flushed: "INCR v:#"},
		{name: "only ignored keys", mapping: addToArticles("v:{id}", "views"), flushed: "INCR v:#", afterward: "INCR v:2026-w#"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			createArticles(env)
			sendForEachID(env, tt.flushed)
			env.ScanAndPass(env.NewSession())
			sendForEachID(env, tt.afterward)
			env.EditMappings(tt.mapping, addToArticles("l:{id}", "likes"))

			env.StartWorker("second", env.Sink, nil)
			env.WaitForStatus("both are scanned", func(s flush.Status) bool { return len(s.Members) > 0 && len(s.Members[0].Scans) == 2 })

			status := env.ReadStatus()
			assert.SliceEqual(t, status.NeverMatched, []string{"article:2"})
			assert.False(t, status.Members[0].Scans[0].NothingFits)
		})
	}
}

func TestRenamedMappingHasStillWrittenRows(t *testing.T) {
	t.Parallel()
	const keys = 500 // enough for the worker to record that the mapping works
	copying := copyToArticles("views int64")
	copying.Write = flush.Upsert
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), copying)
	createArticles(env)
	env.DoMany(keys, func(i int) []any { return []any{"HSET", fmt.Sprint("a:", i), "views", 1001} })
	env.ScanAndPass(env.NewSession())
	env.DoMany(keys, func(i int) []any { return []any{"DEL", fmt.Sprint("a:", i)} })
	env.EditMappings(copying, addToArticles("l:{id}", "likes"))

	env.StartWorker("second", env.Sink, nil)
	env.WaitForStatus("both are scanned", func(s flush.Status) bool { return len(s.Members) > 0 && len(s.Members[0].Scans) == 2 })

	assert.SliceEqual(t, env.ReadStatus().NeverMatched, []string{"article:2"})
}

func TestExpiryRemedyCoversDecreasingCounters(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), copyToArticles("likes int64"))
	createArticles(env)
	sendCommands(env, "HSET a:1 likes 501; EXPIRE a:1 3600")

	findings := diagnoseJob(env)

	assert.Contains(t, fmt.Sprint(findings), "restore the expired keys from their rows (flush load) and remove the TTL")
	assert.Contains(t, fmt.Sprint(findings), "from its row and then set merge: max, which discards smaller values (merge: replace if the counter can decrease)")
}

// A scan with a limit on deletes still deletes the rows of expired keys without missing: delete.
func TestExpiryRemedyNamesBothSettingsThatDeleteRows(t *testing.T) {
	t.Parallel()
	mapping := copyToArticles("views int64")
	mapping.Write = flush.Upsert
	mapping.Missing = flush.Delete
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mapping)
	createArticles(env)
	sendForEachID(env, "HSET a:# views 1; EXPIRE a:# 600")

	assert.Contains(t, fmt.Sprint(diagnoseJob(env)), "remove missing: delete and the scan's deletes setting, if any")
}

func TestDiagnoseNotesMissingPermissions(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"scan", "pttl"} {
		t.Run(command, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("v:{id}")).CreatePosts()
			env.Do("INCR", "v:1")
			env.Do("ACL", "SETUSER", "default", "-"+command)

			findings := diagnoseJob(env)

			assert.Equal(t, summarize(findings), "note incomplete", findings)
			assert.Contains(t, fmt.Sprint(findings), "lacks a permission")
		})
	}
}

func TestDiagnoseSharesOneScanAmongMappings(t *testing.T) {
	testcost.Bulk(t)
	var mappings []flush.Mapping
	for i := range 20 {
		m := flushtest.ViewIncrements(fmt.Sprintf("v%d:{id}", i))
		m.Name = fmt.Sprint("m", i)
		m.Source = flush.Hashes
		mappings = append(mappings, m)
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...).CreatePosts()
	const batches, batchKeys = 100, 10_000
	for i := range batches {
		env.Do("EVAL", "for n = 1, ARGV[2] do redis.call('SET', 'other:' .. ARGV[1] .. ':' .. n, 1) end", 0, i, batchKeys)
	}

	began := time.Now()
	findings := diagnoseJob(env)
	t.Log(time.Since(began), findings[len(findings)-1])

	_, stats, _ := strings.Cut(fmt.Sprint(env.Do("INFO", "commandstats")), "cmdstat_scan:")
	var scans int
	_, err := fmt.Sscanf(stats, "calls=%d", &scans)
	require.NoError(t, err)
	const minKeysPerScan = 700
	assert.Less(t, scans, batches*batchKeys/minKeysPerScan)
	assert.NotContains(t, summarize(findings), "warning")
}

func TestRunningJobUnderAnotherPrefixIsReported(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, live *flushtest.Env) {
		live.CreatePosts()
		staging := flushtest.NewEnv(t, live.Redis, live.Config.Mappings...).CreatePosts().WithJobName("staging")
		staging.Config.Prefix = "staging:"
		partner := live.WithJobName("partner")
		partner.Config.Prefix = "partner:"
		const warning = "warning other_prefix"

		live.StartWorker("live", live.Sink, nil)
		live.WaitFor("staging is warned", func() bool { return strings.Contains(summarize(diagnoseJob(staging)), warning) })
		assert.Contains(t, summarize(diagnoseJob(partner)), "note other_prefix")
		assert.Equal(t, summarize(diagnoseJob(staging.WithMappings(flushtest.ViewIncrements("w:{id}")))), "note no_keys")

		worker := staging.StartWorker("staging", staging.Sink, nil)
		worker.WaitForLog("job players under the prefix")
		staging.WaitForStatus("staging is paused", func(s flush.Status) bool { return len(s.Pauses) == 1 })
		live.AssertPauses()
		assert.Contains(t, summarize(diagnoseJob(staging)), "warning pause")
		assert.NotContains(t, summarize(diagnoseJob(live)), warning)
	}, flushtest.ViewIncrements("v:{id}"))
}

func TestDiagnoseNamesMappingWhoseKeysItGaveUpOn(t *testing.T) {
	testcost.Long(t, "waits for the search to give up")
	t.Parallel()
	for name, flushed := range map[string]string{"new": "", "has consumed before": "INCR player:1"} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("player:{id}")).CreatePosts()
			sendCommands(env, flushed)
			env.ScanAndPass(env.NewSession())

			findings, err := env.NewEngine(stalledSurveyConn{env.Conn}, nil).Diagnose(t.Context())

			require.NoError(t, err)
			assert.Equal(t, listWarnings(findings), "")
			assert.True(t, slices.ContainsFunc(findings, func(f flush.Finding) bool { return f.Mapping == "post" }), findings)
			assert.Contains(t, summarize(findings), "note incomplete")
		})
	}
}

// A stalledSurveyConn never answers a search for keys that resemble player:{id}.
type stalledSurveyConn struct{ flushtest.NoDeadlineConn }

func (c stalledSurveyConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if !slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "*") }) {
		return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}
