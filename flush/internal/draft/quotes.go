package draft

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

var (
	// serializedAsJSON fits "ann", Jackson's ["java.lang.Long",5] and Fastjson's 5L.
	serializedAsJSON = regexp.MustCompile(`(?s)^(".*"|\["[a-z][\w.]*\.[A-Z][\w$]*",.*\]|-?\d+L)$`)

	// sameInJSON fits what looks the same with and without such a serializer.
	sameInJSON = regexp.MustCompile(`^(|[-\d.E]+|true|false|null|(?s:[{[].*))$`)
)

// removeQuotes returns the keys as a mapping reads them. It needs quoted: true if a JSON serializer has written most names
// or most values.
func removeQuotes(keys []Key) (plain []Key, isQuoted bool) {
	isQuoted = areQuoted(listTexts(keys, 0)) || areQuoted(listTexts(keys, 1))
	for _, k := range keys {
		k.Pairs = slices.Clone(k.Pairs)
		for n := range k.Pairs {
			if isQuoted {
				k.Pairs[n] = rows.ReadQuoted(value.Text, k.Pairs[n])
			}
			if strings.HasPrefix(k.Pairs[n], "{") && !json.Valid([]byte(k.Pairs[n])) { // such as Fastjson's {"n":1L}
				k.Pairs[n] = rows.ReadQuoted(value.JSON, k.Pairs[n])
			}
		}
		plain = append(plain, k)
	}
	return plain, isQuoted
}

func areQuoted(texts []string) bool {
	balance := 0
	for _, text := range texts {
		switch {
		case serializedAsJSON.MatchString(text):
			balance++
		case !sameInJSON.MatchString(text):
			balance--
		}
	}
	return balance > 0
}
