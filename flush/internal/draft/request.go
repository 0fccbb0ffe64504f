package draft

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Meaning says what the values in Redis are. With the zero value, a mapping only copies them, and deletes nothing.
type Meaning string

// The values of --as.
const (
	unspecified Meaning = ""

	Increments Meaning = "increments" // deltas to add to the table
	Totals     Meaning = "totals"     // running totals, which stay in Redis
	Queue      Meaning = "queue"      // entries that wait to become rows
	Copy       Meaning = "copy"       // the present state, which the rows follow
)

// takes reports whether flushed values are removed from Redis.
func (as Meaning) takes() bool { return as == Increments || as == Queue }

// counts reports whether the values are counters.
func (as Meaning) counts() bool { return as == Increments || as == Totals }

// copies reports whether the values are copied as they are, which is the default.
func (as Meaning) copies() bool { return as == unspecified || as == Copy }

// Options are the flags of flush init.
type Options struct {
	Keys, Each, Table, Column, Group string
	As                               Meaning

	Command string // the beginning of each suggested command; "lockkeeper flush init" by default
}

// mapsWholeValue reports whether --column sends each entry's whole value to one column.
func (o Options) mapsWholeValue() bool { return o.Column != "" }

// commandLine returns the command that has these options.
func (o Options) commandLine() string {
	line := cmp.Or(o.Command, "lockkeeper flush init")
	flags := []struct{ name, value string }{
		{"keys", o.Keys}, {"each", o.Each}, {"table", o.Table}, {"column", o.Column}, {"as", string(o.As)}, {"group", o.Group},
	}
	for _, flag := range flags {
		if flag.value != "" {
			line += " --" + flag.name + " " + text.ShellWord(flag.value)
		}
	}
	return line
}

// A Request holds validated options.
type Request struct {
	Options
	TableName string // Options.Table, or one that is named after the keys

	keyPattern  pattern // the parsed --keys
	eachPattern pattern // the parsed --each, if given
}

// NewRequest checks the options.
func NewRequest(o Options) (*Request, error) {
	if !slices.Contains([]Meaning{unspecified, Increments, Totals, Queue, Copy}, o.As) {
		return nil, refuse("invalid --as %s: use increments, totals, queue or copy", quote(string(o.As)))
	}
	if !utf8.ValidString(o.Keys + o.Each) {
		return nil, refuse("patterns must be valid UTF-8: use * in place of binary data")
	}
	if o.Column == blank || o.Group == blank || strings.Contains(o.Keys+o.Each, "{"+blank+"}") {
		return nil, refuse("%s is a placeholder: replace it with one of the names that init listed", blank)
	}
	keys, err := rows.ParsePattern(globToPattern(o.Keys))
	if err != nil {
		return nil, refuse("%v", err)
	}
	const isValue = false // --each matches the names of fields or members
	each, err := rows.ParseItemPattern(globToPattern(o.Each), isValue)
	if err != nil {
		return nil, refuse("%v", err)
	}
	// article:*:views gives article_views. An unquoted SQL name can't start with a digit.
	derivedName := strings.TrimLeft(snakeCase(strings.Join(keys.Literals, "_")), "_0123456789")
	r := &Request{
		Options:     o,
		TableName:   cmp.Or(o.Table, derivedName, "redis_keys"),
		keyPattern:  pattern{Pattern: keys, isNamedByUser: !isGlob(o.Keys)},
		eachPattern: pattern{Pattern: each, isNamedByUser: !isGlob(o.Each)},
	}
	if err := dialect.CheckTableName(r.TableName); err != nil {
		return nil, refuse("%v: choose another name with --table", err)
	}
	return r, nil
}

// meanings describes each Meaning by the "old job", the user's own code that the flush job replaces, and says what it
// removes or overwrites.
var meanings = map[Meaning]string{
	Totals:     "your old job sets a column to a running total, and leaves the counter in Redis",
	Increments: "your old job adds each count to a column, then REMOVES it from Redis",
	Queue:      "your old job writes each entry to a row, then REMOVES it from Redis",
	Copy:       "your old job OVERWRITES rows, including edits made in SQL, and leaves the data in Redis",
}

// Query describes the sample that the request needs.
func (r *Request) Query() sample.Query {
	// An application's own set of changed IDs is only useful if one ID identifies a Redis key, and the data is copied.
	mayUseChangedSet := len(r.keyPattern.Parts) == 1 && !r.As.takes()
	return sample.Query{Pattern: r.keyPattern.Pattern, NeedsChangedSets: mayUseChangedSet}
}
