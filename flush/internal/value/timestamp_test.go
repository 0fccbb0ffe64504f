package value

import (
	"math/rand"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestTimestampIsConvertedToUTCMicroseconds(t *testing.T) {
	const rejected = ""
	for _, tt := range []struct{ typ, in, want string }{
		{"timestamp", "2006-01-02T15:04:05Z", "2006-01-02T15:04:05Z"},
		{"timestamp", "2006-01-02t15:04:05z", "2006-01-02T15:04:05Z"},
		{"timestamp", "2006-01-02 15:04:05Z", "2006-01-02T15:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05+02:00", "2006-01-02T13:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05-23:59", "2006-01-03T15:03:05Z"},
		{"timestamp", "2006-01-02T15:04:05-00:00", "2006-01-02T15:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05.5Z", "2006-01-02T15:04:05.5Z"},
		{"timestamp", "2006-01-02T15:04:05.9999999Z", "2006-01-02T15:04:05.999999Z"},
		{"timestamp", "2006-01-02T15:04:05.0000019999999999999Z", "2006-01-02T15:04:05.000001Z"},
		{"timestamp", "1969-12-31T23:59:59.9999999Z", "1969-12-31T23:59:59.999999Z"},
		{"timestamp", "0001-01-01T00:00:00Z", "0001-01-01T00:00:00Z"},
		{"timestamp", "9999-12-31T23:59:59.9999999Z", "9999-12-31T23:59:59.999999Z"},
		{"timestamp", "0000-12-31T23:30:00-01:00", "0001-01-01T00:30:00Z"},
		{"timestamp", "0001-01-01T00:00:00+00:01", rejected},
		{"timestamp", "9999-12-31T23:59:59-00:01", rejected},
		{"timestamp", "2006-01-02T15:04:05", "2006-01-02T15:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05.5", "2006-01-02T15:04:05.5Z"},
		{"timestamp", "2006-01-02T15:04:05,5Z", "2006-01-02T15:04:05.5Z"},
		{"timestamp", "2006-01-02T15:04:05.Z", rejected},
		{"timestamp", "2006-01-02T15:04Z", "2006-01-02T15:04:00Z"},
		{"timestamp", "2006-01-02T5:04:05Z", rejected},
		{"timestamp", "2006-1-02T15:04:05Z", rejected},
		{"timestamp", "2006-01-02T24:00:00Z", rejected},
		{"timestamp", "2006-01-02T15:60:05Z", rejected},
		{"timestamp", "2006-01-02T15:04:60Z", rejected},
		{"timestamp", "2006-01-02T15:04:61Z", rejected},
		{"timestamp", "2006-01-02T15:04:05+24:00", rejected},
		{"timestamp", "2006-01-02T15:04:05+02:60", rejected},
		{"timestamp", "2006-01-02T15:04:05+0200", "2006-01-02T13:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05+02", "2006-01-02T13:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05 Z", "2006-01-02T15:04:05Z"},
		{"timestamp", "2006-01-02T15:04:05ZZ", rejected},
		{"timestamp", "2006-01-02T15:04:05 ", rejected},
		{"timestamp", "2006-01-02T15:04:05+", rejected},
		{"timestamp", "2006-01-02T15:04:05+1:00", rejected},
		{"timestamp", "2006-01-02T15:04:05 02:00", rejected},
		{"timestamp", "2006-01-02T15:04.5Z", rejected},
		{"timestamp", "2006-01-02T15:04:5Z", rejected},
		{"timestamp", "2006-01-02T15:04:", rejected},
		{"timestamp", "2006-01-02 15:04:05 UTC", "2006-01-02T15:04:05Z"},                 // Ruby
		{"timestamp", "2006-01-02 15:04:05 -0700", "2006-01-02T22:04:05Z"},               // Ruby
		{"timestamp", "2006-01-02 15:04:05.123456+02:00", "2006-01-02T13:04:05.123456Z"}, // str of Python's datetime
		{"timestamp", "2006-01-02T15:04:05.123456", "2006-01-02T15:04:05.123456Z"},       // isoformat without a zone
		{"timestamp", "2006-01-02T15:04:05.123Z", "2006-01-02T15:04:05.123Z"},            // JavaScript's toJSON
		{"timestamp", "2006-01-02T15:04:05.123456789Z", "2006-01-02T15:04:05.123456Z"},   // Java's Instant
		{"timestamp", "2006-01-02T15:04", "2006-01-02T15:04:00Z"},                        // Java's LocalDateTime
		{"timestamp", "2006-01-02T15:04+01:00[Europe/Paris]", "2006-01-02T14:04:00Z"},    // Java's ZonedDateTime
		{"timestamp", "2006-01-02T15:04:05[Europe/Paris]", rejected},
		{"timestamp", "2006-01-02T15:04:05+00:00", "2006-01-02T15:04:05Z"}, // PHP's DATE_ATOM
		{"timestamp", "2006-13-02T15:04:05Z", rejected},
		{"timestamp", "2006-00-02T15:04:05Z", rejected},
		{"timestamp", "2006-01-00T15:04:05Z", rejected},
		{"timestamp", "2006-04-31T15:04:05Z", rejected},
		{"timestamp", "-006-01-02T15:04:05Z", rejected},
		{"timestamp", "2006-01-02_15:04:05Z", rejected},
		{"timestamp", "1700000000", rejected},
		{"timestamp(s)", "0", "1970-01-01T00:00:00Z"},
		{"timestamp(s)", "-1", "1969-12-31T23:59:59Z"},
		{"timestamp(s)", "007", "1970-01-01T00:00:07Z"},
		{"timestamp(s)", "-62135596800", "0001-01-01T00:00:00Z"},
		{"timestamp(s)", "-62135596801", rejected},
		{"timestamp(s)", "253402300799", "9999-12-31T23:59:59Z"},
		{"timestamp(s)", "253402300800", rejected},
		{"timestamp(s)", "9223372036854775807", rejected},
		{"timestamp(s)", "-9223372036854775808", rejected},
		{"timestamp(s)", "1.5", "1970-01-01T00:00:01.5Z"},
		{"timestamp(s)", "-0.5", "1969-12-31T23:59:59.5Z"},
		{"timestamp(s)", "-1.0000001", "1969-12-31T23:59:58.999999Z"},
		{"timestamp(s)", "1e3", "1970-01-01T00:16:40Z"},
		{"timestamp(s)", "1704164645.1234567", "2024-01-02T03:04:05.123456Z"}, // Python's time.time
		{"timestamp(s)", "1.704164645123E9", "2024-01-02T03:04:05.123Z"},      // Java's Double
		{"timestamp(s)", "253402300799.9999999", "9999-12-31T23:59:59.999999Z"},
		{"timestamp(s)", "253402300800.0", rejected},
		{"timestamp(s)", "1e30", rejected},
		{"timestamp(s)", "1704164645123.5", rejected},
		{"timestamp(ms)", "1704164645123.4567", "2024-01-02T03:04:05.123456Z"},
		{"timestamp(ms)", "1704164645.123", rejected}, // seconds
		{"timestamp(us)", "1704164645123.4", rejected},
		{"timestamp(s)", "2006-01-02T15:04:05Z", rejected},
		{"timestamp(ms)", "1700000000123", "2023-11-14T22:13:20.123Z"},
		{"timestamp(ms)", "-1", "1969-12-31T23:59:59.999Z"},
		{"timestamp(ms)", "-1000", "1969-12-31T23:59:59Z"},
		{"timestamp(ms)", "-62135596800000", "0001-01-01T00:00:00Z"},
		{"timestamp(ms)", "-62135596800001", rejected},
		{"timestamp(ms)", "253402300799999", "9999-12-31T23:59:59.999Z"},
		{"timestamp(ms)", "253402300800000", rejected},
		{"timestamp(us)", "-1", "1969-12-31T23:59:59.999999Z"},
		{"timestamp(us)", "253402300799999999", "9999-12-31T23:59:59.999999Z"},
		{"timestamp(us)", "253402300800000000", rejected},
		{"timestamp(ns)", "1999", "1970-01-01T00:00:00.000001Z"},
		{"timestamp(ns)", "-1", "1969-12-31T23:59:59.999999Z"},
		{"timestamp(ns)", "-1000", "1969-12-31T23:59:59.999999Z"},
		{"timestamp(ns)", "-1001", "1969-12-31T23:59:59.999998Z"},
	} {
		t.Run(tt.typ+" "+Show(tt.in), func(t *testing.T) {
			got, err := parse(t, tt.typ).Convert(tt.in, Rules{})
			if tt.want == rejected {
				assert.Error(t, err, got)
				return
			}

			at, ok := got.(time.Time)
			require.True(t, ok, "want a time.Time", got, err)
			assert.Equal(t, at.Format(time.RFC3339Nano), tt.want)
			assert.Equal(t, at.Location(), time.UTC)
		})
	}
}

func TestTimestampAgreesWithTimePackage(t *testing.T) {
	const maxOffsetMinutes = 24*60 - 1
	rnd := rand.New(rand.NewSource(2))
	for range 50_000 {
		seconds := firstSecond + rnd.Int63n(lastSecond-firstSecond+1)
		zone := time.FixedZone("", 60*(rnd.Intn(2*maxOffsetMinutes+1)-maxOffsetMinutes))
		at := time.Unix(seconds, rnd.Int63n(1e9)).In(zone)
		if y := at.Year(); y < 0 || y > 9999 {
			continue
		}

		text := at.Format(time.RFC3339Nano)
		want := at.Truncate(time.Microsecond)
		got, err := parseRFC3339(text, nil)
		require.NoError(t, err)
		if !Equal(got, want) {
			t.Fatalf("%q: got %v, want %v", text, got, want.UTC())
		}
	}
}

// The test covers every day of the special years, and a sample of days in all others.
func TestDateAcceptsOnlyCalendarDays(t *testing.T) {
	special := []int{1, 4, 100, 400, 1582, 1752, 1900, 1999, 2000, 2023, 2024, 2100, 9999}
	step := 1
	for at := time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() < 10000; at = at.AddDate(0, 0, step) {
		step = 1
		if next := at.AddDate(0, 0, 37); !slices.Contains(special, at.Year()) && !slices.Contains(special, next.Year()) {
			step = 37
		}
		text := at.Format(time.DateOnly)
		got, err := toDate(text, time.DateOnly)
		require.NoError(t, err)
		require.Equal[any](t, got, text)
	}

	for _, s := range []string{
		"0000-00-00", "0000-01-01", "2023-02-29", "2100-02-29", "2023-00-01", "2023-01-00", "2023-13-01",
		"2023-04-31", "2023-01-32", "10000-01-01", "2023-1-01", "2023/01/01", "20230101", "2023-01-01 ",
		" 2023-01-01", "2023-01-01T00:00:00Z", "-023-01-01", "2023-0１-01", "", "2023-01-01\x00",
	} {
		v, err := toDate(s, time.DateOnly)
		assert.Error(t, err, s, v)
	}
}
