package value

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The formats are described in https://docs.ruby-lang.org/en/2.3.0/marshal_rdoc.html and in the notes of
// https://php.ac.cn/manual/en/function.serialize.php, a mirror of PHP's manual. The header of Rails 7.1 is that of
// ActiveSupport::Cache::Coder.
func TestRubyAndPHPSerializationIsDetected(t *testing.T) {
	for format, texts := range map[string][]string{
		"Ruby's Marshal": {
			"\x04\x08I\"\x09dark\x06:\x06ET", "\x04\x08i\x0a", "\x04\x080", "\x04\x08{\x00", "\x00\x04\x08[\x06T",
			"\x00\x11\x02\x00\x00\x00\x00\x00\x00\xf0\xbf\xff\xff\xff\xffdark",
		},
		"PHP's serialize": {
			`s:4:"dark";`, `s:0:"";`, `s:5:"é";}";`, "i:-7;", "b:0;", "N;", "d:0.25;", "d:1.0E+25;", "d:-INF;",
			"a:0:{}", `a:2:{i:0;a:1:{s:1:"k";N;}i:1;R:2;}`, "O:4:\"Cart\":1:{s:4:\"\x00*\x00n\";i:1;}",
			`C:3:"Bag":2:{}{}`, `E:9:"Suit:Club";`,
		},
		"<nil>": { // near misses, which are accepted
			"", "N", "i:7", "i:7; and more", "b:2;", "a:1", "a:1:{}", `s:5:"dark";`, `s:4:"dark"`,
			`s:4:"dark"; `, "d:day;", "C:\\Users", "O:K", "r:1;", `s:99999999999999999999:"";`, "a:2147483647:{",
			"\x04\x08", "\x04\x08 text", "\x00\x11", strings.Repeat("a:1:{i:0;", 10_000),
		},
	} {
		for _, text := range texts {
			assert.Contains(t, fmt.Sprint(RefuseSerialized(text)), format, text)
		}
	}
}

func TestJavaSerializationErrorNamesTheSerializer(t *testing.T) {
	_, err := Type{Kind: Text}.Convert("\xac\xed\x00\x05t\x00\x04home", Rules{})

	assert.ErrorContains(t, err, "StringRedisSerializer")
	assert.NotContains(t, fmt.Sprint(err), "type bytes")
}
