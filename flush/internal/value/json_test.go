package value

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A number counts as rounded if the nearest float, printed with as many digits, differs from it.
func TestRoundedInJSONFindsLossyNumbers(t *testing.T) {
	for s, want := range map[string]string{
		`{"a":[1,-2.50,0.1,0.30000000000000004,1e22,5E-324,-0.0,0e5,1000000000000000000000000]}`: "",
		`[18446744073709551615,-9223372036854775808]`:                                            "",
		`0.10000000000000001`: "", `0.1000000000000000055511151231257827`: "", // the float 0.1 in 17 digits, and in 34
		`{"12345678901234567890123":"a\"12345678901234567890123"}`: "",
		`id12345678901234567890123`:                                "",
		`2026-07-01T12:00:00`:                                      "",
		`1e400`:                                                    "",
		"":                                                         "",
		`{"a":"x","b":[1,12345678901234567890123]}`: "12345678901234567890123",
		`-9223372036854775809`:                      "-9223372036854775809",
		`1234567890123456.7`:                        "1234567890123456.7",
		`[1e-400]`:                                  "1e-400",
		strings.Repeat("1", 300):                    strings.Repeat("1", 300),
	} {
		assert.Equal(t, RoundedInJSON(s), want, s)
	}
}

func TestJSONAcceptsOnlyStorableDocuments(t *testing.T) {
	deep := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	for _, s := range []string{
		`{}`, `[]`, `null`, `true`, `""`, ` 1 `, "\t{\n}\r", `{"a":1,"a":2}`, `-0`, `1e999`,
		`12345678901234567890.12345678901234567890`, `"\ud83d\ude00"`, `"\uD83D\uDE00"`, `"\\u0000"`,
		`"\\\\u0000"`, `"\\ud800"`, `"\u0001"`, `"\"\\\/\b\f\n\r\t"`, `"\uffff\u0020"`, `"\u00e9"`,
		`"` + strings.Repeat("[", 10_000) + `"`, `"\"` + strings.Repeat("{", 10_000) + `"`, deep(500),
		strings.Repeat(`{"a":`, 500) + "1" + strings.Repeat("}", 500),
		"[" + strings.Repeat("[],", 10_000) + "[]]", "[" + strings.Repeat(`"\ud83d\ude00",`, 10) + "1]",
	} {
		got, err := Type{Kind: JSON}.Convert(s, Rules{})
		assert.NoError(t, err)
		assertValue(t, got, s)
	}

	for s, want := range map[string]string{
		``: "is not JSON", ` `: "is not JSON", `{`: "is not JSON", `{"a"}`: "is not JSON",
		`[1,]`: "is not JSON", `01`: "is not JSON", `+1`: "is not JSON", `.5`: "is not JSON",
		`NaN`: "is not JSON", `'a'`: "is not JSON", `"a`: "is not JSON", `"\`: "is not JSON",
		`"\u00"`: "is not JSON", `"\x00"`: "is not JSON", `1 2`: "is not JSON", `[1] x`: "is not JSON",
		"\ufeff1": "is not JSON", "\"\x00\"": "is not JSON", "\"\n\"": "is not JSON", "1\x00": "is not JSON",
		`]`: "is not JSON", `\u0000`: "is not JSON",
		"\"\xff\"":               "is not UTF-8",
		"\"\xed\xa0\x80\"":       "is not UTF-8",
		`"\u0000"`:               `has the escape \u0000`,
		`{"\u0000":1}`:           `has the escape \u0000`,
		`"a\\\u0000"`:            `has the escape \u0000`,
		`["\n",{"a":"b\u0000"}]`: `has the escape \u0000`,
		`"\ud800"`:               "has half of a surrogate pair",
		`"\uD800x"`:              "has half of a surrogate pair",
		`"\ud800\n"`:             "has half of a surrogate pair",
		`"\ud800\ud800\udc00"`:   "has half of a surrogate pair",
		`"\ud800\u0041"`:         "has half of a surrogate pair",
		`"\udc00"`:               "has half of a surrogate pair",
		`"\udbff\uda00"`:         "has half of a surrogate pair",
		`"\udbff"`:               "has half of a surrogate pair",
		`"\udbff\ue000"`:         "has half of a surrogate pair",
		`"\udc00\ud800"`:         "has half of a surrogate pair",
		`"\ud83d\ude00\ude00"`:   "has half of a surrogate pair",
		`["\ud83d","\ude00"]`:    "has half of a surrogate pair",
		deep(501):                "nested more than 500 deep",
		deep(1e6):                "nested more than 500 deep",
		strings.Repeat("[", 501): "nested more than 500 deep",
		strings.Repeat(`{"a":`, 501) + "1" + strings.Repeat("}", 501):          "nested more than 500 deep",
		`["\\"` + strings.Repeat("[", 500) + strings.Repeat("]", 500) + `,"a]`: "nested more than 500 deep",
	} {
		t.Run(Show(s), func(t *testing.T) {
			_, err := Type{Kind: JSON}.Convert(s, Rules{Replace: true})
			require.ErrorContains(t, err, want)
			assertReadableReason(t, s, err)
		})
	}
}

// FuzzUnquoteJSON compares UnquoteJSON with encoding/json, which replaces what UnquoteJSON leaves invalid.
func FuzzUnquoteJSON(f *testing.F) {
	for _, s := range []string{
		``, `a\"\\\/\b\f\n\r\té`, `\u00e9\u0000\ufffd`, `\ud83d\ude00`, `\ud83d`, `\ud83d\u0041`,
		`\ude00\ud83d\ud83d\ude00`, "\xff\\n",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		raw := `"` + s + `"`
		var want string
		if json.Unmarshal([]byte(raw), &want) != nil {
			return
		}

		got := strings.ToValidUTF8(UnquoteJSON(raw), "")
		assert.Equal(t, strings.ReplaceAll(got, "\uFFFD", ""), strings.ReplaceAll(want, "\uFFFD", ""), raw)
	})
}
