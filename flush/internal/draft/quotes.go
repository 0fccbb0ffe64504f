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

// removeQuotes gives the draft the texts that a mapping with quoted: true reads, if a JSON serializer has written most
// names or most values.
func (d *draft) removeQuotes() {
	d.isQuoted = areQuoted(d.listTexts(0)) || areQuoted(d.listTexts(1))
	d.chosen = slices.Clone(d.chosen)
	for i := range d.chosen {
		pairs := slices.Clone(d.chosen[i].Pairs)
		for n := range pairs {
			if d.isQuoted {
				pairs[n] = rows.ReadQuoted(value.Text, pairs[n])
			}
			if strings.HasPrefix(pairs[n], "{") && !json.Valid([]byte(pairs[n])) { // such as Fastjson's {"n":1L}
				pairs[n] = rows.ReadQuoted(value.JSON, pairs[n])
			}
		}
		d.chosen[i].Pairs = pairs
	}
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
