package draft

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// guessTable returns the table that has the most words in common with a pattern and the fields of its Redis keys.
// It returns nil if none is close enough. The survey works without a guess, so database errors are ignored.
func guessTable(ctx context.Context, pattern string, redisKeys []sample.Key, db *Database) *table {
	// The Redis keys of a library, such as a session store, have no table.
	if sample.FindLibrary(redisKeys) != "" {
		return nil
	}
	patternWords := likelyTableWords(pattern)
	fields := firstFieldNames(redisKeys[0])

	var best *table
	var bestScore int
	names := listTablesByRelevance(ctx, db, patternWords)
	began := time.Now()
	for _, name := range names {
		t, _ := db.readTable(ctx, name)
		if time.Since(began) > maxGuessTime {
			break
		}
		if t == nil {
			continue
		}

		score := scoreTable(t, patternWords, fields)
		if score >= minTableScore && score > bestScore {
			best = t
			bestScore = score
		}
	}
	return best
}

// likelyTableWords returns the words of a pattern, and variants that its table may use. A Redis key may be named
// after people, and its table after their action: "followers" are stored in "follows".
func likelyTableWords(pattern string) []string {
	peopleToActions := strings.NewReplacer(
		"likers", "likes",
		"voters", "votes",
		"ers", "",
	)
	asActions := peopleToActions.Replace(pattern)
	return slices.Concat(stems(pattern), stems(asActions))
}

// memberName matches the name of a JSON member, including its quotes and colon. Name comparisons ignore those.
var memberName = regexp.MustCompile(`"\w+":`)

// firstFieldNames returns the names of a Redis key's first few fields, and of the first members in its JSON values.
func firstFieldNames(redisKey sample.Key) []string {
	fields := sample.ListNames([]sample.Key{redisKey})
	fields = lists.Head(fields, sample.FewWords)

	// Pairs alternates names and values, so each field takes two items.
	firstPairs := lists.Head(redisKey.Pairs, 2*sample.FewWords)
	members := memberName.FindAllString(strings.Join(firstPairs, " "), sample.FewWords)

	return lists.Distinct(append(fields, members...))
}

// listTablesByRelevance returns the names of all tables. There may not be time to read every table, so those that
// share a word with the pattern come first.
func listTablesByRelevance(ctx context.Context, db *Database, patternWords []string) []string {
	names, _ := db.listTables(ctx)
	return lists.SortByRank(names, func(name string) []int {
		sharesWord := hasAny(patternWords, stems(name))
		return rank(sharesWord)
	})
}

// The weights of scoreTable. Each word of the table name that the pattern lacks costs one point.
const (
	tableWordScore = 8 // per word of the table name in the pattern
	columnScore    = 6 // if the pattern resembles a column name
	fieldScore     = 3 // per field that matches a column
)

// minTableScore is the lowest score at which a table is suggested. A table with an unrelated name loses points, so
// one matching field isn't enough for it.
const minTableScore = fieldScore

// scoreTable rates how well a table matches a pattern and its fields.
func scoreTable(t *table, patternWords, fields []string) int {
	unmatched := len(without(t.words, patternWords))
	matched := len(t.words) - unmatched
	score := tableWordScore*matched - unmatched

	// The pattern's other words may name a column, as "views" does in post:*:views for the table posts.
	otherWords := without(patternWords, t.words)
	for _, c := range t.columns {
		if !isReference(c.Name) && guessLikeness(otherWords, stems(c.Name)) > unlike {
			score += columnScore
			break
		}
	}

	// A field named id earns nothing, since most tables have such a column.
	for _, field := range fields {
		if foldName(field) != "id" && closestTo(field, t.columns) != nil {
			score += fieldScore
		}
	}
	return score
}
