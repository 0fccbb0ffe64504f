package draft

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Request is what the user has said.
type Request struct {
	Keys  *rows.Pattern
	Table string

	typedKeys      string
	isGlob         bool          // the parts of Keys have no names yet
	isTableDerived bool          // from the keys
	each           *rows.Pattern // may be nil
	column         string        // may be ""
}

// A refusal says why no mapping can be proposed, and what helps.
type refusal struct{ error }

func (refusal) Is(target error) bool { return target == lockkeeper.ErrInvalid }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

var (
	partWithColons = regexp.MustCompile(`\{[A-Za-z_]\w*\*\}`)
	stars          = regexp.MustCompile(`\*+`)
)

// NewRequest parses the flags of flush init. If keys has a * outside of a part, its braces are those of a hash tag.
func NewRequest(keys, each, table, column string) (*Request, error) {
	if !utf8.ValidString(keys + each) {
		return nil, refuse("a pattern in a file has to be UTF-8: write a * for the other bytes")
	}
	r := &Request{Table: table, typedKeys: keys, column: column, isTableDerived: table == ""}
	if r.isGlob = strings.Contains(partWithColons.ReplaceAllString(keys, ""), "*"); r.isGlob {
		keys = joinPattern(stars.Split(keys, -1), nil)
	}
	var err error
	if r.Keys, err = rows.ParsePattern(keys); err != nil {
		return nil, refusal{err}
	}
	if r.each, err = rows.ParseItemPattern(each, false); err != nil {
		return nil, refusal{err}
	}
	r.Table = cmp.Or(table, snakeCase(strings.Join(r.Keys.Literals, "_")), "redis_keys")
	if err := dialect.CheckTableName(r.Table); err != nil {
		return nil, refuse("%w: choose another with --table", err)
	}
	return r, nil
}

// A draft is a mapping while it is made.
type draft struct {
	*Request
	keys   []Key // of the sample, those of the most common type
	source string

	parts  []*piece // of the key's name, and then of the names of each
	fields []*piece // what other columns can take

	eachNames *rows.Pattern // nil without each
	isJSON    bool          // the fields are paths
	isNew     bool          // the table does not exist

	key, columns []column
	notes        []string // what was left out, and why
}

// A piece is a part or a field, with its values in the sample.
type piece struct {
	name    string
	values  []string
	hint    string // of a part: the word before it
	isNamed bool   // of a part: the user has chosen its name
	isText  bool   // of a path: JSON has it in quotes
}

type column struct {
	name string
	typ  value.Type
	from *piece
}

func (d *draft) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

// Propose returns the setting "mappings" of a file. table is nil if the table does not exist.
func Propose(r *Request, s *Sample, table *dialect.Outline) (string, error) {
	d := &draft{Request: r, isNew: table == nil}
	if !d.isNew && r.isTableDerived {
		return "", refuse("the database already has a table %s: name it with --table to update its rows, or name a new one", show(r.Table))
	}
	if err := d.chooseKeys(s); err != nil {
		return "", err
	}
	if err := d.findPieces(); err != nil {
		return "", err
	}
	if d.isNew {
		d.createColumns()
	} else if err := d.matchColumns(table); err != nil {
		return "", err
	}
	return d.print(), nil
}

// chooseKeys keeps the keys of the most common type.
func (d *draft) chooseKeys(s *Sample) error {
	switch {
	case len(s.Keys) > 0:
	case s.Stray != "":
		return refuse("no key fits %s, because a part takes no colon: for keys such as %s, write a * for each part, or {id*} for one with colons",
			show(d.typedKeys), show(s.Stray))
	case s.TimedOut:
		return refuse("a search of %s found no key that fits %s: check the pattern, or copy some keys to a smaller Redis and use that", maxSearch, show(d.typedKeys))
	default:
		return refuse("no key fits %s: check the pattern, whose only wildcard is *, and the URL of Redis; or let the application write some keys first", show(d.typedKeys))
	}
	byType := make(map[string][]Key)
	for _, k := range s.Keys {
		if byType[k.Type] = append(byType[k.Type], k); len(byType[k.Type]) > len(d.keys) {
			d.keys, d.source = byType[k.Type], k.Type
		}
	}
	if _, isKnown := rows.ShapeOf(d.source); !isKnown {
		return refuse("%s is of the type %s: the flush reads only strings, hashes, sets, sorted sets, lists and streams", show(d.keys[0].Name), show(d.source))
	}
	for _, k := range s.Keys {
		if k.Type != d.source && k.Name == byType[k.Type][0].Name {
			d.note("Keys of the type %s, such as %s, fit the pattern too. They will be parked.", show(k.Type), show(k.Name))
		}
	}
	if s.Stray != "" {
		d.note("Keys such as %s are left out, because a part takes no colon.", show(s.Stray))
	}
	return nil
}
