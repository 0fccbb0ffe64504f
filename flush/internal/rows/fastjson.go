package rows

import "strings"

// removeJavaTypes removes what Fastjson adds to JSON: the letter in 5L, and the word in Set[5]. It leaves valid
// JSON unchanged.
func removeJavaTypes(text string) string {
	var standard strings.Builder
	copied := 0 // text[:copied] has been written to standard, without the Java types
	for i := 0; i < len(text); i++ {
		skip := 0
		switch text[i] {
		case '"':
			i += endOfString(text[i:]) - 1
		case 'L', 'D', 'F', 'S', 'B', 'T': // a number suffix, or the first letter of Set or TreeSet
			skip = javaTypeLength(text, i)
		}
		if skip > 0 {
			standard.WriteString(text[copied:i])
			copied = i + skip
			i += skip - 1
		}
	}
	if copied == 0 {
		return text
	}
	return standard.String() + text[copied:]
}

// javaTypeLength returns the length of the collection name or number suffix that starts with the letter text[i], or 0.
func javaTypeLength(text string, i int) int {
	rest := text[i:]
	switch {
	case strings.HasPrefix(rest, "Set["), strings.HasPrefix(rest, "TreeSet["):
		return strings.IndexByte(rest, '[')
	case rest[0] != 'T' && isNumberSuffix(text, i): // T can only start TreeSet
		return 1
	}
	return 0
}

// isNumberSuffix reports whether text[i] follows a digit and is the last byte of its value.
func isNumberSuffix(text string, i int) bool {
	followsDigit := i > 0 && text[i-1] >= '0' && text[i-1] <= '9'
	letterAndNext := text[i:min(i+2, len(text))]
	return followsDigit && endOfValue(letterAndNext) == 1
}
