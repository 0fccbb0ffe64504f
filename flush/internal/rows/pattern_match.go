package rows

import (
	"slices"
	"strings"
)

// Match returns the parts of a key, or false if the pattern does not match.
func (p *Pattern) Match(key string) ([]string, bool) {
	parts, matches := p.MatchDirectly(key)
	if matches {
		return parts, true
	}
	return p.MatchStretched(key)
}

// MatchDirectly matches without backtracking: each part except the last ends at the first occurrence of the literal
// that follows it. If several patterns match a key, a direct match takes precedence over one from MatchStretched.
func (p *Pattern) MatchDirectly(key string) ([]string, bool) {
	rest, ok := strings.CutPrefix(key, p.Literals[0])
	if !ok {
		return nil, false
	}
	parts := make([]string, len(p.Parts))
	for i := range p.Parts {
		literal := p.Literals[i+1]
		var end int
		switch isLast := i == len(p.Parts)-1; {
		case !isLast:
			end = strings.Index(rest, literal)
		case strings.HasSuffix(rest, literal):
			end = len(rest) - len(literal)
		default:
			return nil, false
		}
		if end <= 0 { // the literal is missing, or the part is empty
			return nil, false
		}
		if !p.allowsColon[i] && strings.Contains(rest[:end], ":") {
			return nil, false
		}
		parts[i] = rest[:end]
		rest = rest[end+len(literal):]
	}
	return parts, rest == ""
}

// MatchStretched extends a {name*} part to later occurrences of the following literal until the rest matches. For
// example, "{url*}:{day}" splits "a:b:7" into "a:b" and "7", where MatchDirectly fails.
//
// It backtracks only to the most recent such part, and every search moves forward, so it runs in time linear in the
// key's length.
func (p *Pattern) MatchStretched(key string) ([]string, bool) {
	last := len(p.Parts) - 1
	canStretch := last >= 1 && slices.Contains(p.hasStar[:last], true) // the last part already extends to the end
	if !canStretch {
		return nil, false
	}
	text, hasPrefix := strings.CutPrefix(key, p.Literals[0])
	text, hasSuffix := strings.CutSuffix(text, p.Literals[last+1])
	if !hasPrefix || !hasSuffix {
		return nil, false
	}
	parts := make([]string, last+1)
	starts := make([]int, last+2)                 // for each part, its offset in text; the extra element is never read
	ends := slices.Repeat([]int{-1}, last+1)      // for each part, the next occurrence of its closing literal
	nextColon := slices.Repeat([]int{-1}, last+1) // for each part, the next colon
	lastStar := -1                                // the part to backtrack to
	for i := 0; i <= last; {
		start := starts[i]
		switch {
		case i == last:
			ends[i] = len(text)
		case p.hasStar[i]: // each visit extends the part to the next occurrence
			lastStar = i
			ends[i] = indexFrom(text, p.Literals[i+1], max(start, ends[i])+1)
		case ends[i] < start: // otherwise, the result of the previous search is still valid
			ends[i] = indexFrom(text, p.Literals[i+1], start)
		}
		if nextColon[i] < start {
			nextColon[i] = indexFrom(text, ":", start)
		}
		matches := ends[i] > start && (p.allowsColon[i] || nextColon[i] >= ends[i])
		lacksLiteral := ends[i] > len(text) // indexFrom found nothing
		canBacktrack := lastStar >= 0
		switch {
		case lacksLiteral, !matches && !canBacktrack:
			return nil, false
		case matches:
			parts[i] = text[start:ends[i]]
			starts[i+1] = ends[i] + len(p.Literals[i+1])
			i++
		default:
			i = lastStar
		}
	}
	return parts, true
}

// indexFrom returns the first position of a literal at or after from, or one beyond the end of the text.
func indexFrom(text, literal string, from int) int {
	i := strings.Index(text[min(from, len(text)):], literal)
	if i < 0 {
		return len(text) + 1
	}
	return from + i
}
