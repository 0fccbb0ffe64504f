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

// guessTable returns the table that has the most words in common with a pattern and the fields of its keys, or nil.
func guessTable(ctx context.Context, pattern string, keys []sample.Key, db *Database) *table {
	if sample.FindLibrary(keys) != "" { // the keys belong to a library, such as a session store
		return nil
	}
	// A Redis key may be named after people, and its table after their action: "followers" are stored in "follows".
	asActions := strings.NewReplacer("likers", "likes", "voters", "votes", "ers", "").Replace(pattern)
	patternWords := slices.Concat(stems(pattern), stems(asActions))

	// Collect field names from the first Redis key, including the member names in its JSON values.
	content := strings.Join(lists.Head(keys[0].Pairs, 2*sample.FewWords), " ") // Pairs alternates names and values
	fields := lists.Head(sample.ListNames(keys[:1]), sample.FewWords)
	fields = lists.Distinct(append(fields, memberName.FindAllString(content, sample.FewWords)...))

	names, _ := db.listTables(ctx) // on error, there is no guess
	// Time may run out, so start with the tables whose names share a word with the pattern.
	names = lists.SortByRank(names, func(name string) []int { return rank(hasAny(patternWords, stems(name))) })
	began := time.Now()
	var best *table
	// A table needs at least fieldScore. One shared field isn't enough if the table's name is unrelated, which costs points.
	highest := fieldScore - 1
	for _, name := range names {
		t, _ := db.readTable(ctx, name)
		if time.Since(began) > maxGuessTime {
			break
		}
		if t == nil {
			continue
		}
		if score := scoreTable(t, patternWords, fields); score > highest {
			best = t
			highest = score
		}
	}
	return best
}

// memberName matches the name of a JSON member.
var memberName = regexp.MustCompile(`"\w+":`)

// The weights of scoreTable. Each word of the table name that the pattern lacks costs one point.
const (
	tableWordScore = 8 // per word of the table name in the pattern
	columnScore    = 6 // if the pattern resembles a column name
	fieldScore     = 3 // per field that matches a column
)

// scoreTable rates how well a table matches a pattern and its fields. A field named id earns nothing, since most tables
// have such a column.
func scoreTable(t *table, patternWords, fields []string) int {
	unmatched := len(without(t.words, patternWords))
	score := tableWordScore*(len(t.words)-unmatched) - unmatched
	resemblesPattern := func(c tableColumn) bool {
		return !isReference(c.Name) && guessLikeness(without(patternWords, t.words), stems(c.Name)) > unlike
	}
	if slices.ContainsFunc(t.columns, resemblesPattern) {
		score += columnScore
	}
	for _, field := range fields {
		if foldName(field) != "id" && closestTo(field, t.columns) != nil {
			score += fieldScore
		}
	}
	return score
}
