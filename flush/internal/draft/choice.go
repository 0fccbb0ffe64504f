package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// evidence supports an option. The zero value means that the option is a guess.
type evidence struct {
	isFromUser bool // the user specified the option
	isFromName bool // a name in Redis supports the option

	agreeing int // how many stored rows agree with the sample
	byChance int // how many could agree by chance

	isOnlyAnswer bool // no other option makes sense, and this one can't overwrite a stored value

	hasClue bool   // a weaker hint favors it over all other options; see guess.go
	doubt   string // an objection to the option, as a clause
}

// An option is one way to write a line.
type option[T any] struct {
	value T
	evidence
	when string // the comment printed with the option: when it applies, or what it does
}

// A choice has the options for one line, the most likely first.
type choice[T any] struct {
	options        []option[T]
	question       string // what to ask if no option has evidence; "" if the file works without the line
	differsInNames bool   // the options differ in a field, a column or a group, so a wrong one puts values in the wrong place
}

// A verdict says how a line appears in the file. FILL_IN is a placeholder that the user must replace before any
// command accepts the file.
type verdict int

const (
	omitted      verdict = iota // the line is not printed
	suggested                   // the line is commented out
	askedForName                // the line has FILL_IN, and the user must type a name from a list
	asked                       // the line has FILL_IN, and the user can copy one of the options
	active                      // the line is enabled
)

// A line is a resolved choice. An active line keeps only the winning option.
type line[T any] struct {
	choice[T]
	verdict verdict
}

// resolve enables a line if one option has stronger evidence than all others, and no doubt. Otherwise, an optional
// line is commented out, and a required one becomes a question.
//
// Users tend to copy the first option, so a choice between names is printed ready to copy only if its first option has
// a clue.
func resolve[T any](c choice[T]) line[T] {
	weigh := func(o option[T]) []int {
		return rank(o.isFromUser, o.isFromName, o.agreeing > o.byChance, o.isOnlyAnswer) // strongest first
	}
	best := lists.Best(c.options, weigh)                               // all options that tie for first place
	hasEvidence := len(best) > 0 && slices.Contains(weigh(best[0]), 1) // rank gives 1 for a true condition
	switch {
	case hasEvidence && len(best) == 1 && best[0].doubt == "":
		return line[T]{choice[T]{options: best}, active}
	case c.isOptional() && len(c.options) == 0:
		return line[T]{verdict: omitted}
	case c.isOptional():
		return line[T]{c, suggested}
	case hasEvidence && best[0].doubt != "":
		c.question += " Note that " + best[0].doubt + "."
	}
	if c.differsInNames && len(c.options) > 0 && !c.options[0].hasClue {
		return line[T]{c, askedForName}
	}
	return line[T]{c, asked}
}

// isWritten reports whether the line appears uncommented, possibly with FILL_IN.
func (l line[T]) isWritten() bool { return l.verdict == active || l.verdict.isQuestion() }

func (c choice[T]) isOptional() bool { return c.question == "" }

func (v verdict) isQuestion() bool { return v == asked || v == askedForName }

// assumed returns the value that later proposals build on: the winner, or a question's first option.
func (l line[T]) assumed() (value T) {
	if l.isWritten() && len(l.options) > 0 {
		value = l.options[0].value
	}
	return value
}

func (c choice[T]) describeOptions() []string {
	return lists.Map(c.options, func(o option[T]) string { return o.when })
}

// only returns a choice with one option.
func only[T any](value T, e evidence, when string) choice[T] {
	return choice[T]{options: []option[T]{{value, e, when}}}
}

// either returns a question with two options, the likelier one first.
func either[T any](first, second option[T], question string) choice[T] {
	return choice[T]{options: []option[T]{first, second}, question: question}
}

// reversedIf returns the choice with its options in reverse order if the condition holds.
func (c choice[T]) reversedIf(condition bool) choice[T] {
	if condition {
		c.options = slices.Clone(c.options)
		slices.Reverse(c.options)
	}
	return c
}

// rank converts conditions into a sort key for lists.Best and lists.SortByRank. True ranks above false, and each
// condition only breaks ties among the earlier ones.
func rank(conditions ...bool) []int { return lists.Map(conditions, oneIf) }

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
