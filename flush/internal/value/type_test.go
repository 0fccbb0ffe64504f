package value

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestParseRoundTripsTypeNames(t *testing.T) {
	for text, want := range map[string]Type{
		"text":             {Kind: Text},
		"bytes":            {Kind: Bytes},
		"int64":            {Kind: Int64},
		"uint64":           {Kind: Uint64},
		"decimal(12,2)":    {Kind: Decimal, Precision: 12, Scale: 2},
		"decimal( 38 , 0)": {Kind: Decimal, Precision: 38},
		"decimal(1,1)":     {Kind: Decimal, Precision: 1, Scale: 1},
		"decimal(38,30)":   {Kind: Decimal, Precision: 38, Scale: 30},
		"float64":          {Kind: Float64},
		"bool":             {Kind: Bool},
		"timestamp":        {Kind: Timestamp},
		"timestamp(s)":     {Kind: Timestamp, Unit: Seconds},
		"timestamp( ms )":  {Kind: Timestamp, Unit: Millis},
		"timestamp(us)":    {Kind: Timestamp, Unit: Micros},
		"timestamp(ns)":    {Kind: Timestamp, Unit: Nanos},
		"date":             {Kind: Date},
		"uuid":             {Kind: UUID},
		"json":             {Kind: JSON},
	} {
		t.Run(text, func(t *testing.T) {
			got, err := Parse(text)
			require.NoError(t, err)
			require.Equal(t, got, want)
			assert.NoError(t, got.Check())
			assert.Equal(t, got.String(), strings.ReplaceAll(text, " ", ""))

			again, err := Parse(got.String())
			assert.NoError(t, err)
			assert.Equal(t, again, want)
		})
	}
}

func TestParseRejectsInvalidTypeNames(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "one of text, bytes",
		"string":                 "one of text, bytes",
		"Text":                   "one of text, bytes",
		" text":                  "one of text, bytes",
		"text)":                  "one of text, bytes",
		"text(":                  "one of text, bytes",
		"decimal(1,2":            "one of text, bytes",
		"invalid kind 0":         "one of text, bytes",
		"text()":                 "text takes nothing in parentheses",
		"date(yyyymm)":           "read any other format as text, and convert it in sql",
		"int64(8)":               "int64 takes nothing in parentheses",
		"decimal":                "1 to 38 digits in all (p), and 0 to 30",
		"decimal()":              "1 to 38 digits",
		"decimal(12)":            "1 to 38 digits",
		"decimal(0,0)":           "1 to 38 digits",
		"decimal(39,0)":          "1 to 38 digits",
		"decimal(2,3)":           "1 to 38 digits",
		"decimal(38,31)":         "0 to 30 of them after the point",
		"decimal(-1,0)":          "1 to 38 digits",
		"decimal(+1,0)":          "1 to 38 digits",
		"decimal(4,-1)":          "1 to 38 digits",
		"decimal(257,1)":         "1 to 38 digits",
		"decimal(1,2,3)":         "1 to 38 digits",
		"decimal(5,2))":          "1 to 38 digits",
		"timestamp()":            "timestamp(s), timestamp(ms)",
		"timestamp(h)":           "timestamp(s), timestamp(ms)",
		"timestamp(RFC 3339)":    "or timestamp alone for RFC 3339",
		strings.Repeat("x", 1e4): "one of text, bytes",
	} {
		t.Run(Show(text), func(t *testing.T) {
			got, err := Parse(text)
			require.ErrorContains(t, err, want)
			assert.Equal(t, got, Type{})
			assert.LessOrEqual(t, len(err.Error()), 300)
		})
	}
}

func TestNamesListsEveryKind(t *testing.T) {
	for k := Text; k <= JSON; k++ {
		assert.Contains(t, typeNames, k.String())
	}
}

func TestInvalidTypesFailWithoutPanic(t *testing.T) {
	for _, typ := range []Type{
		{},
		{Kind: -1},
		{Kind: JSON + 1},
		{Kind: Decimal},
		{Kind: Decimal, Precision: 39},
		{Kind: Decimal, Precision: 3, Scale: 4},
		{Kind: Decimal, Precision: 3, Scale: -1},
		{Kind: Decimal, Precision: -3, Scale: -3},
		{Kind: Timestamp, Unit: -1},
		{Kind: Timestamp, Unit: Nanos + 1},
	} {
		assert.Error(t, typ.Check(), typ)
		v, err := typ.Convert("1", Rules{Round: true, Replace: true})
		assert.Error(t, err, typ, v)
		v, err = typ.Key("1")
		assert.Error(t, err, typ, v)
		for _, v := range []any{nil, "1", []byte("1"), int64(1), uint64(1), 1.5, true} {
			v, err := typ.FromDB(v)
			assert.Error(t, err, typ, v)
		}
		_, err = Parse(typ.String())
		assert.Error(t, err, typ)
	}

	// Fields that a type does not use must be zero. Otherwise == would not compare types.
	for _, typ := range []Type{
		{Kind: Text, Precision: 1}, {Kind: Bool, Scale: 1}, {Kind: Date, Unit: Millis},
		{Kind: Decimal, Precision: 1, Unit: Millis}, {Kind: Timestamp, Scale: 1},
	} {
		assert.Error(t, typ.Check(), typ)
	}

	_, err := Parse(Kind(0).String())
	assert.Error(t, err)
	assert.False(t, Kind(0).CanBeKey(), "the zero Kind is invalid")
}
