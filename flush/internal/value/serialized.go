package value

import (
	"fmt"
	"regexp"
	"strings"
)

// Cache libraries often store values in their language's own format: PHP writes "Ann" as s:3:"Ann";. This file
// recognizes such formats without decoding them, so that an error can name the real cause.

// DetectSerializer returns the name of the format of a serialized value, and "" for any other text.
func DetectSerializer(s string) string {
	switch {
	case isMarshal(s):
		return "Ruby's Marshal"
	case isSerializedByPHP(s):
		return "PHP's serialize"
	case isJava(s):
		return "Java serialization"
	case isPickle(s):
		return "a Python pickle"
	}
	return ""
}

// RefuseSerialized returns an error that names the format of a serialized value, and nil for any other text.
func RefuseSerialized(s string) error {
	format := DetectSerializer(s)
	if format == "" {
		return nil
	}
	if isJava(s) {
		return fmt.Errorf("%s is %s: have the application write text or JSON "+
			"(in Spring, set the RedisTemplate's key, value, hash key and hash value serializers, "+
			"for example to StringRedisSerializer)", quote(s), format)
	}
	return fmt.Errorf("%s is %s: have the application write text or JSON", quote(s), format)
}

// orAsBytes is the alternative for a value that is only stored. It is no use for one that is matched or merged.
const orAsBytes = "or store it undecoded in a binary column with the type bytes"

// RefuseAsText rejects serialized values that a text column would mistake for plain text. PHP arrays and objects are
// allowed, because applications store them in text columns on purpose.
func RefuseAsText(s string) error {
	if isMarshal(s) || (isSerializedByPHP(s) && !isPHPArrayOrObject(s)) {
		return fmt.Errorf("%w, %s, or in a text column with serialized: keep", RefuseSerialized(s), orAsBytes)
	}
	return nil
}

// isJava reports whether s starts with the magic number and version of a Java serialization stream.
func isJava(s string) bool { return strings.HasPrefix(s, "\xac\xed\x00\x05") }

// textPickle matches the beginning of pickle's protocols 0 and 1, which have no header.
var textPickle = regexp.MustCompile(`^(` +
	`\([dl]p\d+\n|` + // a dict or list in protocol 0
	`[}\]]q[\x00\x01]|` + // a dict or list in protocol 1
	`c[\w.]+\n\w+\n[pq]|` + // an object, which starts with a module and a name
	`[SV].*\np\d+\n\.$|` + // nothing but a string
	`[ILF]-?[\d.]+L?\n\.$` + // nothing but a number
	`)`)

// isPickle reports whether s looks like a Python pickle. Every pickle ends with the STOP opcode, a period. Protocols 2
// to 5 start with the byte 0x80 and the protocol number.
func isPickle(s string) bool {
	if len(s) < 4 || s[len(s)-1] != '.' {
		return false
	}
	hasProtocolHeader := s[0] == 0x80 && s[1] >= 2 && s[1] <= 5
	return hasProtocolHeader || textPickle.MatchString(s)
}

// isMarshal reports whether s was written by Ruby's Marshal, either directly or through the Rails cache.
func isMarshal(s string) bool {
	if hasRailsHeader(s) {
		return true
	}

	// The Rails 7.0 cache puts a NUL before Marshal's output.
	s = strings.TrimPrefix(s, "\x00")

	// That output starts with the format version, 4.8, and a character for the value's type.
	const version = "\x04\x08"
	const types = `0TFi:"I[{}flocmMSuUeC/d`
	rest, hasVersion := strings.CutPrefix(s, version)
	return hasVersion && rest != "" && strings.IndexByte(types, rest[0]) >= 0
}

// hasRailsHeader reports whether s starts with the header of a Rails 7.1 cache entry, whose first fields are
// a signature and a payload type from 1 to 4.
func hasRailsHeader(s string) bool {
	const (
		railsHeader    = 15 // bytes
		signature      = "\x00\x11"
		compressedFlag = 0x80
	)
	if len(s) < railsHeader || !strings.HasPrefix(s, signature) {
		return false
	}
	payloadType := s[len(signature)] &^ compressedFlag
	return 1 <= payloadType && payloadType <= 4
}
