package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A layout is a way in which an application buffers its writes in Redis.
type layout string

const (
	counterHash layout = "hash"  // counters as fields of the hash views, to be added to articles
	counterKeys layout = "keys"  // the same counters as strings views:ID
	visitQueue  layout = "queue" // JSON in the list visits, to be appended to visits
)

// A buffer is what waits in Redis at the start of a measurement.
type buffer struct {
	Layout   layout `json:"layout"`
	Entries  int    `json:"entries"`
	Articles int    `json:"articles"` // with fewer articles than entries, the name of a counter ends with a day
}

// The statements for one entry.
const (
	addViews    = "UPDATE articles SET views = views + :views WHERE id = :id"
	insertVisit = "INSERT INTO visits (article, path, millis) VALUES (:article, :path, :millis)"
)

// mappings returns a job that empties the buffer, with a table or with sql.
func (u buffer) mappings(withSQL bool) []flush.Mapping {
	name, statement := "{id}", addViews
	if u.Articles < u.Entries {
		name += ":{day}"
	}
	m := flush.Mapping{Take: true, Table: "articles", Write: flush.Update, Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Field: "value", Type: flush.Int64, Merge: flush.Add}}}
	switch u.Layout {
	case counterHash:
		m.Keys, m.Each = "views", &flush.Each{Name: name}
	case counterKeys:
		m.Keys, m.Source = "views:"+name, flush.Strings
	case visitQueue:
		statement = insertVisit
		m = flush.Mapping{Keys: "visits", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Table: "visits", Write: flush.Insert,
			Columns: []flush.Column{{Name: "article", Type: flush.Int64}, {Name: "path", Type: flush.Text}, {Name: "millis", Type: flush.Int64}}}
	}
	if withSQL {
		m.Columns[0].Merge = ""
		m = flush.Mapping{Keys: m.Keys, Source: m.Source, Each: m.Each, Take: true, Name: m.Table, Values: append(m.Key, m.Columns...), SQL: []string{statement}}
	}
	return []flush.Mapping{m}
}

// amountOf returns the value of an article's counters, and the millis of its visits. It is also computed in SQL.
func amountOf(article int) int { return 1 + article%97 }

// fill writes the entries into an emptied Redis.
func (u buffer) fill(ctx context.Context, rdb *redis.Client) error {
	err := rdb.FlushAll(ctx).Err()
	for from := 0; from < u.Entries && err == nil; from += 5000 {
		args := map[layout][]any{counterHash: {"HSET", "views"}, counterKeys: {"MSET"}, visitQueue: {"RPUSH", "visits"}}[u.Layout]
		for i := from; i < min(from+5000, u.Entries); i++ {
			id := i % u.Articles
			name := strconv.Itoa(id)
			if u.Articles < u.Entries {
				name += ":" + strconv.Itoa(i/u.Articles)
			}
			switch u.Layout {
			case counterHash:
				args = append(args, name, amountOf(id))
			case counterKeys:
				args = append(args, "views:"+name, amountOf(id))
			case visitQueue:
				args = append(args, fmt.Sprintf(`{"article":%d,"path":"/articles/%[1]d/comments","millis":%d}`, i, amountOf(i)))
			}
		}
		err = rdb.Do(ctx, args...).Err()
	}
	return err
}

// createTables leaves a database with the application's table, in which no worker has run.
func (u buffer) createTables(ctx context.Context, db *sql.DB, kind sqlfence.Dialect) error {
	var statements []string
	for _, name := range []string{"articles", "visits", "lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"} {
		statements = append(statements, "DROP TABLE IF EXISTS "+name)
	}
	if u.Layout == visitQueue {
		id := map[sqlfence.Dialect]string{sqlfence.SQLite: "INTEGER", sqlfence.Postgres: "BIGSERIAL", sqlfence.MariaDB: "BIGINT AUTO_INCREMENT"}[kind]
		statements = append(statements, "CREATE TABLE visits (id "+id+" PRIMARY KEY, article BIGINT NOT NULL, path VARCHAR(200) NOT NULL, millis BIGINT NOT NULL)")
	} else {
		statements = append(statements, "CREATE TABLE articles (id INTEGER PRIMARY KEY, title VARCHAR(200) NOT NULL, views BIGINT NOT NULL)",
			"INSERT INTO articles VALUES (0, 'The title of an article', 1000)")
		for n := 1; n < u.Articles; n *= 2 {
			statements = append(statements, fmt.Sprintf("INSERT INTO articles SELECT id + %d, title, views FROM articles WHERE id < %d", n, u.Articles-n))
		}
		statements = append(statements, "ANALYZE "+map[sqlfence.Dialect]string{sqlfence.MariaDB: "TABLE "}[kind]+"articles")
	}
	for _, text := range statements {
		if _, err := db.ExecContext(ctx, text); err != nil {
			return err
		}
	}
	sink, err := flush.NewSQL(db, kind, u.mappings(false))
	if err != nil {
		return err
	}
	return errors.Join(sink.Migrate(ctx), settle(ctx, kind, db))
}

// checkWritten checks with plain SQL that so many entries were written once each.
func (u buffer) checkWritten(ctx context.Context, db *sql.DB, written int) error {
	days := u.Entries / u.Articles
	query := fmt.Sprintf("SELECT count(*) * %d, count(CASE WHEN views = 1000 + %[1]d * (1 + id %% 97) THEN 1 END) * %[1]d FROM articles WHERE views <> 1000", days)
	if u.Layout == visitQueue {
		query = "SELECT count(*), count(DISTINCT CASE WHEN millis = 1 + article % 97 AND path LIKE '/articles/%' THEN article END) FROM visits"
	}
	var found, right int
	if err := db.QueryRowContext(ctx, query).Scan(&found, &right); err != nil {
		return err
	}
	if found != written || right != written {
		return fmt.Errorf("the table should have %d entries, but has %d, of which %d are right", written, found, right)
	}
	return nil
}

// checkEmptied checks that Redis has no entry left.
func checkEmptied(ctx context.Context, rdb *redis.Client) error {
	keys, err := rdb.Keys(ctx, "vi*").Result()
	if len(keys) > 0 {
		return fmt.Errorf("%d keys are left in Redis, such as %s", len(keys), strings.Join(keys[:min(3, len(keys))], ", "))
	}
	return err
}
