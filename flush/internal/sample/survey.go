package sample

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A survey groups keys by their form: the name with a wildcard for each ID, so that views:7 and views:8 are in one
// group.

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
	ctx, cancel := context.WithTimeout(ctx, MaxSearch-SurveySearch) // the scan and the reads together get MaxSearch
	defer cancel()
	groups, err := readGroups(ctx, redis, forms.listGroups())
	if err != nil {
		return nil, err
	}
	// listGroups had only the names. The keys' content can reveal more words that are IDs.
	return &Survey{Groups: joinWords(groups, isIDOfRow), Seen: seen, TimedOut: timedOut}, nil
}

// readGroups samples the largest groups, skipping those that no pattern can express.
func readGroups(ctx context.Context, redis *reader, groups []Group) (read []Group, err error) {
	groups = slices.DeleteFunc(groups, func(g Group) bool { return !canBePattern(g.Form) })
	began := time.Now()
	for _, g := range groups[:min(len(groups), maxGroups)] {
		if time.Since(began) > surveyReads {
			break
		}
		g.Sample, err = redis.readKeys(ctx, lists.Distinct(g.examples))
		if err != nil {
			var reply *lockkeeper.ReplyError
			if errors.As(err, &reply) { // the ACL may deny only these keys
				continue
			}
			if len(read) == 0 { // otherwise, the survey uses the groups that could be read
				return nil, err
			}
		}
		if len(g.Sample) > 0 {
			read = append(read, g)
		}
	}
	return read, nil
}

// canBePattern reports whether a form can be written as a pattern of keys.
func canBePattern(form string) bool {
	// A literal * would be read as a wildcard, and two adjacent wildcards have no boundary.
	isAmbiguous := strings.Contains(form, "*") || strings.Contains(form, Wildcard+Wildcard)
	isPrintable := utf8.ValidString(form) && text.Line(GlobOf(form)) == GlobOf(form)
	return isPrintable && !isAmbiguous
}

// isIDOfRow reports whether a word in a key is the ID of a row, such as hello in views:hello. There, g is the group of that
// one key, before is "views:", and after is "". alike has g and the groups that differ only in the word, such as views:bye.
func isIDOfRow(g Group, alike []Group, before, after string) bool {
	isOneRow := func(other Group) bool {
		kind := other.Sample[0].Type
		return kind == g.Sample[0].Type && (kind == rows.String || kind == rows.Hash && hasFixedFields(other))
	}
	hasNamespace := strings.HasSuffix(before, ":") && strings.ContainsFunc(before, unicode.IsLetter)
	hasOtherID := strings.Contains(before+after, Wildcard)
	if g.Count != 1 || !hasNamespace || hasOtherID {
		return false
	}
	return isOneRow(g) && len(lists.Filter(alike, isOneRow)) > 1
}

// hasFixedFields reports whether the fields of a group's hashes are names such as title, and not IDs such as post_7.
func hasFixedFields(g Group) bool { return LiteralsAroundIDs(ListNames(g.Sample), IDOrWord) == nil }
