package main

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A loop empties a buffer as a job without Lockkeeper does. It loses nothing that the application writes
// meanwhile, but has no protection against a crash.
type loop struct {
	*worker
	rdb      redis.UniversalClient
	db       *sql.DB
	step     int // entries in one statement, which commits by itself
	prepared map[string]*sql.Stmt
}

// An entry is a visit, or a counter with its value in Amount.
type entry struct {
	Article int64  `json:"article"`
	Path    string `json:"path"`
	Amount  int64  `json:"millis"`
}

// loopBatch returns how many entries the loop writes at a time, given -batch.
func loopBatch(batch int) int { return cmp.Or(batch, 2000) }

// runLoop measures a loop.
func (w *worker) runLoop(ctx context.Context, db *sql.DB) error {
	ctx = context.WithoutCancel(ctx) // drivers are faster if they need not watch it
	l := &loop{worker: w, rdb: newClient(w.Redis, w.Proxies), db: db, step: loopBatch(w.Batch), prepared: make(map[string]*sql.Stmt)}
	defer func() { _ = l.rdb.Close() }() // all requests have ended

	if err := errors.Join(l.rdb.Ping(ctx).Err(), db.PingContext(ctx), w.begin()); err != nil {
		return err
	}

	drain := map[layout]func(context.Context) error{counterHash: l.drainHash, counterKeys: l.drainKeys, visitQueue: l.drainQueue}[w.Buffer.Layout]
	if err := drain(ctx); err != nil {
		return err
	}

	return w.end(int(w.written.Load()))
}

// drainHash renames the hash, so it need not delete single fields.
func (l *loop) drainHash(ctx context.Context) error {
	const renamed = "views-being-written"
	if err := l.rdb.Rename(ctx, "views", renamed).Err(); err != nil {
		return err
	}

	err := inSteps(ctx, l.rdb.HScan(ctx, renamed, 0, "", int64(l.step)), 2*l.step, func(pairs []string) error { return l.writeCounters(ctx, pairs) })
	if err != nil {
		return err
	}

	return l.rdb.Unlink(ctx, renamed).Err()
}

func (l *loop) drainKeys(ctx context.Context) error {
	return inSteps(ctx, l.rdb.Scan(ctx, 0, "views:*", int64(l.step)), l.step, func(keys []string) error {
		pipe := l.rdb.Pipeline()
		for _, key := range keys {
			pipe.GetDel(ctx, key)
		}

		replies, err := pipe.Exec(ctx)
		if err != nil && !errors.Is(err, redis.Nil) {
			return err
		}

		pairs := make([]string, 0, 2*len(keys))
		for i, reply := range replies {
			if reply.Err() == nil { // SCAN can return a key twice
				pairs = append(pairs, strings.TrimPrefix(keys[i], "views:"), reply.(*redis.StringCmd).Val())
			}
		}

		return l.writeCounters(ctx, pairs)
	})
}

// inSteps calls f with n results of a scan at a time, and then with the rest.
func inSteps(ctx context.Context, scan *redis.ScanCmd, n int, f func([]string) error) error {
	var texts []string
	results := scan.Iterator()
	for text := range results.Vals(ctx) {
		if texts = append(texts, text); len(texts) == n {
			if err := f(texts); err != nil {
				return err
			}

			texts = texts[:0]
		}
	}

	return errors.Join(results.Err(), f(texts))
}

func (l *loop) drainQueue(ctx context.Context) error {
	for {
		texts, err := l.rdb.LPopCount(ctx, "visits", l.step).Result()
		if errors.Is(err, redis.Nil) {
			return nil
		}

		visits := make([]entry, len(texts))
		for i, text := range texts {
			err = errors.Join(err, json.Unmarshal([]byte(text), &visits[i]))
		}

		if err = errors.Join(err, l.write(ctx, visits)); err != nil {
			return err
		}
	}
}

// writeCounters writes pairs of an id and a value, in the order of the table's index.
func (l *loop) writeCounters(ctx context.Context, pairs []string) error {
	counters := make([]entry, len(pairs)/2)
	for i := range counters {
		id, badID := strconv.ParseInt(pairs[2*i], 10, 64)
		views, badViews := strconv.ParseInt(pairs[2*i+1], 10, 64)
		if err := errors.Join(badID, badViews); err != nil {
			return err
		}

		counters[i] = entry{Article: id, Amount: views}
	}

	slices.SortFunc(counters, func(a, b entry) int { return cmp.Compare(a.Article, b.Article) })
	return l.write(ctx, counters)
}

// write runs one prepared statement for the entries.
func (l *loop) write(ctx context.Context, entries []entry) (err error) {
	if len(entries) == 0 {
		return nil
	}

	text := l.statementFor(len(entries))
	if l.prepared[text] == nil {
		if l.prepared[text], err = l.db.PrepareContext(ctx, text); err != nil {
			return err
		}
	}

	if _, err := l.prepared[text].ExecContext(ctx, l.argumentsFor(entries)...); err != nil {
		return err
	}

	l.countWritten(len(entries))
	return nil
}

func (l *loop) statementFor(n int) string {
	const insert = "INSERT INTO visits (millis, article, path) "
	isQueue, isPostgres := l.Buffer.Layout == visitQueue, l.Kind == sqlfence.Postgres
	switch {
	case isQueue && isPostgres && n == 1:
		return insert + "VALUES ($1, $2, $3)"
	case isQueue && isPostgres:
		return insert + "SELECT unnest($1::bigint[]), unnest($2::bigint[]), unnest($3::text[])"
	case isQueue:
		return insert + "VALUES (?, ?, ?)" + strings.Repeat(", (?, ?, ?)", n-1)
	case isPostgres && n == 1:
		return "UPDATE articles SET views = views + $1 WHERE id = $2"
	case isPostgres: // without ANY, the server reads the whole table for the join
		return "UPDATE articles SET views = views + d.n FROM unnest($1::bigint[], $2::bigint[]) AS d(n, id) WHERE articles.id = d.id AND articles.id = ANY ($2)"
	case n == 1:
		return "UPDATE articles SET views = views + ? WHERE id = ?"
	case l.Kind == sqlfence.MariaDB:
		return "UPDATE (SELECT ? AS n, ? AS id UNION ALL VALUES (?, ?)" + strings.Repeat(", (?, ?)", n-2) + ") AS d STRAIGHT_JOIN articles ON articles.id = d.id SET views = views + d.n"
	}

	return "UPDATE articles SET views = views + d.column1 FROM (VALUES (?, ?)" + strings.Repeat(", (?, ?)", n-1) + ") AS d WHERE id = d.column2"
}

func (l *loop) argumentsFor(entries []entry) []any {
	n, width := len(entries), 2
	if l.Buffer.Layout == visitQueue {
		width = 3
	}

	if l.Kind == sqlfence.Postgres && n > 1 {
		amounts, articles, paths := make([]int64, n), make([]int64, n), make([]string, n)
		for i, e := range entries {
			amounts[i], articles[i], paths[i] = e.Amount, e.Article, e.Path
		}

		return []any{amounts, articles, paths}[:width]
	}

	args := make([]any, 0, n*width)
	for _, e := range entries {
		args = append(args, []any{e.Amount, e.Article, e.Path}[:width]...)
	}

	return args
}
