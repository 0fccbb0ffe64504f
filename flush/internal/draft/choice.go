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
	when string // tells the user when to pick the option, such as "a delta: added to the stored value"
}

// A choice has the options for one line, the most likely first.
type choice[T any] struct {
	options []option[T]

	// question is what to ask if no option wins. It is empty if the file works without the line.
	question string

	// differsInNames is set if the options name different fields, columns or groups. Picking the wrong one
	// then puts values in the wrong place.
	differsInNames bool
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

// resolve enables a line if one option has stronger evidence than all others, and no doubt. Otherwise, an
// optional line is commented out, and a required one becomes a question.
func resolve[T any](c choice[T]) line[T] {
	strongest := c.strongestOptions()
	if len(strongest) == 1 && !strongest[0].hasDoubt() {
		return line[T]{choice: choice[T]{options: strongest}, verdict: active}
	}

	if c.isOptional() {
		if len(c.options) == 0 {
			return line[T]{verdict: omitted}
		}
		return line[T]{choice: c, verdict: suggested}
	}

	if len(strongest) > 0 && strongest[0].hasDoubt() {
		c.question += " Note that " + strongest[0].doubt + "."
	}
	// Users tend to copy the first option, so a choice between names is printed ready to copy only if its
	// first option has a clue.
	if c.differsInNames && len(c.options) > 0 && !c.options[0].hasClue {
		return line[T]{choice: c, verdict: askedForName}
	}
	return line[T]{choice: c, verdict: asked}
}

// strongestOptions returns the options that tie for the strongest evidence. It never returns a guess.
func (c choice[T]) strongestOptions() []option[T] {
	supported := lists.Filter(c.options, option[T].hasEvidence)
	return lists.Best(supported, option[T].rankEvidence)
}

func (o option[T]) hasEvidence() bool {
	return o.isFromUser || o.isFromName || o.rowsAgree() || o.isOnlyAnswer
}

// rankEvidence ranks an option by the kinds of evidence that it has, strongest first.
func (o option[T]) rankEvidence() []int {
	return rank(o.isFromUser, o.isFromName, o.rowsAgree(), o.isOnlyAnswer)
}

func (e evidence) rowsAgree() bool { return e.agreeing > e.byChance }

func (e evidence) hasDoubt() bool { return e.doubt != "" }

// isWritten reports whether the line appears uncommented, possibly with FILL_IN.
func (l line[T]) isWritten() bool { return l.verdict == active || l.verdict.isQuestion() }

func (c choice[T]) isOptional() bool { return c.question == "" }

func (v verdict) isQuestion() bool { return v == asked || v == askedForName }

// assumed returns the value that later proposals build on: the winner, or a question's first option.
// If the line has neither, it returns the zero value.
func (l line[T]) assumed() T {
	if !l.isWritten() || len(l.options) == 0 {
		var zero T
		return zero
	}
	return l.options[0].value
}

func (c choice[T]) describeOptions() []string {
	return lists.Map(c.options, func(o option[T]) string { return o.when })
}

// only returns a choice with one option.
func only[T any](value T, e evidence, when string) choice[T] {
	o := option[T]{value: value, evidence: e, when: when}
	return choice[T]{options: []option[T]{o}}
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
