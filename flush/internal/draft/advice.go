package draft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// The limits of the commands that one refusal offers.
const (
	maxOffers     = 6
	maxTrials     = 24
	maxOfferDepth = 2 // of hints that only lead to the next refusal
)

// A refusal says why no mapping can be proposed, and what may help.
type refusal struct {
	error
	offers   []offer
	isChoice bool // the sample fits, and only the user knows which of the offers is meant
	hasRows  bool // existing rows have several parts of a name, so the layout is right
}

// An offer is another command.
type offer struct {
	Options
	when string // in which case it is right; may be ""
}

// followedBy returns an offer that o leads to. It is right only if o is right too.
func (o offer) followedBy(next offer) offer {
	return offer{next.Options, strings.Trim(o.when+"; "+next.when, "; ")}
}

func (*refusal) Is(target error) bool { return target == lockkeeper.ErrInvalid }

func refuse(format string, args ...any) *refusal { return &refusal{error: fmt.Errorf(format, args...)} }

// offering adds the command that a function makes of the user's.
func (r *refusal) offering(o Options, when string, change func(*Options)) *refusal {
	change(&o)
	r.offers = append(r.offers, offer{o, when})
	return r
}

// meanings says when each Meaning is right.
var meanings = map[Meaning]string{
	Increments: "Redis counts what the table lacks: add it, and remove it from Redis",
	Totals:     "the application reads its totals from Redis: keep them there",
	Queue:      "entries wait to become rows: write them, and remove them from Redis",
	Copy:       "Redis is right: let the rows follow it",
}

// offeringMeanings adds a command for each of the meanings, unless the user has given one. Only the user knows what the
// keys mean, and a file for another meaning can double or erase the numbers.
func (r *refusal) offeringMeanings(o Options, list ...Meaning) *refusal {
	for _, as := range list {
		if o.As == "" {
			r.offering(o, meanings[as], func(o *Options) { o.As = as })
		}
	}
	return r
}

// An adviser tries offers on the sample that the user's command has read.
type adviser struct {
	sample *Sample
	db     *Database
	tried  []Options
}

// findWorking returns the offers of a refusal that print a file. Without any, it tries whether the keys are increments,
// which need neither a row of their own nor a column for each part.
func findWorking(ctx context.Context, cause *refusal, o Options, s *Sample, db *Database) []offer {
	if working := (&adviser{s, db, []Options{o}}).keepWorking(ctx, cause.offers, 1); working != nil {
		return working
	}
	return (&adviser{s, db, []Options{o}}).keepWorking(ctx, new(refusal).offeringMeanings(o, Increments).offers, 1)
}

func (a *adviser) keepWorking(ctx context.Context, offers []offer, depth int) (working []offer) {
	for _, o := range offers {
		if len(working) >= maxOffers || len(a.tried) > maxTrials || slices.Contains(a.tried, o.Options) {
			continue
		}
		a.tried = append(a.tried, o.Options)
		r, err := NewRequest(o.Options)
		if err == nil {
			_, err = makeDrafts(ctx, r, a.sample, a.db)
		}
		var next *refusal
		switch {
		case err == nil:
			working = append(working, o)
		case errors.As(err, &next) && (depth < maxOfferDepth || next.isChoice):
			working = append(working, a.keepWorking(ctx, lists.Map(next.offers, o.followedBy), depth+1)...)
		}
	}
	return working
}

// withCommands returns the refusal with a line for each command.
func withCommands(cause *refusal, offers []offer) error {
	if len(offers) == 0 {
		return cause
	}
	var lines strings.Builder
	for _, o := range offers {
		if o.when != "" {
			lines.WriteString("\n  # " + o.when)
		}
		lines.WriteString("\n  " + o.commandLine())
	}
	if offers[0].when == "" {
		return refuse("%w\ntry this command:%s", cause, &lines)
	}
	return refuse("%w\nrun a command only if the line above it is true:%s", cause, &lines)
}
