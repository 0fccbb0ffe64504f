package draft

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// maxOffers limits the options of one question.
const maxOffers = 6

// A refusal is an error that explains why there is no complete file, and suggests commands to run instead.
type refusal struct {
	reason     string
	offers     []offer
	candidates []string // the possible answers, if the suggested command contains FILL_IN (the constant blank)

	suggestsSQL bool // custom SQL is the answer if no offer applies
}

// An offer is a suggested command.
type offer struct {
	Options
	when string // the condition under which the command applies, if any
}

func (o offer) isConditional() bool { return o.when != "" }

func refuse(format string, args ...any) *refusal {
	return &refusal{reason: fmt.Sprintf(format, args...)}
}

func (*refusal) Is(target error) bool { return target == lockkeeper.ErrInvalid }

func (r *refusal) Error() string {
	lines := []string{r.reason}
	if len(r.offers) > 0 {
		lines = append(lines, r.introduceOffers()...)
		lines = append(lines, r.formatOffers()...)
	} else if r.suggestsSQL {
		lines = append(lines, sqlAdvice)
	}
	return strings.Join(lines, "\n")
}

// introduceOffers returns the lines that tell the user what to do with the suggested commands.
func (r *refusal) introduceOffers() []string {
	if r.candidates != nil {
		lines := []string{"The sample doesn't show which of these is correct, if any:"}
		for _, candidate := range r.candidates {
			lines = append(lines, "  "+candidate)
		}
		return append(lines, "Check your application's code, then replace "+blank+" in this command:")
	}

	if r.offers[0].isConditional() {
		return []string{"Run a command only if its comment applies:"}
	}
	return []string{"Try:"}
}

// formatOffers returns the suggested commands, each below a comment that says when it applies.
func (r *refusal) formatOffers() []string {
	var lines []string
	for _, o := range r.offers {
		if o.isConditional() {
			lines = append(lines, "  # "+o.when)
		}
		lines = append(lines, "  "+o.commandLine())
	}
	if r.suggestsSQL {
		lines = append(lines, `If none applies, write a mapping with "sql": see `+sqlGuide)
	}
	return lines
}

// suggestSQL adds the advice to write custom SQL. Like the other suggest methods, it modifies and returns r.
func (r *refusal) suggestSQL() *refusal {
	r.suggestsSQL = true
	return r
}

// suggest adds a command, which has the user's flags with an edit applied.
func (r *refusal) suggest(flags Options, when string, edit func(*Options)) *refusal {
	edit(&flags)
	r.offers = append(r.offers, offer{Options: flags, when: when})
	return r
}

// A flagSetter sets one flag, such as --column, to an answer.
type flagSetter func(o *Options, answer string)

// suggestAnswers adds the commands for a question whose answer is the value of a flag.
func (r *refusal) suggestAnswers(flags Options, question line[string], setFlag flagSetter) *refusal {
	// If no answer is safe to copy, list them all and leave FILL_IN in the command.
	userMustTypeAnswer := question.verdict == askedForName
	if userMustTypeAnswer {
		r.candidates = question.describeOptions()
		return r.suggest(flags, "", func(o *Options) { setFlag(o, blank) })
	}

	for _, answer := range question.options {
		r.suggest(flags, answer.when, func(o *Options) { setFlag(o, answer.value) })
	}
	return r
}

// suggestMeanings adds a command for each of the possible values of --as.
func (r *refusal) suggestMeanings(flags Options, possible ...Meaning) *refusal {
	for _, as := range possible {
		r.suggest(flags, meanings[as], func(o *Options) { o.As = as })
	}
	return r
}

// quote quotes and truncates user data, so that it is safe in a one-line message or comment.
func quote(text string) string {
	const maxBytes = 80
	if len(text) > maxBytes {
		return strconv.Quote(text[:maxBytes]) + "..."
	}
	return strconv.Quote(text)
}

func quoteAll(texts []string) string { return strings.Join(lists.Map(texts, quote), ", ") }
