package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Evidence is what shows that an option is right. The zero value belongs to a guess.
type evidence struct {
	isFromUser bool // the user has said it
	isFromName bool // a name in Redis says it

	agreeing int // how many stored rows agree with the sample
	byChance int // how many could agree by chance

	isOnlyAnswer bool // no other option makes sense, and this one can't overwrite a stored value

	hasClue bool   // less than evidence sets it apart from all other options; see guess.go
	doubt   string // what speaks against the option, as a clause
}

// An option is one way to write a line.
type option[T any] struct {
	value T
	evidence
	when string // in which case it is right, or what it does
}

// A choice has the options for one line, the most likely first.
type choice[T any] struct {
	options        []option[T]
	question       string // what to ask if no option has evidence; "" if the file works without the line
	differsInNames bool   // the options differ in a field, a column or a group, so a wrong one puts values in the wrong place
}

// A verdict says how a line appears in the file.
type verdict int

const (
	omitted      verdict = iota
	suggested            // as a comment
	askedForName         // with a blank, and a list from which the user has to name the answer
	asked                // with a blank, and options to copy
	active
)

// A line is a choice that has been judged. An active one has only the option that has won.
type line[T any] struct {
	choice[T]
	verdict verdict
}

// judge makes a line active if one option has better evidence than all others, and nothing speaks against it. The
// user's word is better than a name, and a name is better than rows that agree. People copy the first option of a
// question, so a choice of names has options to copy only if the first has a clue.
func judge[T any](c choice[T]) line[T] {
	weigh := func(o option[T]) []int {
		return rank(o.isFromUser, o.isFromName, o.agreeing > o.byChance, o.isOnlyAnswer)
	}
	best := lists.Best(c.options, weigh)
	hasEvidence := len(best) > 0 && slices.Contains(weigh(best[0]), 1)
	switch {
	case hasEvidence && len(best) == 1 && best[0].doubt == "":
		return line[T]{choice[T]{options: best}, active}
	case c.question == "" && len(c.options) == 0:
		return line[T]{}
	case c.question == "":
		return line[T]{c, suggested}
	case hasEvidence && best[0].doubt != "":
		c.question += " Note that " + best[0].doubt + "."
	}
	if c.differsInNames && len(c.options) > 0 && !c.options[0].hasClue {
		return line[T]{c, askedForName}
	}
	return line[T]{c, asked}
}

// isWritten reports whether the file has the line, be it with a blank.
func (l line[T]) isWritten() bool { return l.verdict > suggested }

func (v verdict) isQuestion() bool { return v == asked || v == askedForName }

// assumed returns the value on which later proposals build: that of an active line, or the first option of a question.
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

// rank returns a 1 for each condition that holds, so that the earlier ones count more in a comparison.
func rank(conditions ...bool) []int { return lists.Map(conditions, oneIf) }

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
