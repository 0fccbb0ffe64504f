package flush_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// These warnings depend on what the mapping was before a deploy, or on the job's own settings.

func TestDiagnoseWarnsIfChangedLookupFindsFewRows(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	counters := withEdit(addToArticles("v:{id}", "views"), func(m *flush.Mapping) { m.NoRow = flush.NoRowDrop })
	otherColumn := withEdit(counters, func(m *flush.Mapping) {
		m.Columns = []flush.Column{{Name: "likes", Type: flush.Int64, Merge: flush.Add}}
	})
	otherTable := withEdit(counters, func(m *flush.Mapping) { m.Name, m.Table = "article", "draft" })
	otherKey := withEdit(counters, func(m *flush.Mapping) { m.Key = []flush.Column{{Name: "slug", Field: "id", Type: flush.Int64}} })
	otherPattern := withEdit(counters, func(m *flush.Mapping) { m.Keys = "w:{id}" })

	for _, tt := range []struct {
		name               string
		before             *flush.Mapping
		isFromOlderRelease bool
		found              int // in addition to 20 missing rows
		isWarning          bool
	}{
		{name: "new", found: 2, isWarning: true},
		{name: "new, with over a tenth of its rows", found: 3},
		{name: "unedited", before: &counters, found: 2},
		{name: "column edited", before: &otherColumn, found: 2},
		{name: "table edited", before: &otherTable, found: 2, isWarning: true},
		{name: "key edited", before: &otherKey, found: 2, isWarning: true},
		{name: "pattern edited", before: &otherPattern, found: 2, isWarning: true},
		{name: "column edited since an older release", before: &otherColumn, isFromOlderRelease: true, found: 2},
		{name: "table edited since an older release", before: &otherTable, isFromOlderRelease: true, found: 2, isWarning: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), counters)
			env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, slug bigint UNIQUE, views bigint, likes bigint)",
				"INSERT INTO article VALUES (1, 1, 1000, 500), (2, 2, 1000, 500), (3, 3, 1000, 500)",
				"CREATE TABLE draft (id bigint PRIMARY KEY, views bigint)")
			if tt.before != nil {
				env.WithMappings(*tt.before).RunPass()
			}
			if tt.isFromOlderRelease {
				removeLookupHashes(env)
			}
			sendForEachID(env, "INCR v:99#")
			env.DoMany(tt.found, func(i int) []any { return []any{"INCR", fmt.Sprint("v:", i+1)} })

			findings := diagnoseJob(env)

			i := slices.IndexFunc(findings, func(f flush.Finding) bool { return f.Code == "no_row" })
			require.True(t, i >= 0, findings)
			assert.Equal(t, findings[i].IsWarning, tt.isWarning, findings)
		})
	}
}

func TestDiagnoseWarnsIfNewMappingFindsFewParents(t *testing.T) {
	t.Parallel()
	queue := flush.Mapping{Keys: "q", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
		Table: "visit", Write: flush.Insert, NoRow: flush.NoRowDrop, Columns: flushtest.Columns("article int64")}
	parents := withEdit(copyToArticles("views int64"), func(m *flush.Mapping) { m.Write = flush.Upsert })

	for _, tt := range []struct {
		name     string
		mappings []flush.Mapping
		hasRun   bool
		trigger  string
		found    int // in addition to 20 orphans
		want     string
	}{
		{name: "new", mappings: []flush.Mapping{queue}, found: 2, want: "no_row:visit"},
		{name: "over a tenth have parents", mappings: []flush.Mapping{queue}, found: 3},
		{name: "unedited", mappings: []flush.Mapping{queue}, hasRun: true},
		{name: "the job inserts the parents", mappings: []flush.Mapping{parents, queue}},
		{name: "a trigger inserts the parents", mappings: []flush.Mapping{queue},
			trigger: "CREATE TRIGGER t BEFORE INSERT ON visit BEGIN INSERT OR IGNORE INTO article (id) VALUES (NEW.article); END"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mappings...)
			createArticles(env)
			env.Exec("CREATE TABLE visit (article bigint REFERENCES article (id))")
			if tt.trigger != "" {
				env.Exec(tt.trigger)
			}
			if tt.hasRun {
				env.RunPass()
			}
			sendForEachID(env, `RPUSH q {"article":99#}`)
			env.DoMany(tt.found, func(int) []any { return []any{"RPUSH", "q", `{"article":1}`} })

			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.want)
		})
	}
}

// removeLookupHashes makes the job's record of its mappings look like that of release 0.14.
func removeLookupHashes(env *flushtest.Env) {
	const script = `local record = cjson.decode(redis.call('HGET', KEYS[1], 'mappings'))
		assert(record.lookups)
		record.lookups = nil
		return redis.call('HSET', KEYS[1], 'mappings', cjson.encode(record))`
	env.Do("EVAL", script, 1, env.Keys().Control)
}

func TestUpgradedWorkerRecordsLookupsOfUneditedJob(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.RunPass()
	removeLookupHashes(env)

	env.RunPass()

	assert.Contains(t, fmt.Sprint(env.Do("HGET", env.Keys().Control, "mappings")), `"lookups"`)
}

func TestDiagnoseWarnsIfMostStoredValuesWouldBeErased(t *testing.T) {
	t.Parallel()
	followed := copyToArticles("views int64", "likes int64")
	for _, tt := range []struct {
		name    string
		mapping flush.Mapping
		hasRun  bool
		liked   int // of 20 hashes
		want    string
	}{
		{name: "most", mapping: followed, liked: 9, want: "erased:article.likes"},
		{name: "half", mapping: followed, liked: 10},
		{name: "unedited", mapping: followed, hasRun: true, liked: 9},
		{name: "listed once complete", mapping: withEdit(followed, func(m *flush.Mapping) { m.Follow, m.Changed = false, "dirty" }), liked: 9},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			createArticles(env)
			if tt.hasRun {
				env.RunPass()
			}
			sendForEachID(env, "HSET a:# views 1001")
			env.DoMany(tt.liked, func(i int) []any { return []any{"HSET", fmt.Sprint("a:", i+1), "likes", 501} })

			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.want)
		})
	}
}

func TestDiagnoseWarnsOfFieldThatIsNestedDifferently(t *testing.T) {
	t.Parallel()
	reading := func(field string) []flush.Column {
		return []flush.Column{{Name: "n", Type: flush.Int64}, {Name: "author", Field: field, Type: flush.Int64}}
	}
	queue := flush.Mapping{Keys: "q", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
		Table: "visit", Write: flush.Insert, Columns: reading("user_id")}
	nested := withEdit(queue, func(m *flush.Mapping) { m.Columns = reading("user.id") })
	stream := withEdit(queue, func(m *flush.Mapping) { m.Source, m.Each = flush.Streams, nil })
	documents := flush.Mapping{Keys: "d:{id}", Source: flush.Documents, Follow: true, Table: "visit",
		Key: flushtest.Columns("id int64"), Columns: reading("user_id")}
	const warning = "field_name:visit.author"

	for _, tt := range []struct {
		name           string
		mapping        flush.Mapping
		hasRun         bool
		each, once     string
		want, wantText string
	}{
		{name: "nested", mapping: queue, each: `RPUSH q {"n":1,"user":{"id":#}}`, want: warning, wantText: `set field: "user.id"`},
		{name: "flat", mapping: nested, each: `RPUSH q {"n":1,"userId":#}`, want: warning, wantText: `set field: "userId"`},
		{name: "in a stream", mapping: stream, each: `XADD q * n 1 user {"id":#}`, want: warning},
		{name: "in copied documents", mapping: documents, each: `SET d:# {"n":1,"user":{"id":#}}`, want: warning},
		{name: "corrected", mapping: nested, each: `RPUSH q {"n":1,"user":{"id":#}}`},
		{name: "optional", mapping: queue, each: `RPUSH q {"n":1,"user":{"name":"a"}}`},
		{name: "one entry has the field", mapping: queue, each: `RPUSH q {"n":1,"user":{"id":#}}`, once: `RPUSH q {"n":1,"user_id":1}`},
		{name: "few entries", mapping: queue, each: `RPUSH q {"n":1}`, once: `RPUSH q {"n":1,"user":{"id":1}}`, wantText: `"user.id"`},
		{name: "unedited", mapping: queue, hasRun: true, each: `RPUSH q {"n":1,"user":{"id":#}}`, wantText: `"user.id"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			env.Exec("CREATE TABLE visit (id bigint UNIQUE, n bigint, author bigint)")
			if tt.hasRun {
				env.RunPass()
			}
			sendForEachID(env, tt.each)
			sendCommands(env, tt.once)

			findings := diagnoseJob(env)

			assert.Equal(t, listWarnings(findings), tt.want, findings)
			assert.Contains(t, fmt.Sprint(findings), tt.wantText)
		})
	}
}

func TestDiagnoseWarnsOfTTLBelowInterval(t *testing.T) {
	t.Parallel()
	counters := addToArticles("v:{id}", "views")
	scanned := withEdit(counters, func(m *flush.Mapping) { m.Scan = 24 * time.Hour })
	scannedOften := withEdit(counters, func(m *flush.Mapping) { m.Scan = 20 * time.Minute })
	followed := withEdit(counters, func(m *flush.Mapping) { m.Follow = true })
	for _, tt := range []struct {
		name       string
		mapping    flush.Mapping
		each, once string
		want       string
	}{
		{name: "below", mapping: counters, each: "SET v:# 1 EX 3000", want: "short_ttl:article"},
		{name: "above", mapping: counters, each: "SET v:# 1 EX 7200"},
		{name: "one above", mapping: counters, each: "SET v:# 1 EX 3000", once: "SET v:1 1 EX 7200"},
		{name: "below a safety scan", mapping: scanned, each: "SET v:# 1 EX 7200"},
		{name: "above a frequent scan", mapping: scannedOften, each: "SET v:# 1 EX 3000"},
		{name: "below a frequent scan", mapping: scannedOften, each: "SET v:# 1 EX 1000", want: "short_ttl:article"},
		{name: "with change capture", mapping: followed, each: "SET v:# 1 EX 3000"},
		{name: "few keys", mapping: counters, once: "SET v:1 1 EX 3000"},
		{name: "most keys have none", mapping: counters, each: "SET v:# 1 EX 3000; INCR v:10#; INCR v:20#"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping)
			env.Config.Interval = time.Hour
			createArticles(env)
			env.Exec("INSERT INTO article SELECT '10' || id, 0, 0 FROM article")
			sendForEachID(env, tt.each)
			sendCommands(env, tt.once)

			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.want)
		})
	}
}
