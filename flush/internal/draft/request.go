package draft

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Meaning says what the values in Redis are. With the zero value, a mapping only copies them, and deletes nothing.
type Meaning string

// The meanings.
const (
	Increments Meaning = "increments" // numbers that the table does not have yet
	Totals     Meaning = "totals"     // whole numbers, which the application reads from Redis
	Queue      Meaning = "queue"      // entries that wait to become rows
	Copy       Meaning = "copy"       // the present state, which the rows follow
)

// takes reports whether what is written leaves Redis.
func (as Meaning) takes() bool { return as == Increments || as == Queue }

// Options are the flags of flush init.
type Options struct {
	Keys, Each, Table, Column, Group string
	As                               Meaning

	Command string // how each command in the advice begins
}

// commandLine returns the command that has these options.
func (o Options) commandLine() string {
	line := cmp.Or(o.Command, "lockkeeper flush init")
	for _, flag := range [][2]string{{"keys", o.Keys}, {"each", o.Each}, {"table", o.Table}, {"column", o.Column}, {"as", string(o.As)}, {"group", o.Group}} {
		if flag[1] != "" {
			line += " --" + flag[0] + " " + text.ShellWord(flag[1])
		}
	}
	return line
}

// A Request is what the user has said.
type Request struct {
	Options
	TableName string // Options.Table, or one that is named after the keys

	keyPattern, eachPattern pattern // the second has no Pattern without Options.Each
}

// A pattern is for the names of keys, for those of fields or members, or for values.
type pattern struct {
	*rows.Pattern
	isNamed bool // the user has named its parts
}

var (
	partWithColons = regexp.MustCompile(`\{[A-Za-z_]\w*\*\}`)
	stars          = regexp.MustCompile(`\*+`)
)

// NewRequest checks the options.
func NewRequest(o Options) (*Request, error) {
	if !slices.Contains([]Meaning{"", Increments, Totals, Queue, Copy}, o.As) {
		return nil, refuse("--as %s is unknown: increments, totals, queue or copy", show(string(o.As)))
	}
	if !utf8.ValidString(o.Keys + o.Each) {
		return nil, refuse("a pattern in a file has to be UTF-8: write a * for the other bytes")
	}
	if o.Column == blank || o.Group == blank || strings.Contains(o.Keys+o.Each, "{"+blank+"}") {
		return nil, refuse("the command still has %s: replace it by a name from the list that init has printed with it", blank)
	}
	r := &Request{Options: o}
	var err error
	r.keyPattern.isNamed, r.eachPattern.isNamed = !isGlob(o.Keys), !isGlob(o.Each)
	r.keyPattern.Pattern, err = rows.ParsePattern(numberStars(o.Keys))
	if err == nil {
		r.eachPattern.Pattern, err = rows.ParseItemPattern(numberStars(o.Each), false)
	}
	if err != nil {
		return nil, refuse("%v", err)
	}
	r.TableName = cmp.Or(o.Table, strings.TrimLeft(snakeCase(strings.Join(r.keyPattern.Literals, "_")), "_0123456789"), "redis_keys")
	if err := dialect.CheckTableName(r.TableName); err != nil {
		return nil, refuse("%v: choose another with --table", err)
	}
	return r, nil
}

// isGlob reports whether a pattern has a * as a wildcard. Its braces are then those of a hash tag. The * in {id*}
// belongs to the part, and that in {a}*{b} is a separator.
func isGlob(typed string) bool {
	return strings.Contains(partWithColons.ReplaceAllString(strings.ReplaceAll(typed, "}*{", "}{"), ""), "*")
}

// numberStars returns a pattern as a file has it.
func numberStars(typed string) string {
	if !isGlob(typed) {
		return typed
	}
	return joinPattern(stars.Split(typed, -1), nil)
}

// patternAround returns the pattern for names or values that has these literals. No two of its parts may touch.
func patternAround(literals []string, isValue bool) pattern {
	p, _ := rows.ParseItemPattern(joinPattern(literals, nil), isValue)
	return pattern{Pattern: p}
}

// spell returns the pattern with the names of the parts, which it takes from the beginning of a list.
func (p pattern) spell(names []string) string {
	if p.isNamed && slices.Equal(p.Parts, names[:len(p.Parts)]) {
		return p.Text
	}
	return joinPattern(p.Literals, names)
}

// fix returns the pattern of keys with a word in the place of its i-th part.
func (p pattern) fix(i int, word string) pattern {
	literals := slices.Replace(slices.Clone(p.Literals), i, i+2, p.Literals[i]+word+p.Literals[i+1])
	p.Pattern, _ = rows.ParsePattern(joinPattern(literals, slices.Delete(slices.Clone(p.Parts), i, i+1)))
	return p
}

func (p pattern) fits(text string) bool {
	_, fits := p.Match(text)
	return fits
}

func (p pattern) countParts() int {
	if p.Pattern == nil {
		return 0
	}
	return len(p.Parts)
}

// maxOffers limits the options of one question.
const maxOffers = 6

// A refusal says why no file is ready, and which commands may help.
type refusal struct {
	reason     string
	offers     []offer
	candidates []string // if the only offer has a blank: what the user can name there

	needsStart bool // no command may be right, so init also prints a start for statements
}

// An offer is another command.
type offer struct {
	Options
	when string // in which case it is right; may be ""
}

func refuse(format string, args ...any) *refusal {
	return &refusal{reason: fmt.Sprintf(format, args...)}
}

func (*refusal) Is(target error) bool { return target == lockkeeper.ErrInvalid }

func (r *refusal) Error() string {
	if len(r.offers) == 0 {
		return r.reason
	}
	var lines strings.Builder
	for _, o := range r.offers {
		if o.when != "" {
			lines.WriteString("\n  # " + o.when)
		}
		lines.WriteString("\n  " + o.commandLine())
	}
	if r.candidates != nil {
		return r.reason + "\nnothing shows which of these is right, if any:\n  " + strings.Join(r.candidates, "\n  ") +
			"\nlook it up in your application, and write the name in place of " + blank + ":" + lines.String()
	}
	if r.offers[0].when == "" {
		return r.reason + "\ntry this command:" + lines.String()
	}
	return r.reason + "\nrun a command only if the line above it is true:" + lines.String()
}

func (r *refusal) withStart() *refusal {
	r.needsStart = true
	return r
}

// offering adds the command that a function makes of the user's.
func (r *refusal) offering(o Options, when string, change func(*Options)) *refusal {
	change(&o)
	r.offers = append(r.offers, offer{o, when})
	return r
}

// asking adds the commands for a question whose answer is the value of a flag.
func (r *refusal) asking(o Options, question line[string], set func(o *Options, name string)) *refusal {
	if question.verdict == askedForName {
		r.candidates = question.describeOptions()
		return r.offering(o, "", func(o *Options) { set(o, blank) })
	}
	for _, answer := range question.options {
		r.offering(o, answer.when, func(o *Options) { set(o, answer.value) })
	}
	return r
}

// meanings says when each Meaning is right, and what it removes or overwrites.
var meanings = map[Meaning]string{
	Totals:     "the application reads its totals from Redis: they stay there, and the rows get them",
	Increments: "Redis counts only what the table lacks: the numbers are added, and REMOVED from Redis",
	Queue:      "the application never reads an entry again: it is written, and REMOVED from Redis",
	Copy:       "the values change only in Redis: they stay there, and OVERWRITE the rows, also edits made in SQL",
}

// offeringMeanings adds a command for each of the meanings.
func (r *refusal) offeringMeanings(o Options, list ...Meaning) *refusal {
	for _, as := range list {
		r.offering(o, meanings[as], func(o *Options) { o.As = as })
	}
	return r
}

// explainEmptySample says why no key fits.
func explainEmptySample(r *Request, s *Sample) error {
	switch {
	case s.Similar.Key != "" && s.Similar.IsSerialized():
		return refuse("%s", s.Similar.Describe(r.Keys))
	case s.Similar.Key != "":
		wrapped := s.Similar.Wrap(r.Keys)
		if !r.keyPattern.isNamed {
			wrapped = s.Similar.Prefix + r.Keys + s.Similar.Suffix
		}
		return refuse("%s", s.Similar.Describe(r.Keys)).offering(r.Options, "", func(o *Options) { o.Keys = wrapped })
	case s.Stray != "":
		longer := globOf(formOfKey(s.Stray))
		cause := refuse("no key fits %s, because a part takes no colon: for keys such as %s, write a * for each part, or {id*} for one with colons", show(r.Keys), show(s.Stray))
		if longer == r.Keys || !isGlob(longer) {
			return cause
		}
		return cause.offering(r.Options, "", func(o *Options) { o.Keys = longer })
	}
	cause := refuse("no key fits %s: check the pattern, whose only wildcard is *, and the URL of Redis; or let the application write some keys first", show(r.Keys))
	if s.TimedOut {
		cause = refuse("a search of %s found no key that fits %s: check the pattern, or copy some keys to a smaller Redis and use that", maxSearch, show(r.Keys))
	}
	return cause.offering(r.Options, "you want a list of the patterns that Redis has", func(o *Options) { *o = Options{Command: o.Command} })
}
