package value

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func parse(t testing.TB, name string) Type {
	t.Helper()
	typ, err := Parse(name)
	require.NoError(t, err)
	return typ
}

// assertValue checks that got has the same Go type and value as want.
func assertValue(t *testing.T, got, want any, notes ...any) {
	t.Helper()
	if !Equal(got, want) || fmt.Sprintf("%T", got) != fmt.Sprintf("%T", want) {
		t.Errorf("got %T %s, want %T %s %v", got, Show(got), want, Show(want), notes)
	}
}

var allTypes = []string{
	"text", "bytes", "int64", "uint64", "decimal(12,2)", "decimal(20,0)", "decimal(38,30)", "float64", "bool",
	"timestamp", "timestamp(s)", "timestamp(ms)", "timestamp(us)", "timestamp(ns)", "date", "uuid", "json",
}

// Each hostile value is accepted by exactly the listed types, with the listed results. Text and bytes accept
// nearly all values, so the list has only those that they reject.
func TestHostileValues(t *testing.T) {
	testcost.Bulk(t)
	epoch := time.Unix(0, 0).UTC()
	for _, tt := range []struct {
		name, value string
		accepted    map[string]any // by types other than text and bytes
		notText     bool
	}{
		{name: "empty"},
		{name: "NUL", value: "a\x00b", notText: true},
		{name: "NUL alone", value: "\x00", notText: true},
		{name: "NUL after a number", value: "1\x00", notText: true},
		{name: "invalid UTF-8", value: "\xff", notText: true},
		{name: "half a character", value: "\xe2\x82", notText: true},
		{name: "overlong", value: "\xc0\x80", notText: true},
		{name: "surrogate in UTF-8", value: "\xed\xa0\x80", notText: true},
		{name: "beyond Unicode", value: "\xf4\x90\x80\x80", notText: true},
		{name: "invalid UTF-8 in JSON", value: "\"\xff\"", notText: true},
		{name: "emoji", value: "😀"},
		{name: "emoji in JSON", value: `"😀"`, accepted: map[string]any{"json": `"😀"`}},
		{name: "null", value: "null", accepted: map[string]any{"json": "null"}},
		{name: "NULL", value: "NULL"},
		{name: "space before", value: " 1", accepted: map[string]any{"json": " 1"}},
		{name: "space after", value: "1 ", accepted: map[string]any{"json": "1 "}},
		{name: "newline after", value: "1\n", accepted: map[string]any{"json": "1\n"}},
		{name: "no-break space", value: "\u00a01"},
		{name: "full-width digits", value: "１２"},
		{name: "Arabic digits", value: "١٢"},
		{name: "real minus", value: "−1"},
		{name: "plus", value: "+1", accepted: map[string]any{
			"int64": int64(1), "uint64": uint64(1), "decimal(12,2)": "1.00", "decimal(20,0)": "1",
			"decimal(38,30)": "1." + strings.Repeat("0", 30), "float64": 1.0,
			"timestamp(s)": time.Unix(1, 0).UTC(), "timestamp(ms)": time.UnixMilli(1).UTC(),
			"timestamp(us)": time.UnixMicro(1).UTC(), "timestamp(ns)": epoch,
		}},
		{name: "two minuses", value: "--1"},
		{name: "minus alone", value: "-"},
		{name: "point alone", value: "."},
		{name: "no digit before the point", value: ".5", accepted: map[string]any{
			"decimal(12,2)": "0.50", "decimal(38,30)": "0.5" + strings.Repeat("0", 29), "float64": 0.5,
			"timestamp(s)": time.UnixMilli(500).UTC(), "timestamp(ms)": time.UnixMicro(500).UTC(),
			"timestamp(us)": epoch, "timestamp(ns)": epoch,
		}},
		{name: "no digit after the point", value: "5.", accepted: map[string]any{
			"int64": int64(5), "uint64": uint64(5), "decimal(12,2)": "5.00", "decimal(20,0)": "5",
			"decimal(38,30)": "5." + strings.Repeat("0", 30), "float64": 5.0,
			"timestamp(s)": time.Unix(5, 0).UTC(), "timestamp(ms)": time.UnixMilli(5).UTC(),
			"timestamp(us)": time.UnixMicro(5).UTC(), "timestamp(ns)": epoch,
		}},
		{name: "Python's time", value: "1704164645.1234567", accepted: map[string]any{
			"float64": 1704164645.1234567, "json": "1704164645.1234567",
			"timestamp(s)": time.UnixMicro(1704164645123456).UTC(),
		}},
		{name: "decimal comma", value: "1,5"},
		{name: "hexadecimal", value: "0x10"},
		{name: "hexadecimal float", value: "0x1p-2"},
		{name: "underscore", value: "1_000"},
		{name: "NaN", value: "NaN"},
		{name: "nan", value: "nan"},
		{name: "Inf", value: "Inf"},
		{name: "-infinity", value: "-infinity"},
		{name: "1e400", value: "1e400", accepted: map[string]any{"json": "1e400"}},
		{name: "1e-400", value: "1e-400", accepted: map[string]any{
			"json": "1e-400", "timestamp(s)": epoch, "timestamp(ms)": epoch, "timestamp(us)": epoch, "timestamp(ns)": epoch,
		}},
		{name: "exponent without digits", value: "1e"},
		{name: "exponent with a sign alone", value: "1e+"},
		{
			name: "huge exponent", value: "1e99999999999999999999",
			accepted: map[string]any{"json": "1e99999999999999999999"},
		},
		{name: "2^63-1", value: "9223372036854775807", accepted: map[string]any{
			"int64": int64(math.MaxInt64), "uint64": uint64(math.MaxInt64), "decimal(20,0)": "9223372036854775807",
			"float64": float64(1 << 63), "json": "9223372036854775807",
			"timestamp(ns)": time.Unix(9223372036, 854775000).UTC(),
		}},
		{name: "2^63", value: "9223372036854775808", accepted: map[string]any{
			"uint64": uint64(1 << 63), "decimal(20,0)": "9223372036854775808", "float64": float64(1 << 63),
			"json": "9223372036854775808", "timestamp(ns)": time.Unix(9223372036, 854775000).UTC(),
		}},
		{name: "-2^63", value: "-9223372036854775808", accepted: map[string]any{
			"int64": int64(math.MinInt64), "decimal(20,0)": "-9223372036854775808", "float64": float64(-1 << 63),
			"json": "-9223372036854775808", "timestamp(ns)": time.Unix(-9223372037, 145224000).UTC(),
		}},
		{name: "-2^63-1", value: "-9223372036854775809", accepted: map[string]any{
			"decimal(20,0)": "-9223372036854775809", "float64": float64(-1 << 63), "json": "-9223372036854775809",
			"timestamp(ns)": time.Unix(-9223372037, 145224000).UTC(),
		}},
		{name: "2^64-1", value: "18446744073709551615", accepted: map[string]any{
			"uint64": uint64(math.MaxUint64), "decimal(20,0)": "18446744073709551615",
			"float64": float64(1 << 64), "json": "18446744073709551615",
			"timestamp(ns)": time.Unix(18446744073, 709551000).UTC(),
		}},
		{name: "2^64", value: "18446744073709551616", accepted: map[string]any{
			"decimal(20,0)": "18446744073709551616", "float64": float64(1 << 64), "json": "18446744073709551616",
			"timestamp(ns)": time.Unix(18446744073, 709551000).UTC(),
		}},
		{name: "2^53+1", value: "9007199254740993", accepted: map[string]any{
			"int64": int64(9007199254740993), "uint64": uint64(9007199254740993),
			"decimal(20,0)": "9007199254740993", "float64": float64(9007199254740992),
			"json": "9007199254740993", "timestamp(us)": time.Unix(9007199254, 740993000).UTC(),
			"timestamp(ns)": time.Unix(9007199, 254740000).UTC(),
		}},
		{name: "day 0", value: "0000-00-00"},
		{name: "no such day", value: "2023-02-29"},
		{name: "no such day at a time", value: "2023-02-29T00:00:00Z"},
		{name: "leap day", value: "2024-02-29", accepted: map[string]any{"date": "2024-02-29"}},
		{name: "no leap day in 1900", value: "1900-02-29"},
		{name: "leap day in 2000", value: "2000-02-29", accepted: map[string]any{"date": "2000-02-29"}},
		{name: "year 0", value: "0000-12-31"},
		{name: "year 10000", value: "10000-01-01"},
		{name: "year 10000 at a time", value: "10000-01-01T00:00:00Z"},
		{name: "year 0 at a time", value: "0000-12-31T00:00:00Z"},
		{name: "JSON with an escape for NUL", value: `"\u0000"`},
		{name: "1 MiB", value: strings.Repeat("é", 1<<19)},
		{
			name: "1 MiB of digits", value: strings.Repeat("7", 1<<20),
			accepted: map[string]any{"json": strings.Repeat("7", 1<<20)},
		},
		{name: "1 MiB of zeros", value: strings.Repeat("0", 1<<20), accepted: map[string]any{
			"int64": int64(0), "uint64": uint64(0), "timestamp(s)": epoch, "timestamp(ms)": epoch,
			"timestamp(us)": epoch, "timestamp(ns)": epoch,
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			want := map[string]any{"text": tt.value, "bytes": []byte(tt.value)}
			if tt.notText {
				delete(want, "text")
			}
			maps.Copy(want, tt.accepted)

			for _, name := range allTypes {
				got, err := parse(t, name).Convert(tt.value, Rules{})
				if v, ok := want[name]; ok {
					assert.NoError(t, err, name)
					assertValue(t, got, v, name)
				} else {
					assert.Error(t, err, name)
				}
				if err != nil {
					assertReadableReason(t, tt.value, err)
				}
			}
		})
	}
}

// assertReadableReason checks that the error is one short line that starts with the value.
func assertReadableReason(t *testing.T, value string, err error) {
	t.Helper()
	text := err.Error()
	isControl := func(r rune) bool { return r < ' ' }
	assert.True(t, strings.HasPrefix(text, quote(value)+" "), "the reason must start with the value", text)
	assert.LessOrEqual(t, len(text), 300)
	assert.False(t, strings.ContainsFunc(text, isControl), "the reason must have no control characters", text)
}

func TestConvertErrorsSuggestFix(t *testing.T) {
	for _, tt := range []struct{ typ, value, want string }{
		{typ: "text", value: "\xff", want: `"\xff" is not UTF-8: use the type bytes, or set invalid: replace`},
		{typ: "text", value: "a\x00", want: `"a\x00" has a NUL byte: use the type bytes, or set invalid: replace`},
		{typ: "int64", value: "abc", want: `"abc" is not a 64-bit integer: correct it, or use the type text`},
		{typ: "int64", value: "", want: `"" is not a 64-bit integer: write a value, or set empty: null`},
		{typ: "int64", value: "None", want: `"None" is not a 64-bit integer: write a value, or set nulls: ["None"]`},
		{typ: "int64", value: "1\n", want: `"1\n" is not a 64-bit integer: remove the surrounding whitespace`},
		{typ: "int64", value: "1.5", want: `"1.5" is not a 64-bit integer: use a type that holds it, such as decimal(p,s)`},
		{
			typ: "int64", value: "1,000",
			want: `"1,000" is not a 64-bit integer: use a decimal point and no thousands separators`,
		},
		{typ: "int64", value: "True", want: `"True" is not a 64-bit integer: use the type bool`},
		{
			typ: "uint64", value: "-1",
			want: `"-1" is not an unsigned 64-bit integer: use a type that holds it, such as decimal(p,s)`,
		},
		{
			typ: "decimal(12,2)", value: "12.345",
			want: `"12.345" has more than 2 digits after the point: set scale: round, or use a decimal(p,s) with a larger s`,
		},
		{
			typ: "decimal(3,1)", value: "12.345",
			want: `"12.345" has more than 1 digit after the point: set scale: round, or use a decimal(p,s) with a larger s`,
		},
		{
			typ: "decimal(12,2)", value: "99999999999",
			want: `"99999999999" has more than 10 digits before the point: use a decimal(p,s) with a larger p`,
		},
		{
			typ: "decimal(2,2)", value: "1",
			want: `"1" has more than 0 digits before the point: use a decimal(p,s) with a larger p`,
		},
		{typ: "decimal(12,2)", value: "abc", want: `"abc" is not a decimal number: correct it, or use the type text`},
		{
			typ: "decimal(12,2)", value: "1,5",
			want: `"1,5" is not a decimal number: use a decimal point and no thousands separators`,
		},
		{
			typ: "decimal(12,2)", value: "1e1001",
			want: `"1e1001" has an exponent beyond 1000: correct it, or use the type text`,
		},
		{
			typ: "decimal(12,2)", value: strings.Repeat("1", 1001),
			want: `"` + strings.Repeat("1", 40) + `"... exceeds the number length limit of 1000 bytes: correct it, or use the type text`,
		},
		{typ: "float64", value: "NaN", want: `"NaN" is not a decimal number: write a value, or set nulls: ["NaN"]`},
		{
			typ: "float64", value: "-Infinity",
			want: `"-Infinity" is not a decimal number: write a value, or set nulls: ["-Infinity"]`,
		},
		{typ: "float64", value: "1e309", want: `"1e309" is too large for a float64: correct it, or use the type text`},
		{typ: "float64", value: "1e-324", want: `"1e-324" is too small for a float64: correct it, or use the type text`},
		{typ: "bool", value: "2", want: `"2" is not a bool: write true or false, or use another type`},
		{
			typ: "timestamp", value: "1700000000",
			want: `"1700000000" is not a timestamp such as 2006-01-02T15:04:05Z: it looks like the type timestamp(s)`,
		},
		{
			typ: "timestamp", value: "1700000000123456789",
			want: `"1700000000123456789" is not a timestamp such as 2006-01-02T15:04:05Z: it looks like the type timestamp(ns)`,
		},
		{
			typ: "timestamp", value: "2016-12-31T23:59:60Z",
			want: `"2016-12-31T23:59:60Z" has a leap second: correct it, or use the type text`,
		},
		{
			typ: "timestamp(s)", value: "1700000000123",
			want: `"1700000000123" is not within the years 1 to 9999: it looks like the type timestamp(ms)`,
		},
		{
			typ: "timestamp(s)", value: "2006-01-02 15:04",
			want: `"2006-01-02 15:04" is not a number of seconds: use the type timestamp`,
		},
		{
			typ: "timestamp(ms)", value: "1700000000.5",
			want: `"1700000000.5" would be about 1970 as a number of milliseconds: it looks like the type timestamp(s)`,
		},
		{
			typ: "date", value: "2023-02-29",
			want: `"2023-02-29" is not a date such as 2006-01-02: correct it, or use the type text`,
		},
		{
			typ: "date", value: "0000-00-00",
			want: `"0000-00-00" is not a date such as 2006-01-02: write a value, or set nulls: ["0000-00-00"]`,
		},
		{
			typ: "date", value: "2006-01-02T15:04:05Z",
			want: `"2006-01-02T15:04:05Z" is not a date such as 2006-01-02: write the date without a time, or use the type timestamp`,
		},
		{typ: "uuid", value: "x", want: `"x" is not a UUID: correct it, or use the type text`},
		{typ: "json", value: "{", want: `"{" is not JSON: correct it, or use the type text`},
		{
			typ: "json", value: `{"n":NaN}`,
			want: `"{\"n\":NaN}" is not JSON: JSON has no NaN and no Infinity, so write null`,
		},
		{
			typ: "json", value: `[1, -Infinity]`,
			want: `"[1, -Infinity]" is not JSON: JSON has no NaN and no Infinity, so write null`,
		},
		{typ: "json", value: `{'n': 1}`, want: `"{'n': 1}" is not JSON: it looks like Python's repr, so use json.dumps`},
		{
			typ: "json", value: `{"n": None}`,
			want: `"{\"n\": None}" is not JSON: it looks like Python's repr, so use json.dumps`,
		},
		{
			typ: "json", value: `"\u0000"`,
			want: `"\"\\u0000\"" has the escape \u0000 in JSON: correct it, or use the type text`,
		},
	} {
		t.Run(fmt.Sprintf("%s %.40q", tt.typ, tt.value), func(t *testing.T) {
			_, err := parse(t, tt.typ).Convert(tt.value, Rules{})
			require.Error(t, err)
			assert.Equal(t, err.Error(), tt.want)
		})
	}
}

func TestReplaceRuleRepairsOnlyText(t *testing.T) {
	for in, want := range map[string]string{
		"plain é":      "plain é",
		"a\x00\x00b":   "a\uFFFD\uFFFDb",
		"a\xff\xfeb":   "a\uFFFDb",
		"\xe2\x82":     "\uFFFD",
		"\xff\x00\xff": "\uFFFD\uFFFD\uFFFD",
	} {
		got, err := Type{Kind: Text}.Convert(in, Rules{Replace: true})
		assert.NoError(t, err)
		assertValue(t, got, want, Show(in))
	}

	// The rule applies only to text.
	for _, name := range []string{"json", "uuid", "int64"} {
		got, err := parse(t, name).Convert("\"\xff\"", Rules{Replace: true, Round: true})
		assert.Error(t, err, name, got)
	}
}

// database/sql would write a nil []byte as NULL.
func TestEmptyBytesAreNotNil(t *testing.T) {
	for name, convert := range map[string]func() (any, error){
		"Convert":             func() (any, error) { return Type{Kind: Bytes}.Convert("", Rules{}) },
		"Key":                 func() (any, error) { return Type{Kind: Bytes}.Key("") },
		"FromDB nil bytes":    func() (any, error) { return Type{Kind: Bytes}.FromDB([]byte(nil)) },
		"FromDB empty string": func() (any, error) { return Type{Kind: Bytes}.FromDB("") },
	} {
		t.Run(name, func(t *testing.T) {
			v, err := convert()
			assert.NoError(t, err)
			assert.Equal(t, fmt.Sprintf("%#v", v), "[]byte{}")
		})
	}
}

func TestBoolAcceptsCommonSpellings(t *testing.T) {
	for _, s := range []string{"1", "t", "T", "true", "TRUE", "tRuE", "yes", "YES", "y", "on", "1.0"} {
		got, err := Type{Kind: Bool}.Convert(s, Rules{})
		assert.NoError(t, err)
		assertValue(t, got, true, s)
	}

	for _, s := range []string{"0", "f", "F", "false", "FALSE", "no", "No", "N", "off", "0.0"} {
		got, err := Type{Kind: Bool}.Convert(s, Rules{})
		assert.NoError(t, err)
		assertValue(t, got, false, s)
	}

	// In Unicode, the long s folds to s. No other letter here has such a pair.
	for _, s := range []string{"yeſ", "falſe", "2", "-1", "0.5", "01", "true ", "true\x00", "tru", "falsee"} {
		v, err := (Type{Kind: Bool}).Convert(s, Rules{})
		assert.Error(t, err, s, v)
	}
}

func TestUUIDIsCanonicalized(t *testing.T) {
	const canonical = "0123abcd-89ef-4567-8901-abcdef012345"
	for _, s := range []string{canonical, strings.ToUpper(canonical), strings.ReplaceAll(canonical, "-", ""),
		strings.ToUpper(strings.ReplaceAll(canonical, "-", "")), "0123ABCD-89ef-4567-8901-abcdef012345"} {
		got, err := Type{Kind: UUID}.Convert(s, Rules{})
		assert.NoError(t, err)
		assertValue(t, got, canonical, s)
	}

	for _, s := range []string{
		"", "-", "{" + canonical + "}", "urn:uuid:" + canonical, canonical + "0", canonical[1:], " " + canonical,
		"0123abcd89ef-4567-8901-abcdef012345", "0123abcd-89ef-4567-8901abcdef-012345",
		"0123abcg-89ef-4567-8901-abcdef012345", "0123abcd089ef-4567-8901-abcdef01234", strings.Repeat("-", 36),
		strings.Repeat("é", 18), strings.Repeat("a", 33), strings.Repeat("a", 36), strings.Repeat("a", 31),
		canonical[:35] + "\x00", strings.Repeat("a", 31) + "-",
	} {
		v, err := (Type{Kind: UUID}).Convert(s, Rules{})
		assert.Error(t, err, s, v)
	}
}
