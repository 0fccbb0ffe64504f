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

// The limits of a survey.
const (
	SurveySearch = 6 * time.Second // for the search through the names of all keys
	surveyReads  = 2 * time.Second // after this time, no further group's examples are read
	maxGroups    = 200             // whose examples are read
)

// A Survey says which kinds of keys Redis has.
type Survey struct {
	Groups   []Group // the largest first
	Seen     int     // how many keys the search has seen, without Lockkeeper's own
	TimedOut bool    // the search has not seen all of Redis
}

// ReadSurvey groups all keys of Redis by their forms, and reads a few keys of each group.
func ReadSurvey(ctx context.Context, conn lockkeeper.Conn) (*Survey, error) {
	redis, forms, seen := &reader{conn: conn}, newCensus(), 0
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
	ctx, cancel := context.WithTimeout(ctx, MaxSearch-SurveySearch)
	defer cancel()
	groups, err := readGroups(ctx, redis, forms.listGroups())
	if err != nil {
		return nil, err
	}
	return &Survey{Groups: joinWords(groups, isIDOfRow), Seen: seen, TimedOut: timedOut}, nil
}

// readGroups reads some keys of the largest groups. It leaves out what no pattern can name.
func readGroups(ctx context.Context, redis *reader, groups []Group) (read []Group, err error) {
	groups = slices.DeleteFunc(groups, func(g Group) bool {
		return !utf8.ValidString(g.Form) || strings.Contains(g.Form, "*") || strings.Contains(g.Form, Wildcard+Wildcard) || text.Line(GlobOf(g.Form)) != GlobOf(g.Form)
	})
	began := time.Now()
	for _, g := range groups[:min(len(groups), maxGroups)] {
		if time.Since(began) > surveyReads {
			break
		}
		g.Sample, err = redis.readKeys(ctx, lists.Distinct(g.examples))
		var reply *lockkeeper.ReplyError
		switch {
		case err == nil && len(g.Sample) > 0:
			read = append(read, g)
		case err != nil && !errors.As(err, &reply) && read == nil: // a reply can be a missing right for only these keys
			return nil, err
		}
	}
	return read, nil
}

// isIDOfRow reports whether single keys that differ in one word have the value of a row each: views:hello and views:bye.
func isIDOfRow(g Group, alike []Group, before, after string) bool {
	isOneRow := func(other Group) bool {
		kind := other.Sample[0].Type
		return kind == g.Sample[0].Type && (kind == rows.String || kind == rows.Hash && LiteralsAroundIDs(ListNames(other.Sample), IDOrWord) == nil)
	}
	isInside := strings.HasSuffix(before, ":") && strings.ContainsFunc(before, unicode.IsLetter) && !strings.Contains(before+after, Wildcard)
	return g.Count == 1 && isInside && isOneRow(g) && len(lists.Filter(alike, isOneRow)) > 1
}
