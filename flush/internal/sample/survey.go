package sample

import (
	"context"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A survey groups keys by their form: the name with a wildcard for each ID, so that views:7 and views:8 are
// in one group.

// The limits of a survey.
const (
	SurveySearch = 6 * time.Second // the time limit for scanning key names
	surveyReads  = 2 * time.Second // the time limit for starting to read another group's example keys
	maxGroups    = 200             // how many groups have their example keys read
)

// A Survey says which kinds of keys Redis has.
type Survey struct {
	Groups   []Group // the largest first
	Seen     int     // how many keys the search has seen, without Lockkeeper's own
	TimedOut bool    // the search has not seen all of Redis
}

// ReadSurvey groups all keys of Redis by their forms, and reads a few keys of each group.
func ReadSurvey(ctx context.Context, conn lockkeeper.Conn) (*Survey, error) {
	redis := &reader{conn: conn}
	forms := newCensus()
	seen := 0
	timedOut, err := redis.search(ctx, "*", SurveySearch, func(name string) bool {
		if !isOwnKey(name) {
			forms.add(name)
			seen++
		}
		return true
	})
	if err != nil {
		return nil, err
	}

	// The scan and the reads together get MaxSearch.
	ctx, cancel := context.WithTimeout(ctx, MaxSearch-SurveySearch)
	defer cancel()
	groups, err := readGroups(ctx, redis, forms.listGroups())
	if err != nil {
		return nil, err
	}

	// listGroups had only the names. The keys' content can reveal more words that are IDs.
	groups = mergeGroups(groups, isIDOfRow)
	return &Survey{Groups: groups, Seen: seen, TimedOut: timedOut}, nil
}

// readGroups samples the largest groups, skipping those that no pattern can express.
func readGroups(ctx context.Context, redis *reader, groups []Group) ([]Group, error) {
	usable := lists.Filter(groups, func(g Group) bool { return canBePattern(g.Form) })

	var sampled []Group
	began := time.Now()
	for _, g := range lists.Head(usable, maxGroups) {
		if time.Since(began) > surveyReads {
			break
		}

		keys, err := redis.readKeys(ctx, lists.Distinct(g.examples))
		if err != nil {
			// An error reply may concern only these keys, for example if the ACL denies them. After other
			// errors, the survey is still useful if some groups could be read.
			_, isErrorReply := errors.AsType[*lockkeeper.ReplyError](err)
			if isErrorReply || len(sampled) > 0 {
				continue
			}
			return nil, err
		}
		if len(keys) > 0 {
			g.Sample = keys
			sampled = append(sampled, g)
		}
	}
	return sampled, nil
}

// canBePattern reports whether a form can be written as a pattern of keys.
func canBePattern(form string) bool {
	// Wildcard is a NUL byte, so any * in a form is literal, but a pattern would read it as a wildcard.
	// Two adjacent wildcards have no boundary.
	isAmbiguous := strings.Contains(form, "*") || strings.Contains(form, Wildcard+Wildcard)
	// text.Line replaces line breaks and control characters, and leaves printable text unchanged.
	isPrintable := utf8.ValidString(form) && text.Line(GlobOf(form)) == GlobOf(form)
	return isPrintable && !isAmbiguous
}

// isIDOfRow guesses from the keys' content whether a word is an ID. If views:hello and views:bye have the same Redis
// type and each looks like one row, hello and bye are assumed to identify those rows.
func isIDOfRow(word candidate) bool {
	hasNamespace := strings.HasSuffix(word.before, ":") && strings.ContainsFunc(word.before, unicode.IsLetter)
	hasOtherID := strings.Contains(word.before+word.after, Wildcard)
	if !hasNamespace || hasOtherID {
		return false
	}
	if word.group.Count != 1 || !word.group.hasOneRowPerKey() {
		return false
	}

	// The siblings include the word's own group.
	alike := 0
	for _, sibling := range word.siblings {
		if sibling.sampledType() == word.group.sampledType() && sibling.hasOneRowPerKey() {
			alike++
		}
	}
	return alike > 1
}

// hasOneRowPerKey reports whether a group's keys are strings, or hashes whose fields are names such as title
// rather than IDs such as post_7.
func (g Group) hasOneRowPerKey() bool {
	switch g.sampledType() {
	case rows.String:
		return true
	case rows.Hash:
		fieldsAreIDs := LiteralsAroundIDs(ListNames(g.Sample)) != nil
		return !fieldsAreIDs
	}
	return false
}

// sampledType returns the Redis type of the group's first sampled key.
func (g Group) sampledType() string { return g.Sample[0].Type }
