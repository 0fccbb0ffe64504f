package draft

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// wildcard stands for an id in the form of a name.
const wildcard = "\x00"

// The limits of a census.
const (
	maxExamples = 5
	fewWords    = 12      // more words at one place are ids
	maxWords    = 200     // at one place while keys are added
	maxRoots    = 2000    // the same for the first place, where a word is seldom an id
	maxBranches = 100_000 // of all forms; keys that need further ones are left out
	maxKeyBytes = 1000
)

// globOf returns a form as --keys takes it.
func globOf(form string) string {
	if !strings.Contains(form, wildcard) {
		return joinPattern([]string{form}, nil)
	}
	return strings.ReplaceAll(form, wildcard, "*")
}

// formOfKey returns a key with a wildcard for each number, date, UUID and hash in it. The version in Django's :1: stays.
func formOfKey(key string) string {
	var form strings.Builder
	start := 0
	if len(key) > 3 && key[0] == ':' && key[2] == ':' {
		start = 3
	}
	form.WriteString(key[:start])
	for i := start; i < len(key); {
		end := endOfToken(key, i)
		token := key[i:end]
		letters := strings.TrimRight(token, "0123456789")
		switch {
		case isID(token):
			token = wildcard
		case len(letters) > 2 && len(letters) < len(token) && !strings.ContainsAny(letters, "0123456789"): // user7, but not v2
			token = letters + wildcard
		}
		form.WriteString(token)
		i = end
	}
	joined := form.String()
	for _, separator := range []string{"-", ".", "/"} { // those of dates, UUIDs and addresses
		for strings.Contains(joined, wildcard+separator+wildcard) {
			joined = strings.ReplaceAll(joined, wildcard+separator+wildcard, wildcard)
		}
	}
	return joined
}

const uuidLength = 36

// endOfToken returns where the UUID, the word or the other byte at a place ends.
func endOfToken(key string, start int) int {
	if rest := key[start:]; len(rest) >= uuidLength && rest[8] == '-' && rest[13] == '-' && rest[18] == '-' && rest[23] == '-' {
		return start + uuidLength
	}
	end := start
	for end < len(key) && (key[end] >= '0' && key[end] <= '9' || key[end]|0x20 >= 'a' && key[end]|0x20 <= 'z') {
		end++
	}
	return max(end, start+1)
}

// isID reports whether a token is a number, a hexadecimal id, or a long mixture of letters and digits.
func isID(token string) bool {
	const numerals, shortestHex, shortestMixture = "0123456789", 6, 12
	switch inner := strings.TrimRight(token, numerals); {
	case inner == "":
		return true
	case len(token) >= shortestHex && strings.Trim(token, numerals+"abcdefABCDEF") == "":
		return len(token) > shortestHex || strings.ContainsAny(token, numerals) // facade is a word
	default:
		return len(token) >= shortestMixture && strings.ContainsAny(inner, numerals) && strings.IndexAny(token, numerals) < strings.LastIndexAny(token, numerals)
	}
}

// A group has the keys of one form.
type group struct {
	form     string
	keys     int
	examples []string
	sample   []Key // the examples, once they are read
}

func (g group) plus(form string, other group) group {
	return group{form, g.keys + other.keys, head(append(g.examples, other.examples...), maxExamples), append(g.sample, other.sample...)}
}

// splitForm cuts a form after each colon. One without colons is cut after its first word.
func splitForm(form string) []string {
	if i := strings.IndexAny(form, "_-./#|"); i >= 0 && !strings.Contains(form, ":") {
		return []string{form[:i+1], form[i+1:]}
	}
	return strings.SplitAfter(form, ":")
}

// openSegment returns the segment that stands for all words at its place.
func openSegment(segment string) string {
	return wildcard + segment[len(strings.TrimSuffix(segment, ":")):]
}

// A census groups keys by their forms, in bounded memory.
type census struct {
	groups   map[string]group
	branches map[string]int // how many different segments follow each beginning of a form
}

func newCensus() census { return census{make(map[string]group), make(map[string]int)} }

func (c census) add(key string) {
	if len(key) > maxKeyBytes || len(c.branches) > maxBranches || strings.Contains(key, wildcard) {
		return
	}
	var form string
	for _, segment := range splitForm(formOfKey(key)) {
		switch _, isKnown := c.branches[form+segment]; {
		case isKnown:
		case c.branches[form] > maxRoots, c.branches[form] > maxWords && form != "":
			segment = openSegment(segment)
		default:
			c.branches[form]++
			c.branches[form+segment] = 0
		}
		form += segment
	}
	c.groups[form] = c.groups[form].plus(form, group{keys: 1, examples: []string{key}})
}

// code fits a segment such as that of a country or a currency.
var code = regexp.MustCompile(`^[A-Z]{2,3}:?$`)

// listGroups takes many words at one place for ids, as in user:ann:score, except those that many of the keys have.
// It needs more of them before an id, because app:views:7 and app:likes:7 have no pattern in common.
func (c census) listGroups() []group {
	return joinWords(slices.Collect(maps.Values(c.groups)), func(g group, alike []group, before, after string) bool {
		hasMany := len(alike) > 4*fewWords || len(alike) > fewWords && !strings.HasPrefix(after, wildcard) || c.branches[before] > maxWords
		isRare := g.keys <= maxExamples || len(alike) > 1 && g.keys <= fewWords*alike[len(alike)/2].keys
		isCode := len(alike) > 1 && strings.Contains(before, wildcard) && code.MatchString(g.form[len(before):len(g.form)-len(after)])
		return isCode || hasMany && isRare && (before != "" || c.branches[""] > maxRoots)
	})
}

// joinWords puts a wildcard in the place of each word that isID accepts, and joins the groups that then have one form.
// isID gets the groups that differ only in that word, and the texts around it. The largest groups come first.
func joinWords(groups []group, isID func(g group, alike []group, before, after string) bool) []group {
	bySize := func(a, b group) int { return cmp.Or(b.keys-a.keys, strings.Compare(a.form, b.form)) }
	slices.SortFunc(groups, bySize)
	for place := range maxParts {
		type widerForm struct{ before, segment, after string }
		byForm, joined := make(map[widerForm][]group), make(map[string]group)
		for _, g := range groups {
			var wider widerForm // the zero value is for forms that end earlier
			if s := splitForm(g.form); place < len(s) {
				wider = widerForm{strings.Join(s[:place], ""), openSegment(s[place]), strings.Join(s[place+1:], "")}
			}
			byForm[wider] = append(byForm[wider], g)
		}
		for wider, alike := range byForm {
			for _, g := range alike {
				if wider.segment != "" && isID(g, alike, wider.before, wider.after) {
					g.form = wider.before + wider.segment + wider.after
				}
				joined[g.form] = joined[g.form].plus(g.form, g)
			}
		}
		groups = slices.SortedFunc(maps.Values(joined), bySize)
	}
	return groups
}
