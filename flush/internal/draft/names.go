package draft

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

var (
	wordBorder = regexp.MustCompile(`([\p{Ll}\d])(\p{Lu})`)
	word       = regexp.MustCompile(`[\pL\d]+`)
	plainName  = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`)
)

// words returns the words of a name in lower case: those of viewCount are view and count.
func words(name string) []string {
	return word.FindAllString(strings.ToLower(wordBorder.ReplaceAllString(name, "$1 $2")), -1)
}

// fold returns the same text for all spellings of a name.
func fold(name string) string { return strings.Join(words(name), "") }

// snakeCase returns a name that every database accepts, with room for a suffix, or "".
func snakeCase(name string) string {
	name = strings.Join(words(strings.Map(func(r rune) rune { return min(r, 0xffff) }, name)), "_")
	return strings.ToValidUTF8(name[:min(len(name), 55)], "")
}

// singular is good enough to compare names: both sides go through it.
func singular(name string) string {
	if stem, found := strings.CutSuffix(name, "ies"); found {
		return stem + "y"
	}
	if strings.HasSuffix(name, "ss") || strings.HasSuffix(name, "us") {
		return name
	}
	return strings.TrimSuffix(name, "s")
}

// joinPattern returns the pattern that has these literals. Without names, the parts are numbered.
func joinPattern(literals, names []string) string {
	braces := strings.NewReplacer("{", "{{", "}", "}}")
	text := braces.Replace(literals[0])
	for i, literal := range literals[1:] {
		name := fmt.Sprint("part", i+1)
		if names != nil {
			name = names[i]
		}
		text += "{" + name + "}" + braces.Replace(literal)
	}
	return text
}

// nameParts names the parts that the user has not named. wishes returns the names for a part, the best first. A part
// hides the field of its name, so it gets none of those that the file uses.
func (d *reading) nameParts(usedFields []*piece, wishes func(part *piece) []string) {
	taken := slices.Concat([]string{"value", "score", "member", "position"}, namesOf(usedFields), namesOf(keep(d.parts, func(p *piece) bool { return p.isNamed })))
	if d.source == rows.Stream {
		taken = append(taken, "id")
	}
	for _, p := range d.parts {
		if !p.isNamed {
			names := slices.DeleteFunc(wishes(p), func(name string) bool { return !plainName.MatchString(name) })
			p.name = text.FirstFree(taken, append(names, "key_part")...)
			taken = append(taken, p.name)
		}
	}
}

// show quotes a text of the user for a message or a comment, in one short line.
func show(text string) string {
	if len(text) > 80 {
		return strconv.Quote(text[:80]) + "..."
	}
	return strconv.Quote(text)
}

func showAll(texts []string) string { return strings.Join(lists.Map(texts, show), ", ") }

func namesOf(pieces []*piece) []string {
	return lists.Map(pieces, func(p *piece) string { return p.name })
}
