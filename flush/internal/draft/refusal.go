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
	candidates []string // the possible answers, if the suggested command contains FILL_IN

	suggestsSQL bool // custom SQL is the answer if no offer applies
}

// An offer is a suggested command.
type offer struct {
	Options
	when string // when it applies; may be ""
}

func refuse(format string, args ...any) *refusal {
	return &refusal{reason: fmt.Sprintf(format, args...)}
}

func (*refusal) Is(target error) bool { return target == lockkeeper.ErrInvalid }

func (r *refusal) Error() string {
	if len(r.offers) == 0 && r.suggestsSQL {
		return r.reason + "\n" + sqlAdvice
	}
	if len(r.offers) == 0 {
		return r.reason
	}
	lines := []string{r.reason}
	switch {
	case r.candidates != nil:
		lines = append(lines, "The sample doesn't show which of these is correct, if any:")
		for _, candidate := range r.candidates {
			lines = append(lines, "  "+candidate)
		}
		lines = append(lines, "Check your application's code, then replace "+blank+" in this command:")
	case r.offers[0].when == "":
		lines = append(lines, "Try:")
	default:
		lines = append(lines, "Run a command only if its comment applies:")
	}
	for _, o := range r.offers {
		if o.when != "" {
			lines = append(lines, "  # "+o.when)
		}
		lines = append(lines, "  "+o.commandLine())
	}
	if r.suggestsSQL {
		lines = append(lines, `If none applies, write a mapping with "sql": see `+sqlGuide)
	}
	return strings.Join(lines, "\n")
}

func (r *refusal) suggestSQL() *refusal {
	r.suggestsSQL = true
	return r
}

// suggest suggests the user's command with a change applied.
func (r *refusal) suggest(o Options, when string, change func(*Options)) *refusal {
	change(&o)
	r.offers = append(r.offers, offer{o, when})
	return r
}

// suggestAnswers adds the commands for a question whose answer is the value of a flag.
func (r *refusal) suggestAnswers(o Options, question line[string], set func(o *Options, name string)) *refusal {
	if question.verdict == askedForName { // no answer is safe to copy, so list them and leave FILL_IN in the command
		r.candidates = question.describeOptions()
		return r.suggest(o, "", func(o *Options) { set(o, blank) })
	}
	for _, answer := range question.options {
		r.suggest(o, answer.when, func(o *Options) { set(o, answer.value) })
	}
	return r
}

// suggestMeanings adds a command for each of the meanings.
func (r *refusal) suggestMeanings(o Options, list ...Meaning) *refusal {
	for _, as := range list {
		r.suggest(o, meanings[as], func(o *Options) { o.As = as })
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
