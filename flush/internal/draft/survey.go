package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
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
	redis, forms, seen := &reader{conn: conn}, newCensus(), 0
	timedOut, err := redis.search(ctx, "*", surveySearch, func(name string) bool {
		if !isOwnKey(name) {
			forms.add(name)
			seen++
		}
		return true
	})
	if err != nil {
		return "", err
	}
	limited, cancel := context.WithTimeout(ctx, surveyGuesses)
	defer cancel()
	groups, err := readGroups(limited, redis, forms.listGroups())
	if err != nil {
		return "", err
	}
	findings := lists.Map(joinWords(groups, isIDOfRow), func(g group) finding { return chooseCommand(limited, g, o, db) })
	return listFindings(findings, o.As, seen, timedOut, db != nil), ctx.Err()
}

// readGroups reads some keys of the largest groups, until the time is half over. It leaves out what no pattern can name.
func readGroups(ctx context.Context, redis *reader, groups []group) (read []group, err error) {
	groups = slices.DeleteFunc(groups, func(g group) bool {
		return !utf8.ValidString(g.form) || strings.Contains(g.form, "*") || strings.Contains(g.form, wildcard+wildcard) || text.Line(globOf(g.form)) != globOf(g.form)
	})
	began := time.Now()
	for _, g := range groups[:min(len(groups), maxGroups)] {
		if time.Since(began) > surveyGuesses/2 {
			break
		}
		g.sample, err = redis.readKeys(ctx, distinct(g.examples))
		var reply *lockkeeper.ReplyError
		switch {
		case err == nil && len(g.sample) > 0:
			read = append(read, g)
		case err != nil && !errors.As(err, &reply) && read == nil: // a reply can be a missing right for only these keys
			return nil, err
		}
	}
	return read, nil
}

// isIDOfRow reports whether single keys that differ in one word have the value of a row each: views:hello and views:bye.
func isIDOfRow(g group, alike []group, before, after string) bool {
	isOneRow := func(other group) bool {
		kind := other.sample[0].Type
		return kind == g.sample[0].Type && (kind == rows.String || kind == rows.Hash && literalsAroundIDs(listTexts(other.sample, 0), idOrWord) == nil)
	}
	isInside := strings.HasSuffix(before, ":") && len(stems(before)) > 0 && !strings.Contains(before+after, wildcard)
	return g.keys == 1 && isInside && isOneRow(g) && len(keep(alike, isOneRow)) > 1
}

// chooseCommand guesses the table of a finding, and adapts the pattern to it.
func chooseCommand(ctx context.Context, g group, o Options, db *Database) finding {
	f := finding{g, o}
	t, _ := db.readTable(ctx, o.Table) // the next step reports an error
	if o.Table == "" {
		t = guessTable(ctx, f.form, f.sample, db)
	}
	segments := strings.Split(f.form, ":")
	if t != nil {
		f.Table = t.name
		for i := 1; i < len(segments); i++ { // the id in usage:key1 may be key1
			isWholeID := func(c tableColumn) bool {
				return c.Type.Kind == value.Text && hasAny(stems(segments[i]), stems(c.Name))
			}
			if strings.Contains(segments[i], wildcard) && !strings.ContainsAny(segments[i], `{}"`) && slices.ContainsFunc(t.columns, isWholeID) {
				segments[i] = wildcard
			}
		}
	}
	if i := slices.Index(segments, wildcard); i > 0 && isDjangoVersion(f.sample, segments[:i], segments[i+1:], t) {
		segments[i] = "1"
	}
	f.Keys = globOf(strings.Join(segments, ":"))
	return f
}

// isDjangoVersion reports whether the number between some segments is the 1 that Django puts after its prefix, as in
// shop:1:views:7. t may be nil.
func isDjangoVersion(keys []Key, before, after []string, t *table) bool {
	owner, rest := singular(lastOf(before)), strings.Join(after, ":")
	mayBeID := owner != "" && (t == nil || slices.Contains(t.words, owner) || len(t.named(owner+"_id")) > 0)
	return !mayBeID && strings.Contains(rest, wildcard) && len(stems(rest)) > 0 &&
		every(keys, func(k Key) bool { return strings.HasPrefix(k.Name, strings.Join(before, ":")+":1:") })
}

// memberName fits the name of a member in JSON.
var memberName = regexp.MustCompile(`"\w+":`)

// guessTable returns the table that has the most words in common with a pattern and the fields of its keys, or nil.
func guessTable(ctx context.Context, pattern string, keys []Key, db *Database) (best *table) {
	said := slices.Concat(stems(pattern), stems(strings.NewReplacer("likers", "likes", "voters", "votes", "ers", "").Replace(pattern))) // followers may be in follows
	texts := head(keys[0].Pairs, 2*fewWords)
	fields := distinct(append(head(listTexts(keys[:1], 0), fewWords), memberName.FindAllString(strings.Join(texts, " "), fewWords)...))
	names, _ := db.listTables(ctx)  // without them, there is no guess
	began, highest := time.Now(), 2 // one field in common says nothing
	for _, name := range sortByRank(names, func(name string) []int { return rank(hasAny(said, stems(name))) }) {
		t, _ := db.readTable(ctx, name)
		if time.Since(began) > surveyGuesses/2 || findLibrary(keys) != "" {
			break
		} else if t == nil {
			continue
		}
		unsaid := len(without(t.words, said))
		isSaid := func(c tableColumn) bool {
			return ownerOf(c.Name) == "" && guessLikeness(without(said, t.words), stems(c.Name)) > unlike
		}
		matched := keep(fields, func(field string) bool { return fold(field) != "id" && closestTo(field, t.columns) != nil })
		if score := 8*(len(t.words)-unsaid) + 6*oneIf(slices.ContainsFunc(t.columns, isSaid)) + 3*len(matched) - unsaid; score > highest {
			best, highest = t, score
		}
	}
	return best
}

func (k Key) isSequence() bool { return k.Type == rows.List || k.Type == rows.Stream }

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
	out.WriteString("If a word in a pattern is a value, such as a country, write a * for it. Otherwise the file leaves out its other values.\n")
	if given != "" {
		return out.String()
	}
	out.WriteString("Add --as to say what the keys mean:\n")
	for _, as := range []Meaning{Totals, Increments, Queue, Copy} {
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
