package draft

import (
	"maps"
	"slices"
	"strings"
)

// wildcard stands for an id in the form of a name.
const wildcard = "\x00"

// The limits of a keyTree.
const (
	maxExamples = 5
	fewWords    = 12      // more words at one place are ids
	maxWords    = 200     // at one place while keys are added
	maxRoots    = 2000    // the same for the first place, where a word is seldom an id
	maxBranches = 100_000 // of the whole tree; keys that need further ones are left out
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

// A keyTree groups keys by their forms, in bounded memory. Each branch is a segment of a form, up to its colon.
type keyTree struct {
	root     branch
	branches int
}

type branch struct {
	children map[string]*branch
	isOpen   bool // a new word goes to the child with the wildcard
	keys     int  // that end here or below
	examples []string
}

// cutSegment cuts a form after its first colon. One without colons is cut after its first word.
func cutSegment(form string, isFirst bool) (segment, rest string) {
	i := strings.IndexByte(form, ':')
	if i < 0 && isFirst {
		i = strings.IndexAny(form, "_-./#|")
	}
	if i < 0 {
		return form, ""
	}
	return form[:i+1], form[i+1:]
}

// openSegment returns the segment that stands for all words at its place.
func openSegment(segment string) string {
	if strings.HasSuffix(segment, ":") {
		return wildcard + ":"
	}
	return wildcard
}

func (t *keyTree) add(key string) {
	if len(key) > maxKeyBytes || t.branches > maxBranches || strings.Contains(key, wildcard) {
		return
	}
	at := &t.root
	for rest := formOfKey(key); rest != ""; {
		var segment string
		segment, rest = cutSegment(rest, at == &t.root)
		at.keys++
		if len(at.children) > maxRoots || len(at.children) > maxWords && at != &t.root {
			t.open(at)
		}
		if at.isOpen && at.children[segment] == nil {
			segment = openSegment(segment)
		}
		at = t.childOf(at, segment)
	}
	at.keys++
	if len(at.examples) < maxExamples {
		at.examples = append(at.examples, key)
	}
}

func (t *keyTree) childOf(b *branch, segment string) *branch {
	if b.children == nil {
		b.children = make(map[string]*branch)
	}
	if b.children[segment] == nil {
		b.children[strings.Clone(segment)] = &branch{}
		t.branches++
	}
	return b.children[segment]
}

// open takes the words below a branch for ids, except those that many of its keys have.
func (t *keyTree) open(b *branch) {
	b.isOpen = true
	for _, segment := range slices.Sorted(maps.Keys(b.children)) {
		child := b.children[segment]
		isCommon := child.keys > maxExamples && child.keys > b.keys/fewWords && !strings.Contains(segment, wildcard)
		if segment != openSegment(segment) && !isCommon {
			delete(b.children, segment)
			t.merge(t.childOf(b, openSegment(segment)), child)
		}
	}
}

func (t *keyTree) merge(into, from *branch) {
	t.branches--
	into.keys += from.keys
	into.isOpen = into.isOpen || from.isOpen
	into.examples = append(into.examples, from.examples[:min(len(from.examples), maxExamples-len(into.examples))]...)
	for segment, child := range from.children {
		t.merge(t.childOf(into, segment), child)
	}
}

// A group has the keys of one form.
type group struct {
	form     string
	keys     int
	examples []string
}

// listGroups returns the groups below a branch, whose form begins with prefix.
func (t *keyTree) listGroups(b *branch, prefix string) (groups []group) {
	if b != &t.root && (b.isOpen || len(b.children) > fewWords && b.hasAlikeChildren()) {
		t.open(b)
	}
	own := b.keys
	for _, segment := range slices.Sorted(maps.Keys(b.children)) {
		own -= b.children[segment].keys
		groups = append(groups, t.listGroups(b.children[segment], prefix+segment)...)
	}
	if own > 0 {
		groups = append(groups, group{prefix, own, b.examples})
	}
	return groups
}

// hasAlikeChildren reports whether most words below a branch go on in the same way, and not with an id. So user:ann:score
// and user:bob:score have a pattern in common, and app:views:7 and app:likes:7 do not.
func (b *branch) hasAlikeChildren() bool {
	counts := make(map[string]int)
	for _, child := range b.children {
		next := strings.Join(slices.Sorted(maps.Keys(child.children)), " ")
		counts[next]++
		if counts[next] > len(b.children)/2 && (!strings.HasPrefix(next, wildcard) || len(b.children) > 4*fewWords) {
			return true
		}
	}
	return false
}
