package sink

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// If a primary key ignores case, the Redis key page:Total would overwrite or delete the row of an excepted page:total.
// So a mapping's exceptions also cover the spellings that its table can't tell apart.

// collationTimeout keeps a locked table from delaying the job's other mappings.
const collationTimeout = 3 * time.Second

// ExceptOtherSpellings extends the exceptions of the job's mappings to the spellings that would reach the same rows.
// If it can't read a table's collation, that mapping's exceptions stay as they are.
func (s *SQL) ExceptOtherSpellings(ctx context.Context, j *job.Job) {
	for _, reader := range j.Routes.Readers() {
		if len(reader.Except) == 0 {
			continue
		}

		collation, err := s.familyCollation(ctx, reader.Family)
		if err != nil {
			j.Log.Warn("can't read the collation of the primary key, so except matches only exact spellings",
				"table", reader.Name, "error", err)
			continue
		}

		var once sync.Once
		matches := otherSpellings(reader, collation)
		excepts := func(key string) bool {
			if !matches(key) {
				return false
			}
			once.Do(func() {
				j.Log.Warn("skipping Redis keys that the table can't tell from an excepted key; "+
					"to flush them, give the primary key a binary collation", "table", reader.Name, "key", key)
			})
			return true
		}
		for _, r := range reader.Family {
			r.AlsoExcepts.Store(&excepts)
		}
	}
}

// familyCollation returns the differences between Redis keys that any of the mappings' tables ignores. Mappings that
// share their keys must except the same ones.
func (s *SQL) familyCollation(ctx context.Context, family route.Routes) (dialect.Collation, error) {
	ctx, cancel := context.WithTimeout(ctx, collationTimeout)
	defer cancel()

	var union dialect.Collation
	for _, r := range family {
		if r.IsCustom() {
			continue
		}
		c, err := s.Tables.KeyCollation(ctx, s.DB, r.Table, r.Mapper.KeyPartColumns())
		if err != nil {
			return dialect.Collation{}, err
		}
		union.IgnoresCase = union.IgnoresCase || c.IgnoresCase
		union.IgnoresAccents = union.IgnoresAccents || c.IgnoresAccents
		union.IgnoresPadding = union.IgnoresPadding || c.IgnoresPadding
	}
	return union, nil
}

// otherSpellings returns a function that reports whether a Redis key of r matches one of its exceptions under a
// collation.
func otherSpellings(r *route.Route, c dialect.Collation) func(key string) bool {
	if c == (dialect.Collation{}) {
		return func(string) bool { return false }
	}

	fold := func(text string) string { return text }
	switch {
	case c.IgnoresCase && c.IgnoresAccents:
		fold = batch.FoldLetters
	case c.IgnoresCase:
		fold = strings.ToLower
	}

	exceptions := lists.Map(r.Except, func(p *rows.Pattern) rows.Pattern {
		folded := *p
		folded.Literals = lists.Map(p.Literals, fold)
		return folded
	})
	return func(key string) bool {
		parts, ok := r.Mapper.Keys.Match(key)
		if !ok {
			return false
		}
		if c.IgnoresPadding {
			key = r.Mapper.Keys.Key(lists.Map(parts, func(part string) string { return strings.TrimRight(part, " ") }))
		}
		key = fold(key)

		for i := range exceptions {
			if _, matches := exceptions[i].Match(key); matches {
				return true
			}
		}
		return false
	}
}
