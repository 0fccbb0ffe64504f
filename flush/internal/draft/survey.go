package draft

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	// maxGuessTime limits the search for matching tables. It is what remains of sample.MaxSearch after
	// sample.ReadSurvey has used its time for scanning and reading.
	maxGuessTime = 2 * time.Second

	maxListed = 40 // how many patterns a survey prints
)

// A finding is one line of the survey.
type finding struct {
	group sample.Group // the Redis keys that share a pattern
	flags Options      // the flags of the command that is suggested for them
}

// Survey lists the key patterns in Redis, each with a suggested command that keeps o.Table and o.As. db may be nil.
func Survey(ctx context.Context, conn lockkeeper.Conn, o Options, db *Database) (string, error) {
	// A survey has no --keys, so validate the other flags with a stand-in pattern.
	trial := o
	trial.Keys = "*"
	if _, err := NewRequest(trial); err != nil {
		return "", err
	}
	// Report an unusable database now, because guessTable ignores errors.
	if _, err := db.listTables(ctx); err != nil {
		return "", err
	}
	survey, err := sample.ReadSurvey(ctx, conn)
	if err != nil {
		return "", err
	}
	limited, cancel := context.WithTimeout(ctx, maxGuessTime)
	defer cancel()
	findings := lists.Map(survey.Groups, func(g sample.Group) finding { return chooseCommand(limited, g, o, db) })
	return formatSurvey(findings, o.As, survey, db != nil), ctx.Err()
}

// chooseCommand suggests --table and --keys for a group of Redis keys.
func chooseCommand(ctx context.Context, g sample.Group, flags Options, db *Database) finding {
	t, _ := db.readTable(ctx, flags.Table) // if this fails, the suggested command will report the error
	if flags.Table == "" {
		t = guessTable(ctx, g.Form, g.Sample, db)
	}
	// g.Form is the name that the Redis keys share, with sample.Wildcard in place of the text that varies.
	segments := strings.Split(g.Form, ":")
	if t != nil {
		flags.Table = t.name
		for i := 1; i < len(segments); i++ {
			if isWholeSegmentID(segments[i], t) {
				segments[i] = sample.Wildcard
			}
		}
	}
	if i := slices.Index(segments, sample.Wildcard); i > 0 && isDjangoVersion(g.Sample, segments[:i], segments[i+1:], t) {
		segments[i] = "1"
	}
	flags.Keys = sample.GlobOf(strings.Join(segments, ":"))
	return finding{group: g, flags: flags}
}

// isWholeSegmentID reports whether the text next to a segment's wildcard belongs to the ID. The survey groups usage:key1
// under usage:key*. If the table has a text column such as api_key, the ID is probably "key1", so usage:* is better.
func isWholeSegmentID(segment string, t *table) bool {
	if !strings.Contains(segment, sample.Wildcard) || strings.ContainsAny(segment, `{}"`) {
		return false
	}
	return slices.ContainsFunc(t.columns, func(c tableColumn) bool {
		return c.Type.Kind == value.Text && hasAny(stems(segment), stems(c.Name))
	})
}

// isDjangoVersion reports whether the number between some segments is the 1 that Django puts after its prefix, as in
// shop:1:views:7. t may be nil.
func isDjangoVersion(keys []sample.Key, before, after []string, t *table) bool {
	if mayPrecedeID(singular(lastOf(before)), t) {
		return false
	}
	// The application's own key must follow, with both a word and an ID.
	rest := strings.Join(after, ":")
	if !strings.Contains(rest, sample.Wildcard) || len(stems(rest)) == 0 {
		return false
	}
	prefix := strings.Join(before, ":") + ":1:"
	return lists.Every(keys, func(k sample.Key) bool { return strings.HasPrefix(k.Name, prefix) })
}

// mayPrecedeID reports whether the number after a word may be an ID, as in shop:1 for a table with a shop_id column.
func mayPrecedeID(word string, t *table) bool {
	if word == "" {
		return false
	}
	if t == nil { // without a table, nothing rules it out
		return true
	}
	return slices.Contains(t.words, word) || len(t.named(word+"_id")) > 0
}

// memberName matches the name of a JSON member.
var memberName = regexp.MustCompile(`"\w+":`)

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

// formatSurvey formats the survey. Patterns with a table come first.
func formatSurvey(findings []finding, given Meaning, survey *sample.Survey, hasDatabase bool) string {
	if survey.Seen == 0 {
		return "No application keys found. Check the Redis URL, including its database number.\n"
	}
	findings = lists.SortByRank(findings, func(f finding) []int { return []int{oneIf(f.flags.Table != ""), f.group.Count} })
	var out strings.Builder
	lines := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	atLeast := ""
	listed := 0
	if survey.TimedOut {
		atLeast = "+"
	}
	fmt.Fprintln(lines, "PATTERN\tTYPE\tKEYS\tTABLE\tNEXT STEP")
	for _, f := range findings[:min(len(findings), maxListed)] {
		listed += f.group.Count
		fmt.Fprintf(lines, "%s\t%s\t%s\t%s\t%s\n", f.flags.Keys, text.Line(f.group.Sample[0].Type), strconv.Itoa(f.group.Count)+atLeast, cmp.Or(f.flags.Table, "-"), f.nextStep())
	}
	_ = lines.Flush() // a strings.Builder never fails
	out.WriteString("\n")
	if survey.TimedOut {
		fmt.Fprintf(&out, "The scan stopped after %s and %d keys, so rare patterns may be missing.\n", sample.SurveySearch, survey.Seen)
	}
	if listed < survey.Seen {
		fmt.Fprintf(&out, "Not listed: %s with rare patterns or binary names.\n", text.Count(survey.Seen-listed, "key", "keys"))
	}
	if !hasDatabase {
		out.WriteString("Pass --database URL to get a suggested table for each pattern.\n")
	}
	out.WriteString("Each command prints a config file. Without --table, the file creates a new table.\n")
	out.WriteString("If part of a pattern varies, such as a country code, replace it with * to include the other values.\n")
	if given != "" {
		return out.String()
	}
	out.WriteString("Add the --as that describes the job you are replacing, or would have written:\n")
	for _, as := range []Meaning{Totals, Increments, Queue, Copy} {
		fmt.Fprintf(&out, "  --as %-11s %s\n", as, meanings[as])
	}
	return out.String()
}

// nextStep returns the command to suggest, or the reason why there is none.
func (f *finding) nextStep() string {
	switch _, isKnown := rows.ShapeOf(f.group.Sample[0].Type); {
	case !isKnown:
		return "none: unsupported type"
	case sample.FindLibrary(f.group.Sample) != "":
		return "none: these keys belong to " + sample.FindLibrary(f.group.Sample)
	case f.group.Sample[0].IsHyperLogLog():
		return "none: a flush job can't count a HyperLogLog"
	case f.flags.Table == "" && f.group.Sample[0].Type == rows.String && !strings.Contains(f.group.Form, sample.Wildcard):
		return "none: the name has no ID to identify a row"
	}
	return f.flags.commandLine()
}
