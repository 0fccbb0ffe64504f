package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// scheduleWith returns a schedule file whose only job has the given settings, from line 5 and column 3.
func scheduleWith(settings string) []byte {
	return []byte("schedule: s\njobs:\n- name: a\n  every: 1h\n  " + strings.ReplaceAll(settings, "\n", "\n  ") + "\n")
}

func TestUnusualYAMLKeepsItsMeaning(t *testing.T) {
	for _, tt := range []struct {
		name, settings string
		want           string // the job's arguments and variables
	}{
		{name: "punctuation", settings: "run: [echo, :b, ?, http://a/?b=c, „b“]", want: "echo|:b|?|http://a/?b=c|„b“"},
		{name: "quoted punctuation", settings: `run: ["-", "a:", 'it''s # {a:b}']`, want: "-|a:|it's # {a:b}"},
		{name: "escapes", settings: `run: ["\x1b\u2028", "\U0001F600"]`, want: "\x1B\u2028|😀"},
		{name: "colon in a key", settings: "run: [a]\nenv: {user:name: b}", want: "a|user:name=b"},
		{name: "Latin-1 comment", settings: "run: [a, # M\xFCller\n  b] # \xFC", want: "a|b"},
		{name: "Shift JIS comment", settings: "# \x95\x5C\x8E\xA6\nrun: [a]", want: "a"},
		{name: "control character in a comment", settings: "run: [a] # \x1B[0m", want: "a"},
		{name: "line separators in a comment", settings: "run: [a] # \u2028  env: {A: b}\u0085  env: {C: d}", want: "a"},
		{name: "comments around a block", settings: "shell: | # \xFC\n  date # ü\n# \xFC", want: "sh|-c|date # ü\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, err := ParseSchedule(scheduleWith(tt.settings), "x")

			require.NoError(t, err)
			assert.Equal(t, strings.Join(slices.Concat(s.Jobs[0].Args, s.Jobs[0].Env), "|"), tt.want)
		})
	}
}

// An unquoted scalar can't be a lone indicator, begin with most indicators, or contain ": ".
// See https://yaml.org/spec/1.2.2/#733-plain-style
func TestInvalidYAMLIsRejectedWithItsLineAndCause(t *testing.T) {
	for _, tt := range []struct{ name, settings, want string }{
		{name: "dash as an argument", settings: "run: [tar, -cf, -, data]", want: `x:5:19: a single - must be quoted: "-"`},
		{name: "dash as the last argument", settings: "run: [tar, -cf, - ]", want: `x:5:19: a single - must be quoted`},
		{name: "dash in braces", settings: "env: {A: -}", want: `x:5:12: a single - must be quoted`},
		{name: "question mark", settings: "env:\n  A: ?", want: `x:6:8: a single ? must be quoted`},
		{name: "comma", settings: "env:\n  A: ,", want: "x:6:8: a value that begins with , must be quoted"},
		{name: "percent sign", settings: "env:\n  A: %Y", want: "x:6:8: a value that begins with % must be quoted"},
		{name: "percent sign in a list", settings: "run: [echo, %Y]", want: "x:5:15: a value that begins with this character must be quoted"},
		{name: "argument that ends in a colon", settings: "run: [rsync, host:]", want: `x:5:16: run: expected a string, got "key: value" pairs; put the value in quotes`},
		{name: "colon and space in braces", settings: "env: {A: error: d}", want: "x:5:8: A: a value with a colon must be quoted"},
		{name: "colon on a continuation line", settings: "shell: curl\n  -H 'Accept: text/csv'", want: "x:6:15: a value with a colon and a space"},
		{name: "no space after a colon", settings: "run: [a]\nenv: {A:b}", want: "x:6:9: a space is missing after the colon"},
		{name: "no space before a list", settings: "env: {A:[b]}", want: "x:5:8: a space is missing after the colon"},
		{name: "no space before a comment", settings: "run: [a,\n  'b']#c", want: "x:6:9: a space is missing before the #"},
		{name: "surrogate pair", settings: `run: ["\ud83d\ude00"]`, want: `x:5:9: invalid \u escape; write the character itself`},
		{name: "control character", settings: "run: [a, \x1Bc]", want: `x:5:12: unexpected invisible character U+001B; remove it, or write it as "\x1b"`},
		{name: "line separator", settings: "run: ['a\u2028b']", want: "x:5:11: unexpected invisible character U+2028"},
		{name: "Latin-1 value", settings: "# \xFD\nrun: [M\xFCller]", want: "x:6:10: invalid UTF-8 byte 0xFC"},
		{name: "Latin-1 indentation", settings: "run: [a]\n\xA0\xA0dir", want: "x:6:3: invalid UTF-8"},
		{name: "NUL in a comment", settings: "run: [a] # \x00", want: "x:5:14: unexpected NUL byte"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := ParseSchedule(scheduleWith(tt.settings), "x")

			assert.ErrorContains(t, err, tt.want)
		})
	}
}

func TestColumnWithoutSpaceAfterColonIsNotReadAsName(t *testing.T) {
	const text = "job: j\nmappings:\n  - keys: p:{id}\n    table: p\n    key: {id:int64}\n    columns: {name: text}\n"

	_, err := Parse([]byte(text), "x")

	assert.ErrorContains(t, err, "x:5:11: a space is missing after the colon")
}
