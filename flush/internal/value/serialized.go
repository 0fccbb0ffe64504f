package value

import (
	"fmt"
	"regexp"
	"strings"
)

// textPickle fits the beginning of pickle's protocols 0 and 1, which have no header: a dict, a list, an object, or
// a whole text or number.
var textPickle = regexp.MustCompile(`^(\([dl]p\d+\n|[}\]]q[\x00\x01]|c[\w.]+\n\w+\n[pq]|[SV].*\np\d+\n\.$|[ILF]-?[\d.]+L?\n\.$)`)

// RefuseSerialized returns an error that names the format of a serialized object, and nil for any other text.
func RefuseSerialized(s string) error {
	var format string
	switch {
	case strings.HasPrefix(s, "\xac\xed\x00\x05"):
		format = "Java serialization"
	case len(s) < 4 || s[len(s)-1] != '.':
		return nil
	case s[0] == 0x80 && s[1] >= 2 && s[1] <= 5, textPickle.MatchString(s):
		format = "a Python pickle"
	default:
		return nil
	}
	return fmt.Errorf("%s is %s: let the application write text or JSON, or keep it whole with the type bytes", quote(s), format)
}
