package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// orphanEvery is the number of valid entries for each orphan.
const orphanEvery = 100

// measureOrphans measures how much the entries of deleted articles delay the valid ones.
func (b *bench) measureOrphans(ctx context.Context) error {
	db := b.preferred(sqlfence.Postgres)
	b.section("Counters and queues with 1% orphans", "Valid entries per second on %s, from the worker's start until the last one is committed. "+
		"Each orphan refers to a different deleted article, and another mapping of the job inserts articles.", db.Kind)
	titles := []string{"layout", "trigger", "entries", "clean", "with orphans", "ratio"}
	if b.baseline != "" {
		titles = append(titles, "baseline, clean", "baseline, with orphans", "clean ÷ baseline", "with orphans ÷ baseline")
	}

	b.head("ll"+strings.Repeat("r", len(titles)-2), titles...)

	for _, u := range b.buffers(counterHash, visitQueue, hashWithSQL) {
		name := string(u.Layout)
		if u.Layout == hashWithSQL { // a statement that updates a counter can't have orphans, so use a queue
			name = "sql queue"
			u.Layout = visitQueue
			u.UsesSQL = true
		}

		u.Entries = b.rows / 4
		u.Articles = u.Entries
		u.HasParents = true
		for _, trigger := range []string{"none", "updated_at"} {
			u.HasTrigger = trigger != "none"
			figures, err := b.compareWithOrphans(ctx, trial{buffer: u, db: db})
			if err != nil {
				return err
			}

			b.row(append([]string{name, trigger, rig.Thousands(u.Entries)}, figures...)...)
		}
	}

	return nil
}

// compareWithOrphans measures a trial with and without orphans, and returns the figures for its line.
func (b *bench) compareWithOrphans(ctx context.Context, clean trial) ([]string, error) {
	withOrphans := clean
	withOrphans.HasOrphans = true
	trials := []trial{clean, withOrphans}
	if b.baseline != "" {
		clean.program = b.baseline
		withOrphans.program = b.baseline
		trials = append(trials, clean, withOrphans)
	}

	all, err := b.inTurns(ctx, trials...)
	if err != nil {
		return nil, err
	}

	ratio := func(one, other cells) string {
		return rig.FormatNumber(rig.Median(one.dividedBy(other, cell.perSecond)), 2)
	}
	figures := []string{all[0].rate(), all[1].rate(), ratio(all[1], all[0])}
	if b.baseline != "" {
		figures = append(figures, all[2].rate(), all[3].rate(), ratio(all[0], all[2]), ratio(all[1], all[3]))
	}

	return figures, nil
}

// mappingsWithParents returns a mapping for articles, and the buffer's own, which drops orphans unless it uses SQL.
func (u buffer) mappingsWithParents() []flush.Mapping {
	articles := flush.Mapping{
		Name: "titles", Keys: "article:{id}", Take: true, Table: "articles",
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "title", Type: flush.Text}},
	}

	child := buffer{Layout: u.Layout}.mappings()[0]
	child.NoRow = flush.NoRowDrop
	if u.UsesSQL {
		child = flush.Mapping{
			Name: "visits", Keys: child.Keys, Source: child.Source, Each: child.Each, Take: true, Values: child.Columns,
			SQL: []string{"INSERT INTO visits (article, path, millis) VALUES (:article, :path, :millis)"},
		}
	}

	return []flush.Mapping{articles, child}
}

// orphan returns the arguments of HSET or RPUSH that add the orphan before entry i.
func (u buffer) orphan(i int) []any {
	deleted := u.Articles + i
	if u.Layout == visitQueue {
		return []any{fmt.Sprintf(`{"article":%d,"path":"/deleted","millis":1}`, deleted)}
	}

	return []any{deleted, 1}
}

// tablesWithParents returns the statements that create the articles, and the table and trigger for the entries.
func (u buffer) tablesWithParents(kind sqlfence.Dialect) []string {
	statements := buffer{Layout: counterHash, Articles: u.Articles}.tableStatements(kind)
	written := "articles"
	if u.Layout == visitQueue {
		written = "visits"
		statements = append(statements, "CREATE TABLE visits (id "+serialTypes[kind]+" PRIMARY KEY, article INTEGER NOT NULL, "+
			"path VARCHAR(200) NOT NULL, millis BIGINT NOT NULL, FOREIGN KEY (article) REFERENCES articles (id))")
	}

	if !u.HasTrigger {
		return statements
	}

	statements = append(statements, "ALTER TABLE "+written+" ADD updated_at TIMESTAMP NULL")
	beforeUpdate := "CREATE TRIGGER touch BEFORE UPDATE ON " + written + " FOR EACH ROW "
	switch kind {
	case sqlfence.Postgres:
		const function = "CREATE OR REPLACE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at = now(); RETURN NEW; END'"
		return append(statements, function, beforeUpdate+"EXECUTE FUNCTION touch()")
	case sqlfence.MariaDB:
		return append(statements, beforeUpdate+"SET NEW.updated_at = now()")
	default:
		const trigger = "CREATE TRIGGER touch AFTER UPDATE ON %[1]s BEGIN UPDATE %[1]s SET updated_at = datetime() WHERE id = NEW.id; END"
		return append(statements, fmt.Sprintf(trigger, written))
	}
}
