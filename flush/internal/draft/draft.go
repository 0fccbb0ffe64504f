package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A draft is a mapping while it is made.
type draft struct {
	*Request
	layout
	db    *Database
	table *dialect.Outline // nil if the table does not exist

	sample   *Sample
	chosen   []Key // of the sample, those of the most common type
	source   string
	isQuoted bool

	hasSiblings bool // the request has a mapping for each of several columns

	entries []entry
	parts   []*piece // of the key's name, then of the names of each, and then of its values
	fields  []*piece // what other columns can take

	key, columns []column
	hasIndex     bool       // a unique index has the columns of key
	stored       comparison // of the sample with the rows

	write   string // "" for the default
	missing string // the same
	group   string // the consumer group whose place the flush takes
	changed string // the application's set of changed ids

	needsSQL              bool // no mapping with table can write the rows
	lacksKey, lacksColumn bool // only the user can say which row an entry changes, or how

	notes []string // what was left out or guessed, and why
	gaps  []string // why the mapping has blanks
}

// blank marks a place that only the user can fill. No command accepts a file that still has one.
const blank = "FILL_IN"

// A column is a column of the mapping.
type column struct {
	name string
	typ  value.Type
	from *piece // nil if the worker fills it

	merge              value.Merge
	fallback, constant string // the settings default and constant
	expression         string // the SQL for a value that is neither in Redis nor the worker's
	comment            string
	mayGetClock        bool // only the user can say whether it gets the time of the entry or of the flush
}

// isBlank reports whether only the user can say what the column gets.
func (c column) isBlank() bool { return c.merge == blank }

// leaveBlank says why the mapping has a blank, and how to fill it.
func (d *draft) leaveBlank(format string, args ...any) {
	d.gaps = append(d.gaps, fmt.Sprintf(format, args...))
}

func (d *draft) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

// takes reports whether what is written leaves Redis.
func (d *draft) takes() bool { return d.As == Increments || d.As == Queue }

// losesFields reports whether the fields that no column takes leave Redis too. Those of a hash stay.
func (d *draft) losesFields() bool {
	return d.takes() && (d.source != rows.Hash || d.names.Pattern != nil)
}

// Propose returns the setting "mappings" of a file. db may be nil. If the mappings have blanks, it returns them with a
// refusal.
func Propose(ctx context.Context, r *Request, s *Sample, db *Database) (string, error) {
	if len(s.Keys) == 0 {
		return "", explainEmptySample(r, s)
	}
	drafts, err := makeDrafts(ctx, r, s, db)
	var cause *refusal
	if errors.As(err, &cause) {
		if s.Keys[0].Type == rows.Set && !cause.isChoice {
			cause.error = fmt.Errorf("%w\nno mapping can write the size of a set: for that, let the application store the result of SCARD in a key of its own", cause.error)
		}
		err = withCommands(cause, findWorking(ctx, cause, r.Options, s, db))
	}
	if drafts == nil {
		return "", err
	}
	if r.Table == "" {
		if likely := guessTable(ctx, r.Options, s, db); likely.table != "" {
			drafts[0].note("The existing table %s may be meant. For that, run:\n%s", show(likely.table), likely.commandLine())
		}
	}
	p := &page{}
	p.line("mappings:", "")
	for _, d := range drafts {
		d.print(p)
		if err == nil && len(d.gaps) > 0 {
			err = refuse("%s", strings.Join(d.gaps, "\n"))
		}
	}
	return p.String(), err
}

// explainEmptySample says why no key fits.
func explainEmptySample(r *Request, s *Sample) error {
	switch {
	case s.Similar.Key != "" && s.Similar.IsSerialized():
		return refuse("%s", s.Similar.Describe(r.Keys))
	case s.Similar.Key != "":
		wrapped := r.Options
		wrapped.Keys = s.Similar.Wrap(r.Keys)
		if !r.keys.isNamed {
			wrapped.Keys = s.Similar.Prefix + r.Keys + s.Similar.Suffix
		}
		return withCommands(refuse("%s", s.Similar.Describe(r.Keys)), []offer{{Options: wrapped}})
	case s.Stray != "":
		longer := r.Options
		longer.Keys = globOf(formOfKey(s.Stray))
		cause := refuse("no key fits %s, because a part takes no colon: for keys such as %s, write a * for each part, or {id*} for one with colons", show(r.Keys), show(s.Stray))
		if longer.Keys == r.Keys || !isGlob(longer.Keys) {
			return cause
		}
		return withCommands(cause, []offer{{Options: longer}})
	}
	cause := refuse("no key fits %s: check the pattern, whose only wildcard is *, and the URL of Redis; or let the application write some keys first", show(r.Keys))
	if s.TimedOut {
		cause = refuse("a search of %s found no key that fits %s: check the pattern, or copy some keys to a smaller Redis and use that", maxSearch, show(r.Keys))
	}
	return withCommands(cause, []offer{{Options{Command: r.Command}, "you want a list of the patterns that Redis has"}})
}

// makeDrafts returns one mapping, or one for each column if the names in Redis name several. If no layout
// fits the table, it returns a start for statements with the refusal.
func makeDrafts(ctx context.Context, r *Request, s *Sample, db *Database) ([]*draft, error) {
	table, err := db.readOutline(ctx, r.TableName)
	if err != nil {
		return nil, err
	}
	if table != nil && r.Table == "" {
		return nil, refuse("the database already has a table %s: name it with --table to write to it, or name a new one", show(r.TableName)).
			offering(r.Options, "write to the existing table", func(o *Options) { o.Table = r.TableName })
	}
	whole := &draft{Request: r, db: db, table: table, sample: s}
	if err := whole.chooseKeys(); err != nil {
		return nil, err
	}
	var drafts []*draft
	var misfit error
	shares := whole.splitByColumns()
	for _, share := range shares {
		share.hasSiblings = len(shares) > 1
		d, err := share.chooseLayout(ctx)
		if d == nil {
			return nil, err
		}
		misfit = cmp.Or(misfit, err)
		if err := d.applyMeaning(ctx); err != nil {
			return nil, err
		}
		drafts = append(drafts, d)
	}
	if r.As == Increments && misfit == nil {
		return keepCounters(drafts)
	}
	return drafts, misfit
}

// chooseKeys keeps the keys of the most common type.
func (d *draft) chooseKeys() error {
	byType := make(map[string][]Key)
	for _, k := range d.sample.Keys {
		byType[k.Type] = append(byType[k.Type], k)
		if len(byType[k.Type]) > len(d.chosen) {
			d.chosen, d.source = byType[k.Type], k.Type
		}
	}
	if _, isKnown := rows.ShapeOf(d.source); !isKnown {
		return refuse("%s is of the type %s: the flush reads only strings, hashes, sets, sorted sets, lists and streams", show(d.chosen[0].Name), show(d.source))
	}
	if d.sample.Stray != "" {
		d.note("Keys such as %s are left out, because a part takes no colon.", show(d.sample.Stray))
	}
	d.removeQuotes()
	return d.checkSource()
}

// checkSource refuses keys that can't have the meaning, or that need one.
func (d *draft) checkSource() error {
	isSequence, example := d.chosen[0].isSequence(), show(d.chosen[0].Name)
	switch owner := findLibrary(d.chosen); {
	case owner != "" && d.takes():
		return refuse("keys such as %s belong to %s, which would lose what the flush takes", example, owner)
	case d.chosen[0].isHyperLogLog():
		return d.checkHyperLogLog()
	case d.each.Pattern != nil && (isSequence || d.source == rows.String):
		return refuse("--each is for hashes, sets and sorted sets, and %s is a %s: leave it out", example, d.source).
			offering(d.Options, "", func(o *Options) { o.Each = "" })
	case isSequence && d.As == Totals:
		return refuse("%s is a %s, and totals are in strings, hashes or sorted sets: check --keys", example, d.source)
	case isSequence && d.As == "" && d.table != nil:
		return refuse("%s is a %s, so init has to know what its elements mean: add --as", example, d.source).offeringMeanings(d.Options, Queue, Increments, Copy)
	}
	return nil
}

// checkHyperLogLog lets only a copy of its bytes pass.
func (d *draft) checkHyperLogLog() error {
	const limit = "%s is a HyperLogLog, which the flush can't count: let the application store the result of PFCOUNT in a key of its own"
	takesBytes := d.table == nil || slices.ContainsFunc(d.allColumns(), func(c tableColumn) bool { return c.Type.Kind == value.Bytes })
	if !takesBytes || d.As != "" && d.As != Copy {
		return refuse(limit, show(d.chosen[0].Name))
	}
	d.note(limit+". This file copies its bytes.", show(d.chosen[0].Name))
	return nil
}

// clone returns a draft that can go on by itself.
func (d *draft) clone() *draft {
	other, request := *d, *d.Request
	other.Request, other.notes = &request, slices.Clone(d.notes)
	return &other
}

// tableWords returns the stems in the name of the table, without its schema.
func (d *draft) tableWords() []string { return stems(d.TableName[strings.Index(d.TableName, ".")+1:]) }

// spelledWords returns the words in the patterns.
func (d *draft) spelledWords() []string {
	literals := d.keys.Literals
	if d.names.Pattern != nil {
		literals = slices.Concat(literals, d.names.Literals)
	}
	return words(strings.Join(literals, " "))
}

// keyWords returns their stems.
func (d *draft) keyWords() []string { return stems(strings.Join(d.spelledWords(), " ")) }
