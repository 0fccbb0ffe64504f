package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The limits of a survey. Together, its two times are maxSearch.
const (
	surveySearch  = 6 * time.Second
	surveyGuesses = maxSearch - surveySearch
	maxGroups     = 200 // that are looked into
	maxListed     = 40
)

// A finding is a pattern with some of its keys, and the command for it.
type finding struct {
	group
	sample []Key
	Options
}

// Survey groups the keys of Redis into patterns, and returns a line for each. db may be nil. The commands have the
// table and the meaning of the options, if these name any.
func Survey(ctx context.Context, conn lockkeeper.Conn, o Options, db *Database) (string, error) {
	trial := o
	trial.Keys = "*"
	if _, err := NewRequest(trial); err != nil {
		return "", err
	}
	if _, err := db.listTables(ctx); err != nil {
		return "", err
	}
	redis, tree, seen := &reader{conn: conn}, &keyTree{}, 0
	timedOut, err := redis.search(ctx, "*", surveySearch, func(name string) bool {
		if !isOwnKey(name) {
			tree.add(name)
			seen++
		}
		return true
	})
	if err != nil {
		return "", err
	}
	limited, cancel := context.WithTimeout(ctx, surveyGuesses)
	defer cancel()
	groups := tree.listGroups(&tree.root, "")
	findings, err := readGroups(limited, redis, groups)
	if err != nil {
		return "", err
	}
	findings = joinWords(findings)
	for i := range findings {
		findings[i].chooseCommand(limited, o, db)
	}
	return listFindings(findings, o.As, seen, timedOut, db != nil), ctx.Err()
}

// readGroups reads some keys of the largest groups, until the time is half over. It leaves out what no pattern can name.
func readGroups(ctx context.Context, redis *reader, groups []group) (findings []finding, err error) {
	groups = slices.DeleteFunc(groups, func(g group) bool {
		return !utf8.ValidString(g.form) || strings.Contains(g.form, "*") || strings.Contains(g.form, wildcard+wildcard) || text.Line(globOf(g.form)) != globOf(g.form)
	})
	slices.SortStableFunc(groups, func(a, b group) int { return b.keys - a.keys })
	began := time.Now()
	for _, g := range groups[:min(len(groups), maxGroups)] {
		if time.Since(began) > surveyGuesses/2 {
			break
		}
		keys, err := redis.readKeys(ctx, distinct(g.examples))
		var reply *lockkeeper.ReplyError
		switch {
		case err == nil && len(keys) > 0:
			findings = append(findings, finding{group: g, sample: keys})
		case err != nil && !errors.As(err, &reply) && findings == nil: // a reply can be a missing right for only these keys
			return nil, err
		}
	}
	return findings, nil
}

// joinWords joins keys that differ in one word, if each has the value of one row: views:hello and views:bye.
func joinWords(findings []finding) []finding {
	for i := 0; i < len(findings); i++ {
		segments := strings.Split(findings[i].form, ":")
		for place := len(segments) - 1; place > 0 && findings[i].isOneRow() && findings[i].keys == 1; place-- {
			form := strings.Join(slices.Replace(slices.Clone(segments), place, place+1, wildcard), ":")
			joined, isAlike := findings[i], alikeIn(form, findings[i].sample[0].Type)
			joined.form = form
			for _, other := range findings[i+1:] {
				if isAlike(other) {
					joined.keys, joined.sample = joined.keys+other.keys, slices.Concat(joined.sample, other.sample)
				}
			}
			if joined.keys > 1 && strings.Count(form, wildcard) == 1 && len(stems(form)) > 0 {
				findings = slices.Concat(findings[:i], []finding{joined}, slices.DeleteFunc(findings[i+1:], isAlike))
			}
		}
	}
	return findings
}

// alikeIn returns a test for whether a finding has the type, and fits a form with one wildcard.
func alikeIn(form, kind string) func(finding) bool {
	before, after, _ := strings.Cut(form, wildcard)
	return func(f finding) bool {
		word, hasBefore := strings.CutPrefix(f.form, before)
		word, hasAfter := strings.CutSuffix(word, after)
		return hasBefore && hasAfter && !strings.Contains(word, ":") && f.sample[0].Type == kind && f.isOneRow()
	}
}

// isOneRow reports whether the keys are strings, or hashes whose fields are no ids.
func (f *finding) isOneRow() bool {
	return f.sample[0].Type == rows.String || f.sample[0].Type == rows.Hash && literalsAroundIDs(listTexts(f.sample, 0), idOrWord) == nil
}

// chooseCommand guesses the table of a finding, and adapts the pattern to it.
func (f *finding) chooseCommand(ctx context.Context, o Options, db *Database) {
	f.Options = o
	t, _ := db.readTable(ctx, o.Table) // the next step reports an error
	if o.Table == "" {
		t = guessTable(ctx, f.form, f.sample, db)
	}
	segments := strings.Split(f.form, ":")
	if t != nil {
		f.Table = t.name
		if f.sample[0].isSequence() {
			f.As = cmp.Or(o.As, Queue)
		}
		for i := 1; i < len(segments); i++ { // the id in usage:key1 may be key1
			isWholeID := func(c tableColumn) bool {
				return c.Type.Kind == value.Text && hasAny(stems(segments[i]), stems(c.Name))
			}
			if strings.Contains(segments[i], wildcard) && !strings.ContainsAny(segments[i], `{}"`) && slices.ContainsFunc(t.columns, isWholeID) {
				segments[i] = wildcard
			}
		}
		// The 1 in shop:1:views:7 may be the version that Django puts after its prefix.
		hasVersion := every(f.sample, func(k Key) bool { return strings.HasPrefix(k.Name, segments[0]+":1:") })
		isOwner := func(c tableColumn) bool { return ownerOf(c.Name) == singular(segments[0]) }
		if hasVersion && strings.Count(f.form, wildcard) > 1 && len(stems(f.form)) > 1 && !slices.ContainsFunc(t.columns, isOwner) && !hasAny(t.words, stems(segments[0])) {
			segments[1] = "1"
		}
	}
	f.Keys = globOf(strings.Join(segments, ":"))
}

// guessTable returns the table that has the most words in common with a pattern and the fields of its keys, or nil.
func guessTable(ctx context.Context, pattern string, keys []Key, db *Database) (best *table) {
	if findLibrary(keys) != "" {
		return nil
	}
	said, fields := stems(pattern), listFieldNames(keys[0])
	inCommon := func(table string) int {
		return len(keep(stems(table), func(word string) bool { // likers may belong to likes
			return slices.Contains(said, word) || slices.Contains(said, strings.TrimSuffix(word, "e")+"er")
		}))
	}
	names, _ := db.listTables(ctx) // without them, there is no guess
	began, highest := time.Now(), 0
	for _, name := range sortByRank(names, func(name string) []int { return []int{inCommon(name)} }) {
		t, _ := db.readTable(ctx, name)
		if time.Since(began) > surveyGuesses/2 {
			break
		} else if t == nil {
			continue
		}
		isSaid := func(c tableColumn) bool {
			core := without(without(stems(c.Name), plainSuffixes), t.words)
			return ownerOf(c.Name) == "" && len(core) > 0 && len(without(core, said)) == 0
		}
		score := 4*inCommon(name) + 3*oneIf(slices.ContainsFunc(t.columns, isSaid))
		score += len(keep(t.columns, func(c tableColumn) bool { return slices.Contains(said, ownerOf(c.Name)) }))
		matched := len(keep(fields, func(field string) bool { return len(closestTo(field, t.columns)) > 0 }))
		if score > 0 || 2*matched >= len(fields) && (matched > 1 || !keys[0].isSequence()) {
			score += 2 * matched
		}
		if score = 2*score - (len(t.words) - inCommon(name)); score > highest {
			best, highest = t, score
		}
	}
	return best
}

func (k Key) isSequence() bool { return k.Type == rows.List || k.Type == rows.Stream }

// listFieldNames returns some names of the fields in the first key, or in its JSON.
func listFieldNames(k Key) (names []string) {
	paths := make(fieldSet)
	for pair := range slices.Chunk(k.Pairs[:min(len(k.Pairs), 2*fewWords)], 2) {
		if areObjects(pair[1:]) {
			paths.addPaths(0, "", pair[1], 1)
		} else if k.Type == rows.Hash || k.Type == rows.Stream {
			paths.named(pair[0])
		}
	}
	for name := range paths {
		if fold(name) != "id" && len(stems(name)) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// listFindings returns the text for people. Patterns with a table come first.
func listFindings(findings []finding, given Meaning, seen int, timedOut, hasDatabase bool) string {
	if seen == 0 {
		return "Redis has no keys of an application. Check its URL and the number of its database, or let the application write some keys.\n"
	}
	slices.SortStableFunc(findings, func(a, b finding) int {
		return cmp.Or(min(len(b.Table), 1)-min(len(a.Table), 1), b.keys-a.keys)
	})
	var out strings.Builder
	lines, atLeast, listed := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0), "", 0
	if timedOut {
		atLeast = "+"
	}
	fmt.Fprintln(lines, "PATTERN\tTYPE\tKEYS\tTABLE\tNEXT STEP")
	for _, f := range findings[:min(len(findings), maxListed)] {
		listed += f.keys
		fmt.Fprintf(lines, "%s\t%s\t%s\t%s\t%s\n", f.Keys, text.Line(f.sample[0].Type), strconv.Itoa(f.keys)+atLeast, cmp.Or(f.Table, "-"), f.nextStep())
	}
	_ = lines.Flush() // a strings.Builder takes everything
	out.WriteString("\n")
	if timedOut {
		fmt.Fprintf(&out, "The search has ended after %s and %d keys. Redis has more, and may have rare patterns that are not listed.\n", surveySearch, seen)
	}
	if listed < seen {
		fmt.Fprintf(&out, "Not listed: %s with rarer or binary names.\n", text.Count(seen-listed, "key", "keys"))
	}
	if !hasDatabase {
		out.WriteString("With --database URL, init also looks for the table of each pattern.\n")
	}
	out.WriteString("Each command prints a file, for a new table unless it names one.\n")
	if given != "" {
		return out.String()
	}
	out.WriteString("Add --as to say what the keys mean:\n")
	for _, as := range []Meaning{Increments, Totals, Queue, Copy} {
		fmt.Fprintf(&out, "  --as %-11s %s\n", as, meanings[as])
	}
	return out.String()
}

func (f *finding) nextStep() string {
	switch _, isKnown := rows.ShapeOf(f.sample[0].Type); {
	case !isKnown:
		return "none: the flush can't read this type"
	case findLibrary(f.sample) != "":
		return "none: these keys belong to " + findLibrary(f.sample)
	case f.sample[0].isHyperLogLog():
		return "none: the flush can't count a HyperLogLog"
	case f.Table == "" && f.sample[0].Type == rows.String && !strings.Contains(f.form, wildcard):
		return "none: one string has no id that finds a row"
	}
	return f.commandLine()
}
