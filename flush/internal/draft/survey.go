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
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The limits of a survey. Together, its two times are maxSearch.
const (
	surveySearch  = 6 * time.Second
	surveyGuesses = maxSearch - surveySearch
	maxGroups     = 200 // that are looked into
	maxListed     = 40
	maxCandidates = 4 // tables that are tried for one pattern
)

// A finding is a pattern with some of its keys, and its next step.
type finding struct {
	group
	sample []Key
	guess
}

// A guess is the command for a pattern, with the table that the keys may belong to.
type guess struct {
	Options
	table string // "" if there is none
	rank  []int

	isVague bool // only the first word of the table's name points to it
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
		findings[i].chooseForm(limited, o, findings, db)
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
	d := &draft{chosen: f.sample}
	return f.sample[0].Type == rows.String || f.sample[0].Type == rows.Hash && literalsAroundIDs(d.listTexts(0), idOrWord) == nil
}

// chooseForm guesses the table for the finding's form, and for two others that may suit a table better.
func (f *finding) chooseForm(ctx context.Context, o Options, all []finding, db *Database) {
	try := func(form string) guess {
		o.Keys = globOf(form)
		return guessTable(ctx, o, &Sample{Keys: f.sample}, db)
	}
	f.guess = try(f.form)

	// The id in usage:key1 may be key1.
	segments := strings.Split(f.form, ":")
	for i := 1; i < len(segments); i++ {
		if strings.Contains(segments[i], wildcard) && !strings.ContainsAny(segments[i], `{}"`) {
			segments[i] = wildcard
		}
	}
	wide := strings.Join(segments, ":")
	if p, err := rows.ParsePattern(numberStars(globOf(wide))); err == nil && wide != f.form && (f.table == "" || f.rank[0] < 2) {
		takesOthers := slices.ContainsFunc(all, func(other finding) bool {
			return other.form != f.form && fits(pattern{Pattern: p}, other.sample[0].Name)
		})
		if g := try(wide); !takesOthers && g.table != "" && (f.table == "" || g.rank[0] > f.rank[0]) {
			f.guess = g
		}
	}

	// The 1 in shop:1:views:7 may be the version that Django puts after its prefix.
	prefix, rest, _ := strings.Cut(f.form, ":")
	isOtherVersion := func(k Key) bool { return !strings.HasPrefix(k.Name, prefix+":1:") }
	if rest, hasID := strings.CutPrefix(rest, wildcard+":"); hasID && strings.Contains(rest, wildcard) && !slices.ContainsFunc(f.sample, isOtherVersion) {
		if g := try(prefix + ":1:" + rest); slices.Compare(g.rank, f.rank) > 0 {
			f.guess = g
		}
	}
}

// guessTable returns the next command for a sample. It tries the tables whose names or columns the keys name.
func guessTable(ctx context.Context, o Options, s *Sample, db *Database) guess {
	best := guess{Options: o}
	best.Table = ""
	if findLibrary(s.Keys) != "" {
		return best
	}
	for _, candidate := range listCandidates(ctx, o, s, db) {
		candidate.Table = candidate.table
		if s.Keys[0].isSequence() {
			candidate.As = cmp.Or(o.As, Queue)
		}
		r, err := NewRequest(candidate.Options)
		var drafts []*draft
		if err == nil {
			drafts, err = makeDrafts(ctx, r, s, db)
		}
		var cause *refusal
		fit := 0
		switch {
		case err == nil && drafts[0].stored.found > 0, errors.As(err, &cause) && cause.isChoice:
			fit = 3
		case err == nil:
			fit = 2
		case drafts != nil && !candidate.isVague:
			fit, candidate.As = 1, o.As
		}
		candidate.rank = []int{min(fit, 2), candidate.rank[0] + fit}
		if (fit > 0 || o.Table != "") && slices.Compare(candidate.rank, best.rank) > 0 {
			best = candidate
		}
	}
	return best
}

// listCandidates returns the tables that have the most words in common with the keys and their fields.
func listCandidates(ctx context.Context, o Options, s *Sample, db *Database) (candidates []guess) {
	if o.Table != "" {
		return []guess{{Options: o, table: o.Table, rank: []int{0}}}
	}
	said, fields := stems(o.Keys), listFieldNames(s)
	deeds := listDeeds(said)
	names, _ := db.listTables(ctx) // without them, there is no guess
	inCommon := func(table string) int {
		return len(stems(table)) - len(vocabulary(slices.Concat(said, deeds)).without(stems(table)))
	}
	names = slices.SortedStableFunc(slices.Values(names), func(a, b string) int { return inCommon(b) - inCommon(a) })
	began := time.Now()
	for _, name := range names {
		if time.Since(began) > surveyGuesses/2 {
			break
		}
		outline, _ := db.readOutline(ctx, name)
		if outline == nil {
			continue
		}
		columns, table := tableColumns(outline.Columns), stems(name)
		score := 4*inCommon(name) + 3*len(columns.filter(func(c tableColumn) bool { return ownerOf(c.Name) == "" }).namedBy(said, table))
		matched := len(slices.DeleteFunc(slices.Clone(fields), func(field string) bool { return len(columns.meaning(field, table)) == 0 }))
		if 2*matched >= len(fields) && (matched > 1 || !s.Keys[0].isSequence()) || score > 0 {
			score += 2 * matched
		}
		isVague := score == 4*inCommon(name) && !slices.Contains(said, lastOf(table))
		score += len(columns.filter(func(c tableColumn) bool { return ownerOf(c.Name) == lastOf(said) && len(said) > 0 }))
		if score > 0 {
			candidates = append(candidates, guess{Options: o, table: name, rank: []int{2*score - (len(table) - inCommon(name))}, isVague: isVague})
		}
	}
	slices.SortStableFunc(candidates, func(a, b guess) int { return slices.Compare(b.rank, a.rank) })
	return candidates[:min(len(candidates), maxCandidates)]
}

// listDeeds returns the stem of likes for that of likers.
func listDeeds(said []string) (deeds []string) {
	for _, stem := range said {
		if deed, isDoer := strings.CutSuffix(stem, "er"); isDoer && len(deed) > 2 {
			deeds = append(deeds, deed)
		}
	}
	return deeds
}

func (k Key) isSequence() bool { return k.Type == rows.List || k.Type == rows.Stream }

// listFieldNames returns some names of the fields in the first key, or in its JSON.
func listFieldNames(s *Sample) (names []string) {
	k, paths := s.Keys[0], make(fieldSet)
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
		return cmp.Or(min(len(b.table), 1)-min(len(a.table), 1), b.keys-a.keys)
	})
	var out strings.Builder
	lines, atLeast, listed := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0), "", 0
	if timedOut {
		atLeast = "+"
	}
	fmt.Fprintln(lines, "PATTERN\tTYPE\tKEYS\tTABLE\tNEXT STEP")
	for _, f := range findings[:min(len(findings), maxListed)] {
		listed += f.keys
		fmt.Fprintf(lines, "%s\t%s\t%s\t%s\t%s\n", f.Keys, text.Line(f.sample[0].Type), strconv.Itoa(f.keys)+atLeast, cmp.Or(f.table, "-"), f.nextStep())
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
	case f.table == "" && f.sample[0].Type == rows.String && !strings.Contains(f.form, wildcard):
		return "none: one string has no id that finds a row"
	}
	return f.commandLine()
}
