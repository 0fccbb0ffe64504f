package rows

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// removeJavaTypes converts the output of Fastjson, a Java serializer, to standard JSON. Fastjson marks the types of
// numbers and sets, so {"ids":Set[5L]} becomes {"ids":[5]}. Valid JSON is returned unchanged, without being copied.
func removeJavaTypes(text string) string {
	marker, found := findJavaType(text, 0)
	if !found {
		return text
	}

	var standard strings.Builder
	offset := 0
	for found {
		standard.WriteString(text[offset:marker.start])
		offset = marker.end
		marker, found = findJavaType(text, offset)
	}
	return standard.String() + text[offset:]
}

// A javaTypeMarker is the range text[start:end] of a marker, such as "Set" or "L".
type javaTypeMarker struct{ start, end int }

// findJavaType returns the first type marker at or after the offset from.
func findJavaType(text string, from int) (javaTypeMarker, bool) {
	for i := from; i < len(text); i++ {
		if text[i] == '"' {
			// Jump to the closing quote, because the contents of a string are data.
			i = value.ClosingQuote(text, i)
			continue
		}

		// Every marker starts with a capital letter.
		if text[i] < 'A' || text[i] > 'Z' {
			continue
		}
		switch {
		case strings.HasPrefix(text[i:], "Set["):
			return javaTypeMarker{start: i, end: i + len("Set")}, true
		case strings.HasPrefix(text[i:], "TreeSet["):
			return javaTypeMarker{start: i, end: i + len("TreeSet")}, true
		case isNumberSuffix(text, i):
			return javaTypeMarker{start: i, end: i + 1}, true
		}
	}
	return javaTypeMarker{}, false
}

// isNumberSuffix reports whether text[i] is a type letter at the end of a number.
func isNumberSuffix(text string, i int) bool {
	followsDigit := i > 0 && text[i-1] >= '0' && text[i-1] <= '9'
	if !followsDigit || !isJavaTypeLetter(text[i]) {
		return false
	}

	const valueDelimiters = ",]} \t\r\n"
	rest := text[i+1:]
	return rest == "" || strings.ContainsAny(rest[:1], valueDelimiters)
}

// isJavaTypeLetter reports whether b is Fastjson's suffix for a long, double, float, short or byte.
func isJavaTypeLetter(b byte) bool {
	return strings.IndexByte("LDFSB", b) >= 0
}
