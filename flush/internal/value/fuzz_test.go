package value

import (
	"math"
	"strconv"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// FuzzConvert checks that nothing panics, that each key has exactly one spelling, and that a converted value
// round-trips through its text and through every form in which a driver may return it.
func FuzzConvert(f *testing.F) {
	for _, s := range []string{
		"", "7", "-0", "9223372036854775807", "18446744073709551615", "12.50", "-1.5e-2", "1e400", "true",
		"2006-01-02T15:04:05.999999999+01:00", "2006-01-02", "0123abcd-89ef-4567-8901-abcdef012345",
		"0123ABCD89EF45678901ABCDEF012345", `{"a":["\ud83d\ude00"]}`, "a\x00\xff", "-62135596800",
		"1700000000123", "1704164645.1234567", "1.7e9", "-0.5", "2006-01-02 15:04", "2006-01-02T15:04:05,5+0100",
		"2006-01-02 00:00:00",
	} {
		for i := range allTypes {
			f.Add(uint8(i), s, i%2 == 0)
		}
	}

	f.Fuzz(func(t *testing.T, which uint8, s string, lenient bool) {
		typ := parse(t, allTypes[int(which)%len(allTypes)])
		checkKeySpelling(t, typ, s)
		if _, err := typ.FromDB(s); typ.Kind == UUID && len(s) < 32 {
			assert.Error(t, err, "too short for a UUID", s)
		}
		typ.FromDB([]byte(s)) // only for panics

		v, err := typ.Convert(s, Rules{Round: lenient, Replace: lenient})
		if err != nil {
			assertReadableReason(t, s, err)
			return
		}
		checkForm(t, typ, v)

		text := textOf(typ, v)
		again, err := typ.Convert(text, Rules{})
		assert.NoError(t, err, typ, s)
		assertValue(t, again, v, typ, s, text)
		for _, form := range formsInDB(typ, v) {
			got, err := typ.FromDB(form)
			assert.NoError(t, err, typ, s)
			assertValue(t, got, v, typ, s, form)
		}
	})
}

// checkForm checks that the value has the form that Convert promises.
func checkForm(t *testing.T, typ Type, v any) {
	t.Helper()
	ok := false
	switch typ.Kind {
	case Text:
		s, is := v.(string)
		ok = is && utf8.ValidString(s)
	case Bytes:
		b, is := v.([]byte)
		ok = is && b != nil
	case Float64:
		f, is := v.(float64)
		ok = is && !math.IsInf(f, 0) && !math.IsNaN(f) && (f != 0 || !math.Signbit(f))
	case Timestamp:
		at, is := v.(time.Time)
		ok = is && at.Location() == time.UTC && at.Nanosecond()%1000 == 0 && at.Year() >= 1 && at.Year() <= 9999
	case Date:
		s, is := v.(string)
		_, err := time.Parse(time.DateOnly, s)
		ok = is && err == nil
	case Decimal, UUID, JSON:
		_, ok = v.(string)
	case Int64:
		_, ok = v.(int64)
	case Uint64:
		_, ok = v.(uint64)
	case Bool:
		_, ok = v.(bool)
	}
	assert.True(t, ok, "the value must be in canonical form", typ, v)
}

// checkKeySpelling checks that Key accepts only the text that PlainText returns for its value.
func checkKeySpelling(t *testing.T, typ Type, s string) {
	t.Helper()
	v, err := typ.Key(s)
	if err == nil {
		assert.True(t, typ.Kind.CanBeKey(), "Key must reject this type", typ, s)
		assert.Equal(t, PlainText(v), s, typ)
	}
}

// textOf returns the value as a producer would write it.
func textOf(typ Type, v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	case int64:
		return strconv.FormatInt(v, 10)
	case uint64:
		return strconv.FormatUint(v, 10)
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64)
	case bool:
		return strconv.FormatBool(v)
	case time.Time:
		micros := v.UnixMicro()
		switch typ.Unit {
		case Seconds:
			return countOf(micros, 1e6, "e-6")
		case Millis:
			return countOf(micros, 1e3, "e-3")
		case Micros:
			return countOf(micros, 1, "")
		case Nanos:
			return strconv.FormatInt(micros, 10) + "000"
		}
		return v.Format(time.RFC3339Nano)
	}
	return "no value"
}

// countOf formats microseconds as a number of larger units.
func countOf(micros, microsPerUnit int64, exponent string) string {
	if micros%microsPerUnit == 0 {
		return strconv.FormatInt(micros/microsPerUnit, 10)
	}
	return strconv.FormatInt(micros, 10) + exponent
}

// formsInDB returns the forms in which drivers can return the value.
func formsInDB(typ Type, v any) []any {
	forms := []any{v}
	switch v := v.(type) {
	case string:
		forms = append(forms, []byte(v))
		if typ.Kind == Date {
			at, _ := time.Parse(time.DateOnly, v)
			forms = append(forms, at)
		}
		if typ.Kind == Decimal && typ.Scale > 0 {
			forms = append(forms, v+"00")
		}
	case []byte:
		forms = append(forms, string(v))
	case bool:
		n := int64(0)
		if v {
			n = 1
		}
		forms = append(forms, n, []byte{byte(n)}, strconv.FormatInt(n, 10))
	case time.Time:
		const sqlite, mysql = "2006-01-02T15:04:05.000000Z", "2006-01-02 15:04:05.999999"
		forms = append(forms, v.Format(sqlite), []byte(v.Format(mysql)), v.In(time.FixedZone("", -3600)))
	default:
		forms = append(forms, textOf(typ, v), []byte(textOf(typ, v)))
	}
	return forms
}
