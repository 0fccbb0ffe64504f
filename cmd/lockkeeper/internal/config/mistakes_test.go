package config

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Each error gives the position and the fix.
func TestParseScheduleExplainsCommonMistakes(t *testing.T) {
	const job = "schedule: s\ntimezone: UTC\njobs:\n  - name: a\n    shell: date\n"
	for _, tt := range []struct{ text, want string }{
		{text: job + "    cron: * 2 * * *",
			want: `6:11: cron: an expression that begins with * or @ must be quoted: "* 2 * * *"`},
		{text: job + "    cron: @daily # at night",
			want: `6:11: cron: an expression that begins with * or @ must be quoted: "@daily"`},
		{text: job + "    run: [date, >, log]", want: `run: > needs a shell; replace "run" with "shell"`},
		{text: job + "    on_failure: [date, |, wc]", want: "on_failure: | needs a shell"},
		{text: job + "\tevery: 5m", want: "6:1: YAML can't be indented with tabs; use spaces"},
		{text: job + "  \tevery: 5m", want: "6:3: YAML can't be indented with tabs; use spaces"},
		{text: job + "    every: “5m”", want: `6:12: YAML doesn't treat “ as a quote; use " instead`},
		{text: job + "    “every”: 5m", want: `6:5: unexpected curly quote; use " instead`},
		{text: job + "\u00A0\u00A0\u00A0\u00A0every: 5m",
			want: "unexpected non-breaking space; replace it with a regular space"},
		{text: job + "    every:\u00A05m", want: "6:5: unexpected non-breaking space; replace it with a regular space"},
		{text: job + "    every: 5m\u00A0", want: "6:12: the value begins or ends with a non-breaking space"},
		{text: job + "    every:5m", want: "6:5: every: a space is missing after the colon"},
		{text: job + "    every:5m\n    leader: true", want: "6:5: every: a space is missing after the colon"},
		{text: "schedule:s\n" + strings.TrimPrefix(job, "schedule: s\n"),
			want: "1:1: schedule: a space is missing after the colon"},
		{text: job + "    every: 5m\n    every: 6m",
			want: `7:5: duplicate key "every", first set on line 6; remove one of them`},
		{text: job + "    every: 5m\n    leader: yes",
			want: "7:13: leader: expected true or false, got a string; use true"},
		{text: job + "    every: 5m\n    leader: Off",
			want: "7:13: leader: expected true or false, got a string; use false"},
		{text: job + "    every: 5m\n---\n" + job, want: "8:1: only one YAML document is allowed per file"},
		{text: job + "    every: 5m\n    dir: \"C:\\jobs\"",
			want: `7:10: invalid escape sequence in double quotes; use \\ for a backslash`},
		{text: job + "    every: 5m\n    dir: \"C:\\Users\"",
			want: `7:10: invalid escape sequence in double quotes; use \\ for a backslash`},
		{text: job + "    every: 5m\n    dir: 'it's'", want: "7:14: dir: unexpected text after the closing quote"},
		{text: job + "    every: 5m\n    dir: \"/srv", want: "7:10: missing closing quote"},
		{text: job + "    every: 5m\n    run: [date", want: "7:10: missing closing ]"},
		{text: job + "    every: 5m\n    dir: a: b",
			want: "7:11: dir: a value with a colon and a space must be quoted"},
		{text: job + "    every: 5m\n    shell: [ -f x ] && echo y",
			want: "7:21: shell: a value that begins with [ must be quoted"},
		{text: job + "  – name: b\n    every: 5m", want: "– is a typographic dash; use - instead"},
		{text: "schedule: s\njobs:\n  – name: a", want: "3:3: – is a typographic dash; use - instead"},
		{text: job + "    every: 5m\n    dir: {id}",
			want: `7:10: dir: expected a string, got "key: value" pairs; put the value in quotes`},
		{text: job + "    every: 1d", want: `6:12: every: invalid duration "1d"; use a value such as 24h`},
		{text: job + "    every: 2w", want: `6:12: every: invalid duration "2w"; use a value such as 336h`},
		{text: job + "    every: 5m\n   leader: true",
			want: "7:4: unexpected content; check the indentation of this line"},
		{text: job + "    every: 5m # \xFC\n    dir: \"a: # \xFC\"", want: "7:16: invalid UTF-8 byte 0xFC"},
		{text: job + "    every: 5m\n    dir: |\n      # \xFC", want: "8:9: invalid UTF-8 byte 0xFC"},
		{text: job + "    every: 5m\n    env: {A: a,\n      B: b, A: c}",
			want: `8:13: duplicate key "A", first set on line 7`},
		{text: job + "    every: 5m\n    env: {A: b\n      C: d}", want: "7:10: missing closing }"},
		{text: job + "    every: 5m\n    on_failure: [\n      - a\n      - b]", want: "8:7: "},
		{text: job + "    every: 5m\n    on_failure: [“mail”, ann]", want: "7:18: YAML doesn't treat “ as a quote"},
		{text: job + "      - name: b", want: "6:13: unexpected content"},
		{text: "schedule: s\ntimezone: UTC\njobs:\n  - name: a\n    shell: date\n\"    cron: \"\"* 2 * * *\"\"\"",
			want: "6:1: this line looks like a CSV export; remove the extra quotes and commas in a text editor"},
		{text: "schedule: s,\njobs:,\n  - name: a,", want: "2:1: this line looks like a CSV export"},
		{text: "schedule; s;;\njobs;;;\n  - name; a;;", want: "1:1: this line looks like a CSV export"},
		{text: "```yaml\n" + job + "```", want: "1:1: unexpected Markdown code fence; remove this line"},
		{text: "MAILTO=ann\n*/5 * * * * date", want: "1:1: this is a crontab, not YAML; "},
		{text: "# at night\n30 2 1,15 JAN-MAR ? root echo: x\n", want: "1:1: this is a crontab, not YAML; "},
		{text: "@daily date", want: "1:1: this is a crontab, not YAML; "},
		{text: "job: players\nmappings: []",
			want: "1:1: this is a flush config file, not a schedule file; see lockkeeper flush --help"},
	} {
		t.Run(strings.TrimPrefix(tt.text, job), func(t *testing.T) {
			_, err := ParseSchedule([]byte(tt.text), "x")
			assert.ErrorContains(t, err, tt.want)
		})
	}

	// These only resemble mistakes.
	for _, text := range []string{
		job + "    every: 5m\n    dir: \"“srv”\"",
		job + "    every: 5m\n    env: {A: a “b”, on: no, C: \"\\u001B\"}",
		job + "    every: 5m\n    dir: 08",
		job + "    every: 5m\n    dir: 12e4",
		"---\n" + job + "    every: 5m\n---\n",
		job + "    every: 5m\n    env: {FORMAT: +%Y-%m, DAY: 2026-12-01, URL: http://a:80/?b=c}",
	} {
		_, err := ParseSchedule([]byte(text), "x")
		assert.NoError(t, err, text)
	}
}

func TestParseLocatesFullWidthColon(t *testing.T) {
	const file = `job: j

# 注意, note：a comment
interval: 1s
mappings:
  - keys: "a, b：{id}"
    absent: null
    table: p
    key: {id: int64}
    columns:
      m: {type: int64}
      n: int64
  - {keys: "q:{id}", absent: null, table: q, key: {id: int64}, columns: {n: int64, o: {type: text}}}
`
	_, err := Parse([]byte(file), "x")
	require.NoError(t, err)

	for _, colon := range regexp.MustCompile(`(?m): |:$`).FindAllStringIndex(file, -1) {
		before, after := file[:colon[0]], file[colon[1]:]
		line := strings.Count(before, "\n") + 1
		want := regexp.MustCompile(fmt.Sprintf(`x:%d:\d+: unexpected full-width colon`, line))
		t.Run(fmt.Sprintf("line %d", line), func(t *testing.T) {
			for _, typo := range []string{"：", "： "} {
				_, err := Parse([]byte(before+typo+after), "x")

				assert.True(t, want.MatchString(fmt.Sprint(err)), "the error must locate the colon", err)
			}
		})
	}

	t.Run("in a value or comment", func(t *testing.T) {
		_, err := Parse([]byte(file+`tll: "a, b：c" # d, e：f`), "x")

		assert.ErrorContains(t, err, `unknown key "tll"`)
	})
}

func TestMappingSettingAmongColumns(t *testing.T) {
	const mapping = "job: j\nmappings:\n  - keys: likes:{id}\n    source: set\n    table: posts\n    write: update\n" +
		"    key: {id: int64}\n"
	for name, columns := range map[string]string{
		"under a column":   "{likes: {type: int64, count: true}}",
		"next to a column": "{likes: int64, count: true}",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse([]byte(mapping+"    columns: "+columns), "x")

			assert.ErrorContains(t, err, "count is a setting of the mapping")
			assert.NotContains(t, fmt.Sprint(err), "\n", "other errors would be misleading")
		})
	}

	t.Run("column named count", func(t *testing.T) {
		_, err := Parse([]byte(mapping+"    count: true\n    missing: zero\n    columns: {count: int64}"), "x")

		assert.NoError(t, err)
	})
}
