package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A layout is a way in which an application buffers its writes in Redis.
type layout string

const (
	mirror      layout = "mirror" // marked hashes, which stay
	followed    layout = "follow" // the same hashes without marks
	counterHash layout = "hash"   // counters as fields of the hash views, to be added to articles
	counterKeys layout = "keys"   // the same counters as strings views:ID
	hashWithSQL layout = "sql"    // as counterHash, with a statement for each entry
	visitQueue  layout = "queue"  // JSON in the list visits, to be appended to visits
	largeStream layout = "stream" // large entries in one stream
	leaderboard layout = "board"  // one sorted set, which is flushed before the measurement
)

// largeEntryBytes is the size of an entry of largeStream.
const largeEntryBytes = 300 << 10

// A buffer is what waits in Redis at the start of a measurement.
type buffer struct {
	Layout   layout `json:"layout"`
	Entries  int    `json:"entries"`
	Articles int    `json:"articles"` // with fewer articles than entries, the name of a counter ends with a day
	Edition  int    `json:"edition"`  // of the values of hashes

	IsTagged bool `json:"is_tagged"` // the keys of a mirror have the job's hash tag, as a cluster demands
	Follows  bool `json:"follows"`   // the mapping of counterKeys has Follow
	Mappings int  `json:"mappings"`  // among which counterKeys are divided; 0 is one
	Others   int  `json:"others"`    // keys of no mapping

	// These fields are for the part orphans.
	HasParents bool `json:"has_parents"` // the entries need articles, which another mapping inserts
	HasOrphans bool `json:"has_orphans"` // there are 1% more entries, for deleted articles
	HasTrigger bool `json:"has_trigger"` // a trigger maintains updated_at
	UsesSQL    bool `json:"uses_sql"`    // a statement inserts each entry of visitQueue

	// These fields are for the part large.
	Change  boardChange   `json:"change"`
	Recheck time.Duration `json:"recheck"`
}

// bufferOf returns a buffer whose size makes each layout take about the same time.
func (b *bench) bufferOf(l layout) buffer {
	u := buffer{Layout: l, Entries: b.rows, Articles: b.rows}
	switch l {
	case mirror:
		u.Entries = b.rows / 2
	case visitQueue:
		u.Entries = b.rows * 3 / 2
	case largeStream:
		u.Entries = min(500, 1+b.rows/200)
	}

	return u
}

// buffers returns a buffer for each of the layouts that -layouts selects.
func (b *bench) buffers(layouts ...layout) (all []buffer) {
	for _, l := range layouts {
		if slices.Contains(b.selected, l) {
			all = append(all, b.bufferOf(l))
		}
	}

	return all
}

// mappings returns the job that flushes the buffer.
func (u buffer) mappings() []flush.Mapping {
	if u.HasParents {
		return u.mappingsWithParents()
	}

	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	switch u.Layout {
	case mirror, followed:
		m := players()
		m.Keys = strings.NewReplacer("{", "{{", "}", "}}").Replace(u.keyPrefix()) + "{id}"
		m.Follow = u.Layout == followed
		return []flush.Mapping{m}
	case leaderboard:
		return []flush.Mapping{u.boardMapping()}
	case visitQueue:
		return []flush.Mapping{{Keys: "visits", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Table: "visits", Write: flush.Insert,
			Columns: []flush.Column{{Name: "article", Type: flush.Int64}, {Name: "path", Type: flush.Text}, {Name: "millis", Type: flush.Int64}}}}
	case hashWithSQL:
		m := flush.Mapping{Keys: "views", Each: &flush.Each{Name: "{id}"}, Take: true, Name: "articles",
			Values: append(id, flush.Column{Name: "views", Field: "value", Type: flush.Int64}), SQL: []string{"UPDATE articles SET views = views + :views WHERE id = :id"}}
		if m.Check() != nil { // a -baseline release may reject the setting that this one requires
			m.NoRow = flush.NoRowDrop
		}

		return []flush.Mapping{m}
	case largeStream:
		return []flush.Mapping{{Keys: "log:{id}", Source: flush.Streams, Scan: time.Hour, Table: "log", Create: true, Key: id,
			Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "body", Type: flush.Text}}}}
	}

	name := "{id}"
	if u.Articles < u.Entries {
		name += ":{day}"
	}

	all := make([]flush.Mapping, max(1, u.Mappings))
	for i := range all {
		m := flush.Mapping{Take: true, Table: "articles", Write: flush.Update, Key: id,
			Columns: []flush.Column{{Name: "views", Field: "value", Type: flush.Int64, Merge: flush.Add}}}
		if u.Layout == counterHash {
			m.Keys, m.Each = "views", &flush.Each{Name: name}
		} else {
			m.Keys, m.Source, m.Follow = u.counterPrefix(i)+name, flush.Strings, u.Follows
		}

		all[i] = m
	}

	return all
}

// keyPrefix returns how the keys of hashes begin.
func (u buffer) keyPrefix() string {
	if u.IsTagged {
		return "p:{" + job + "}:"
	}

	return "p:"
}

// counterPrefix returns how the key of an article's counter begins.
func (u buffer) counterPrefix(article int) string {
	if u.Mappings == 0 {
		return "views:"
	}

	return "views" + strconv.Itoa(article%u.Mappings) + ":"
}

// amountOf returns the value of an article's counters, and the millis of its visits. It is also computed in SQL.
func amountOf(article int) int { return 1 + article%97 }

// fill writes the entries. Two goroutines take turns, so that one prepares its commands while Redis runs the other's.
func (u buffer) fill(ctx context.Context, on *servers) error {
	const step = 2000
	sha, err := on.rdb.ScriptLoad(ctx, flush.MarkScript()).Result()
	if err != nil {
		return err
	}

	var errs [2]error
	var writers sync.WaitGroup
	for w := range errs {
		writers.Go(func() {
			for from := w * step; from < u.Entries && errs[w] == nil; from += len(errs) * step {
				p := on.rdb.Pipeline()
				u.addEntries(ctx, p, sha, from, min(from+step, u.Entries), len(on.primaries) > 1)
				_, errs[w] = p.Exec(ctx)
			}
		})
	}

	writers.Wait()
	return errors.Join(errs[:]...)
}

// addEntries adds some entries to a pipeline, with as few commands as Redis allows.
func (u buffer) addEntries(ctx context.Context, p redis.Pipeliner, markSHA string, from, to int, isCluster bool) {
	var args []any // of the one command for all entries, if there is one
	keys := flush.KeysOf("", job)
	for i := from; i < to; i++ {
		if u.HasOrphans && i%orphanEvery == 0 {
			args = append(args, u.orphan(i)...)
		}

		switch {
		case u.Layout == mirror:
			p.EvalSha(ctx, markSHA, keys.Mark(u.keyPrefix()+strconv.Itoa(first+i)), append([]any{"U", "HSET"}, hash(i, u.Edition)...)...)
		case u.Layout == followed:
			p.HSet(ctx, key(i), hash(i, u.Edition)...)
		case u.Layout == largeStream:
			p.Do(ctx, "XADD", "log:1", "*", "body", largeBody())
		case u.Layout == visitQueue:
			id := strconv.Itoa(i)
			args = append(args, `{"article":`+id+`,"path":"/articles/`+id+`/comments","millis":`+strconv.Itoa(amountOf(i))+`}`)
		case u.Layout == leaderboard:
			args = append(args, 1, playerName(i))
		case u.Layout != counterKeys:
			args = append(args, u.counterName(i), amountOf(i%u.Articles))
		case isCluster:
			p.Set(ctx, u.counterPrefix(i%u.Articles)+u.counterName(i), amountOf(i%u.Articles), 0)
		default:
			args = append(args, u.counterPrefix(i%u.Articles)+u.counterName(i), amountOf(i%u.Articles))
		}
	}

	if args != nil {
		command := map[layout][]any{
			counterHash: {"HSET", "views"}, hashWithSQL: {"HSET", "views"}, counterKeys: {"MSET"}, visitQueue: {"RPUSH", "visits"},
			leaderboard: {"ZADD", boardKey},
		}[u.Layout]
		p.Do(ctx, append(command, args...)...)
	}
}

var largeBody = sync.OnceValue(func() string { return strings.Repeat("x", largeEntryBytes) })

func (u buffer) counterName(i int) string {
	if u.Articles < u.Entries {
		return strconv.Itoa(i%u.Articles) + ":" + strconv.Itoa(i/u.Articles)
	}

	return strconv.Itoa(i)
}

// createTables leaves a database with the application's table, in which no worker has run.
func (u buffer) createTables(ctx context.Context, db target) error {
	if err := db.dropTables(ctx); err != nil {
		return err
	}

	if err := db.exec(ctx, u.tableStatements(db.Kind)...); err != nil {
		return err
	}

	sink, err := flush.NewSQL(db.pool, db.Kind, u.mappings())
	if err != nil {
		return err
	}

	return errors.Join(sink.Migrate(ctx), db.settle(ctx))
}

var serialTypes = map[sqlfence.Dialect]string{sqlfence.SQLite: "INTEGER", sqlfence.Postgres: "BIGSERIAL", sqlfence.MariaDB: "BIGINT AUTO_INCREMENT"}

// tableStatements returns the statements that make the table, unless the mapping does.
func (u buffer) tableStatements(kind sqlfence.Dialect) []string {
	const create, values = "CREATE TABLE articles (id INTEGER %s, title VARCHAR(200) NOT NULL, views BIGINT NOT NULL DEFAULT 0)", "'The title of an article', 1000"
	switch {
	case u.HasParents:
		return u.tablesWithParents(kind)
	case u.Layout == mirror, u.Layout == followed, u.Layout == largeStream, u.Layout == leaderboard:
		return nil
	case u.Layout == visitQueue:
		return []string{"CREATE TABLE visits (id " + serialTypes[kind] + " PRIMARY KEY, article BIGINT NOT NULL, path VARCHAR(200) NOT NULL, millis BIGINT NOT NULL)"}
	case kind == sqlfence.Postgres:
		return []string{fmt.Sprintf(create, "NOT NULL"), fmt.Sprintf("INSERT INTO articles SELECT generate_series(0, %d), %s", u.Articles-1, values),
			"ALTER TABLE articles ADD PRIMARY KEY (id)", "ANALYZE articles"}
	case kind == sqlfence.MariaDB:
		return []string{fmt.Sprintf(create, "PRIMARY KEY"),
			fmt.Sprintf("SET STATEMENT unique_checks = 0, foreign_key_checks = 0 FOR INSERT INTO articles SELECT seq, %s FROM seq_0_to_%d", values, u.Articles-1), "ANALYZE TABLE articles"}
	}

	return []string{fmt.Sprintf(create, "PRIMARY KEY"),
		fmt.Sprintf("WITH RECURSIVE ids(id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids LIMIT %d) INSERT INTO articles SELECT id, %s FROM ids", u.Articles, values), "ANALYZE articles"}
}

// checkWritten checks with plain SQL that each entry was written once.
func (u buffer) checkWritten(ctx context.Context, db *sql.DB) error {
	var query string
	switch u.Layout {
	case mirror, followed:
		return checkPoints(ctx, db, slices.Repeat([]int{u.Edition}, u.Entries))
	case leaderboard:
		return u.checkBoard(ctx, db)
	case largeStream:
		query = fmt.Sprintf("SELECT count(*), count(CASE WHEN length(body) = %d THEN 1 END) FROM log", largeEntryBytes)
	case visitQueue:
		query = "SELECT count(*), count(DISTINCT CASE WHEN millis = 1 + article % 97 AND path LIKE '/articles/%' THEN article END) FROM visits"
	default:
		query = fmt.Sprintf("SELECT count(*) * %d, count(CASE WHEN views = 1000 + %[1]d * (1 + id %% 97) THEN 1 END) * %[1]d FROM articles WHERE views <> 1000", u.Entries/u.Articles)
	}

	var found, right int
	if err := db.QueryRowContext(ctx, query).Scan(&found, &right); err != nil {
		return err
	}

	if found != u.Entries || right != u.Entries {
		return fmt.Errorf("the table should have %d entries, but has %d, of which %d are right", u.Entries, found, right)
	}

	return nil
}

// checkEmptied checks that Redis has no entry to take, and no mark of a mirror.
func (u buffer) checkEmptied(ctx context.Context, on *servers) error {
	if u.Layout == mirror {
		return checkMarks(ctx, on, 0)
	}

	if u.HasOrphans {
		return nil // the worker stops after the last valid entry
	}

	return each(len(on.primaries), func(i int) error {
		keys, err := on.primaries[i].Keys(ctx, "vi*").Result()
		if len(keys) > 0 {
			return fmt.Errorf("%d keys are left in Redis, such as %s", len(keys), strings.Join(keys[:min(3, len(keys))], ", "))
		}

		return err
	})
}

// checkMarks checks that so many keys are marked.
func checkMarks(ctx context.Context, on *servers, want int) error {
	marks, err := on.rdb.ZCard(ctx, flush.KeysOf("", job).Dirty).Result()
	if err == nil && int(marks) != want {
		return fmt.Errorf("%d keys are marked, want %d", marks, want)
	}

	return err
}
