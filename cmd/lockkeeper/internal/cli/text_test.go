package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func TestSecondsRoundsToMilliseconds(t *testing.T) {
	for d, want := range map[time.Duration]string{
		1518999999:              "1.519",
		1519 * time.Millisecond: "1.519",
		0:                       "0",
		400 * time.Microsecond:  "0",
		-1:                      "-1",
		-time.Millisecond:       "-1",
	} {
		assert.Equal(t, fmt.Sprint(text.Seconds(d)), want, d)
	}
}

// A network call can hit the deadline before the context is canceled.
func TestTimedOutChecksTheDeadline(t *testing.T) {
	in := func(d time.Duration) context.Context { return timerlessContext{t.Context(), time.Now().Add(d)} }

	assert.True(t, TimedOut(in(0)), "at the deadline")
	assert.False(t, TimedOut(in(time.Hour)), "before the deadline")
	assert.False(t, TimedOut(t.Context()), "without a deadline")
}

// A timerlessContext has a deadline, but isn't canceled when it passes.
type timerlessContext struct {
	context.Context
	deadline time.Time
}

func (c timerlessContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestLineEscapesOnlyControlCharacters(t *testing.T) {
	for line, want := range map[string]string{
		"größe 夜 👩\u200d💻 C:\\x '\"":   "größe 夜 👩\u200d💻 C:\\x '\"",
		"a\nb\tc\u2028d\u00a0e":        "a b c d e",
		"\x1b[2J\x00\x7f\u009b":        `\x1b[2J\x00\x7f\u009b`,
		"a\u202eb\u2066c\u200fd\u061c": `a\u202eb\u2066c\u200fd\u061c`,
		"a\xffb\xef\ufffd":             `a\xffb\xef` + "\ufffd",
	} {
		got := text.Line(line)
		assert.Equal(t, got, want, line)
		assert.Equal(t, text.Line(got), want, "escaping must be idempotent")
	}
}

func TestShellWordQuotesWhenNeeded(t *testing.T) {
	for word, want := range map[string]string{
		"orders:7":      "orders:7",
		"":              "''",
		"a b":           "'a b'",
		"it's":          `'it'\''s'`,
		"{user:7}:cart": "'{user:7}:cart'",
		"größe":         "'größe'",
		"a\nb'\"\\":     `$'a\nb\'"\\'`,
	} {
		assert.Equal(t, text.ShellWord(word), want, word)
	}
}

// Users paste this redis-cli command, so it must never delete keys on another server.
func TestCLILineTargetsSameServerWithoutPassword(t *testing.T) {
	for url, want := range map[string]string{
		"":                               "redis-cli -h 127.0.0.1 -p 6379 DEL 'a b'",
		"redis://db:7000/2":              "redis-cli -h db -p 7000 -n 2 DEL 'a b'",
		"redis://[2001:db8::1]":          "redis-cli -h 2001:db8::1 -p 6379 DEL 'a b'",
		"redis://:secret@db":             "redis-cli -h db -p 6379 --askpass DEL 'a b'",
		"rediss://me:secret@db":          "redis-cli -h db -p 6379 --tls --user me --askpass DEL 'a b'",
		"rediss://db?skip_verify=true":   "redis-cli -h db -p 6379 --tls --insecure DEL 'a b'",
		"unix:///run/redis.sock?db=1":    "redis-cli -s /run/redis.sock -n 1 DEL 'a b'",
		"unix://me:secret@/run/r s.sock": "redis-cli -s '/run/r s.sock' --user me --askpass DEL 'a b'",
	} {
		t.Run(url, func(t *testing.T) {
			a := NewApp(nil, nil, nil, nil)
			if url != "" {
				a.redis.urls = redisURLs{url}
			}
			s, err := a.Connect()
			require.NoError(t, err)
			defer s.Close()

			assert.Equal(t, s.CLILine("DEL", "a b"), want)
		})
	}
}

// A terminal must not interpret or hide any character, and the value must survive a round trip.
func TestPrintJSONEscapesControlAndInvisibleCharacters(t *testing.T) {
	value := map[string]string{"a": "x\u202Ey\u200B\u009B\u007F\U000E0041<é日\n"}
	var b strings.Builder

	require.NoError(t, PrintJSON(&b, value))
	want := "{\n  \"a\": \"x\\u202ey\\u200b\\u009b\\u007f\\udb40\\udc41<é日\\n\"\n}\n"
	assert.Equal(t, b.String(), want)

	var read map[string]string
	err := json.Unmarshal([]byte(b.String()), &read)
	require.NoError(t, err)
	assert.Equal(t, read["a"], value["a"])
}
