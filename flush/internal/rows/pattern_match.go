package rows

import (
	"math"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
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
	parts, matches := p.cut(key)
	if !matches || slices.Contains(parts, "") {
		return nil, false
	}
	return parts, true
}

// cut is like MatchDirectly, but accepts empty parts.
func (p *Pattern) cut(key string) ([]string, bool) {
	rest, ok := strings.CutPrefix(key, p.Literals[0])
	if !ok {
		return nil, false
	}

	parts := make([]string, len(p.Parts))
	for i := range parts {
		var part string
		if p.isLastPart(i) {
			part, ok = strings.CutSuffix(rest, p.literalAfter(i))
			rest = ""
		} else {
			part, rest, ok = strings.Cut(rest, p.literalAfter(i))
		}

		if !ok {
			return nil, false
		}
		if !p.rules[i].allowsColon && strings.Contains(part, ":") {
			return nil, false
		}
		parts[i] = part
	}

	// Text can only be left over if the pattern has no parts.
	return parts, rest == ""
}

func (p *Pattern) isLastPart(i int) bool { return i == len(p.Parts)-1 }

func (p *Pattern) literalAfter(part int) string { return p.Literals[part+1] }

// MatchStretched extends a {name*} part to later occurrences of the following literal until the rest matches. For
// example, "{url*}:{day}" splits "a:b:7" into "a:b" and "7", where MatchDirectly fails.
//
// It backtracks only to the nearest {name*} part, and every search moves forward, so it runs in time linear in the
// key's length.
func (p *Pattern) MatchStretched(key string) ([]string, bool) {
	// The last part already extends to the end, so only an earlier one can be stretched.
	if _, ok := p.stretchablePartBefore(len(p.Parts) - 1); !ok {
		return nil, false
	}

	text, hasPrefix := strings.CutPrefix(key, p.Literals[0])
	text, hasSuffix := strings.CutSuffix(text, p.Literals[len(p.Literals)-1])
	if !hasPrefix || !hasSuffix {
		return nil, false
	}

	spans, ok := p.findSpans(text)
	if !ok {
		return nil, false
	}
	return lists.Map(spans, func(span partSpan) string { return text[span.start:span.end] }), true
}

// stretchablePartBefore returns the nearest {name*} part that precedes the given part.
func (p *Pattern) stretchablePartBefore(part int) (int, bool) {
	for i := part - 1; i >= 0; i-- {
		if p.rules[i].hasStar {
			return i, true
		}
	}
	return 0, false
}

// A partSpan is the range text[start:end] that a part currently matches. Backtracking only moves a span to the right,
// so end and nextColon stay valid until start passes them. That saves searching the same text again.
type partSpan struct {
	start     int
	end       int
	nextColon int // the offset of the first colon at or after start
}

// Special offsets in a partSpan.
const (
	notSearched  = -1          // before every start
	noOccurrence = math.MaxInt // after every end
)

// findSpans places the parts from left to right in text, which lacks the pattern's first and last literals. For
// "{url*}:{day}" and "a:b:7":
//
//	url = "a"    day = "b:7"  day can't contain a colon, so go back and extend url
//	url = "a:b"  day = "7"    match
func (p *Pattern) findSpans(text string) ([]partSpan, bool) {
	spans := slices.Repeat([]partSpan{{end: notSearched, nextColon: notSearched}}, len(p.Parts))

	for i := 0; i < len(spans); {
		span := &spans[i]
		if i > 0 {
			span.start = spans[i-1].end + len(p.literalAfter(i-1))
		}
		span.end = p.nextEnd(text, i, span)
		if span.end == noOccurrence {
			return nil, false
		}
		if span.nextColon < span.start {
			span.nextColon = indexFrom(text, ":", span.start)
		}

		if p.rules[i].accepts(span) {
			i++
			continue
		}
		stretchable, ok := p.stretchablePartBefore(i)
		if !ok {
			return nil, false
		}
		i = stretchable
	}
	return spans, true
}

// nextEnd returns the next offset to try as the end of a part, or noOccurrence if its closing literal is missing.
func (p *Pattern) nextEnd(text string, part int, span *partSpan) int {
	literal := p.literalAfter(part)
	switch {
	case p.isLastPart(part):
		return len(text)
	case p.rules[part].hasStar:
		// The part must not be empty, and must end later than in the previous attempt.
		return indexFrom(text, literal, max(span.start, span.end)+1)
	case span.end >= span.start:
		return span.end // the occurrence that the previous attempt found is still the next one
	default:
		return indexFrom(text, literal, span.start)
	}
}

// accepts reports whether the span is a valid match for a part with this rule.
func (r partRule) accepts(span *partSpan) bool {
	isEmpty := span.end <= span.start
	hasColon := span.nextColon < span.end
	return !isEmpty && (r.allowsColon || !hasColon)
}

// indexFrom returns the first offset of a non-empty literal at or after from, or noOccurrence.
func indexFrom(text, literal string, from int) int {
	if from >= len(text) {
		return noOccurrence
	}
	i := strings.Index(text[from:], literal)
	if i < 0 {
		return noOccurrence
	}
	return from + i
}
