package value

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestKeyAcceptsOnlyCanonicalSpelling(t *testing.T) {
	const uuid = "0123abcd-89ef-4567-8901-abcdef012345"
	for _, tt := range []struct {
		typ, in string
		want    any
		reason  string
	}{
		{typ: "int64", in: "7", want: int64(7)},
		{typ: "int64", in: "0", want: int64(0)},
		{typ: "int64", in: "-7", want: int64(-7)},
		{typ: "int64", in: "-10", want: int64(-10)},
		{typ: "int64", in: "-9223372036854775808", want: int64(math.MinInt64)},
		{typ: "int64", in: "07", reason: `"07" has to be written "7"`},
		{typ: "int64", in: "00", reason: `"00" has to be written "0"`},
		{typ: "int64", in: "-0", reason: `"-0" has to be written "0"`},
		{typ: "int64", in: "-07", reason: `"-07" has to be written "-7"`},
		{typ: "int64", in: "+7", reason: `"+7" has to be written "7"`},
		{
			typ: "date", in: "202701",
			reason: `"202701" is not a date such as 2006-01-02: write the month as 2027-01, or use the type text, and convert it in sql if the column is a date`,
		},
		{typ: "int64", in: "+-7", reason: `"+-7" is not a 64-bit integer: correct it, or use the type text`},
		{typ: "int64", in: "++7", reason: `"++7" is not a 64-bit integer: correct it, or use the type text`},
		{typ: "int64", in: "", reason: `"" is not a 64-bit integer: correct it, or use the type text`},
		{typ: "int64", in: "7 ", reason: `"7 " is not a 64-bit integer: correct it, or use the type text`},
		{
			typ: "int64", in: "9223372036854775808",
			reason: `"9223372036854775808" is not a 64-bit integer: correct it, or use the type text`,
		},
		{typ: "uint64", in: "18446744073709551615", want: uint64(math.MaxUint64)},
		{typ: "uint64", in: "0", want: uint64(0)},
		{typ: "uint64", in: "007", reason: `"007" has to be written "7"`},
		{typ: "uint64", in: "+7", reason: `"+7" has to be written "7"`},
		{typ: "int64", in: "7.0", reason: `"7.0" has to be written "7"`},
		{typ: "date", in: "2006-01-02 00:00:00", reason: `"2006-01-02 00:00:00" has to be written "2006-01-02"`},
		{typ: "uint64", in: "-0", reason: `"-0" has to be written "0"`},
		{typ: "date", in: "2006-01-02", want: "2006-01-02"},
		{
			typ: "date", in: "2006-1-2",
			reason: `"2006-1-2" is not a date such as 2006-01-02: correct it, or use the type text`,
		},
		{
			typ: "date(yyyymmdd)", in: "20261301",
			reason: `"20261301" is not a date such as 20060102: correct it, or use the type text`,
		},
		{typ: "uuid", in: uuid, want: uuid},
		{
			typ: "uuid", in: strings.ToUpper(uuid),
			reason: `"` + strings.ToUpper(uuid) + `" has to be written "` + uuid + `"`,
		},
		{
			typ: "uuid", in: strings.ReplaceAll(uuid, "-", ""),
			reason: `"` + strings.ReplaceAll(uuid, "-", "") + `" has to be written "` + uuid + `"`,
		},
		{typ: "text", in: "", want: ""},
		{typ: "text", in: "Ünïcode ", want: "Ünïcode "},
		{typ: "text", in: "07", want: "07"},
		{typ: "text", in: strings.Repeat("😀", 255), want: strings.Repeat("😀", 255)},
		{
			typ: "text", in: strings.Repeat("x", 256),
			reason: `"` + strings.Repeat("x", 40) + `"... exceeds the key length limit of 255 characters: shorten it`,
		},
		{typ: "text", in: "\xff", reason: `"\xff" is not UTF-8: use the type bytes`},
		{typ: "text", in: "a\x00", reason: `"a\x00" has a NUL byte: use the type bytes`},
		{typ: "bytes", in: "a\x00\xff", want: []byte("a\x00\xff")},
		{typ: "bytes", in: strings.Repeat("x", 255), want: []byte(strings.Repeat("x", 255))},
		{
			typ: "bytes", in: strings.Repeat("x", 256),
			reason: `"` + strings.Repeat("x", 40) + `"... exceeds the key length limit of 255 bytes: shorten it`,
		},
		{typ: "bool", in: "1", reason: `"1" is a bool, which can't be in a key`},
		{typ: "float64", in: "1", reason: `"1" is a float64, which can't be in a key`},
		{typ: "decimal(3,1)", in: "1.0", reason: `"1.0" is a decimal(3,1), which can't be in a key`},
		{typ: "timestamp(ms)", in: "1", reason: `"1" is a timestamp(ms), which can't be in a key`},
		{typ: "json", in: "1", reason: `"1" is a json, which can't be in a key`},
	} {
		t.Run(tt.typ+" "+Show(tt.in), func(t *testing.T) {
			got, err := parse(t, tt.typ).Key(tt.in)
			if tt.reason != "" {
				require.Error(t, err, got)
				assert.Equal(t, err.Error(), tt.reason)
				return
			}

			assert.NoError(t, err)
			assertValue(t, got, tt.want)
			assert.Equal(t, PlainText(got), tt.in)
		})
	}
}

func TestCanBeKeyAgreesWithKey(t *testing.T) {
	samples := []string{"1", "2006-01-02", "0123abcd-89ef-4567-8901-abcdef012345", "2006-01-02T15:04:05Z"}
	for _, name := range allTypes {
		typ := parse(t, name)
		accepted := slices.ContainsFunc(samples, func(s string) bool { _, err := typ.Key(s); return err == nil })
		assert.Equal(t, typ.Kind.CanBeKey(), accepted, name)
	}
}

func TestCompareOrdersKeyValues(t *testing.T) {
	ascending := []any{
		nil, int64(math.MinInt64), int64(-1), int64(0), int64(math.MaxInt64),
		uint64(0), uint64(9), uint64(10), uint64(1 << 63), uint64(math.MaxUint64),
		"", "A", "B", "a", "a ", "aa", "é", "\uffff", "😀",
		[]byte{}, []byte{0}, []byte{0, 0}, []byte{0xff},
	}
	for i, a := range ascending {
		for j, b := range ascending {
			sign := cmp.Compare(Compare(a, b), 0)
			assert.Equal(t, sign, cmp.Compare(i, j), fmt.Sprintf("%#v and %#v", a, b))
		}
	}

	// Values that can't be in a key tie with each other and sort first.
	assert.Equal(t, Compare(time.Time{}, true), 0)
	assert.Less(t, Compare(time.Time{}, int64(0)), 0)
}
