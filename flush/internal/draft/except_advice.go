package draft

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

const exceptGuide = "docs/reference/flush-file.md#exclude-keys"

// suggestExcept returns a refusal if Redis keys such as pv:total keep the dates in pv:{day} from filling a date column.
// Otherwise it returns nil.
func suggestExcept(f facts) *refusal {
	if !slices.ContainsFunc(f.table.columns, isDay) && !slices.ContainsFunc(f.table.columns, isTime) {
		return nil
	}

	escapeBraces := strings.NewReplacer("{", "{{", "}", "}}")
	for _, part := range f.parts {
		keys := findKeysWithoutDate(f, part)
		if len(keys) == 0 {
			continue
		}
		patterns := lists.Map(lists.Head(keys, maxOffers), func(key string) string {
			return strconv.Quote(escapeBraces.Replace(key))
		})
		return refuse("%s matches the pattern, but has a word where other Redis keys have a date\n"+
			"Run init again with the date's placeholder in --keys named after its column, as in 'pv:{day}' for a "+
			"column \"day\". Then add this to the mapping:\n\n"+
			"    except: [%s]\n\nSee %s", quote(keys[0]), strings.Join(patterns, ", "), exceptGuide)
	}
	return nil
}

// findKeysWithoutDate returns the Redis keys whose name has a word as the part, if all the others have a date there.
func findKeysWithoutDate(f facts, part *piece) []string {
	if part.origin != partOfKeyName || !slices.ContainsFunc(part.values, calendar.MatchString) {
		return nil
	}

	var keys []string
	for i, v := range part.values {
		if calendar.MatchString(v) {
			continue
		}
		if first, _ := utf8.DecodeRuneInString(v); unicode.IsDigit(first) {
			return nil // these are IDs, some of which resemble dates
		}
		keys = append(keys, f.entries[part.entries[i]].key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
