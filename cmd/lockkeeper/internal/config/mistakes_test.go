package config

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// TestMistakes: what people often write has an error with the remedy, at its place.
func TestMistakes(t *testing.T) {
	const job = "schedule: s\ntimezone: UTC\njobs:\n  - name: a\n    shell: date\n"
	for _, tt := range []struct{ text, want string }{
		{job + "    cron: * 2 * * *", `6:11: cron: an expression that begins with * or @ must be quoted: "* 2 * * *"`},
		{job + "    cron: @daily # at night", `6:11: cron: an expression that begins with * or @ must be quoted: "@daily"`},
		{job + "\tevery: 5m", "6:1: YAML can't be indented with tabs; use spaces"},
		{job + "  \tevery: 5m", "6:3: YAML can't be indented with tabs; use spaces"},
		{job + "    every: “5m”", `6:12: YAML doesn't treat “ as a quote; use " instead`},
		{job + "    “every”: 5m", `6:5: unexpected curly quote; use " instead`},
		{job + "\u00A0\u00A0\u00A0\u00A0every: 5m", "unexpected non-breaking space; replace it with a regular space"},
		{job + "    every:\u00A05m", "6:5: unexpected non-breaking space; replace it with a regular space"},
		{job + "    every: 5m\u00A0", "6:12: the value begins or ends with a non-breaking space"},
		{job + "    every:5m", "6:5: every: a space is missing after the colon"},
		{job + "    every:5m\n    leader: true", "6:5: every: a space is missing after the colon"},
		{"schedule:s\n" + job[12:], "1:1: schedule: a space is missing after the colon"},
		{job + "    every: 5m\n    every: 6m", `7:5: duplicate key "every", first set on line 6; remove one of them`},
		{job + "    every: 5m\n    leader: yes", "7:13: leader: expected true or false, got a string; use true"},
		{job + "    every: 5m\n    leader: Off", "7:13: leader: expected true or false, got a string; use false"},
		{job + "    every: 5m\n---\n" + job, "8:1: only one YAML document is allowed per file"},
		{job + "    every: 5m\n    dir: \"C:\\jobs\"", `7:10: invalid escape sequence in double quotes; use \\ for a backslash`},
		{job + "    every: 5m\n    dir: \"C:\\Users\"", `7:10: invalid escape sequence in double quotes; use \\ for a backslash`},
		{job + "    every: 5m\n    dir: 'it's'", "7:14: dir: unexpected text after the closing quote"},
		{job + "    every: 5m\n    dir: \"/srv", "7:10: missing closing quote"},
		{job + "    every: 5m\n    run: [date", "7:10: missing closing ]"},
		{job + "    every: 5m\n    dir: a: b", "7:11: dir: a value with a colon and a space must be quoted"},
		{job + "    every: 5m\n    shell: [ -f x ] && echo y", "7:21: shell: a value that begins with [ must be quoted"},
		{job + "  – name: b\n    every: 5m", "– is a typographic dash; use - instead"},
		{"schedule: s\njobs:\n  – name: a", "3:3: – is a typographic dash; use - instead"},
		{job + "    every: 5m\n    dir: {id}", `7:10: dir: expected a string, got "key: value" pairs; put the value in quotes`},
		{job + "    every: 1d", `6:12: every: invalid duration "1d"; use a value such as 24h`},
		{job + "    every: 2w", `6:12: every: invalid duration "2w"; use a value such as 336h`},
		{job + "    every: 5m\n   leader: true", "7:4: unexpected content; check the indentation of this line"},
		{job + "    every: 5m # \xFC\n    dir: \"a: # \xFC\"", "7:16: invalid UTF-8 byte 0xFC"},
		{job + "    every: 5m\n    dir: |\n      # \xFC", "8:9: invalid UTF-8 byte 0xFC"},
		{job + "    every: 5m\n    env: {A:-,\n      B:%d:, A:c}", `8:14: duplicate key "A", first set on line 7`},
		{job + "    every: 5m\n    env: {A: b\n      C: d}", "7:10: missing closing }"},
		{job + "    every: 5m\n    on_failure: [\n      - a\n      - b]", "8:7: "},
		{job + "    every: 5m\n    on_failure: [“mail”, ann]", "7:18: YAML doesn't treat “ as a quote"},
		{job + "      - name: b", "6:13: unexpected content"},
		{"schedule: s\ntimezone: UTC\njobs:\n  - name: a\n    shell: date\n\"    cron: \"\"* 2 * * *\"\"\"", "6:1: this line looks like a CSV export; remove the extra quotes and commas in a text editor"},
		{"schedule: s,\njobs:,\n  - name: a,", "2:1: this line looks like a CSV export"},
		{"schedule; s;;\njobs;;;\n  - name; a;;", "1:1: this line looks like a CSV export"},
		{"```yaml\n" + job + "```", "1:1: unexpected Markdown code fence; remove this line"},
		{"MAILTO=ann\n*/5 * * * * date", "1:1: this is a crontab, not YAML; "},
		{"# at night\n30 2 1,15 JAN-MAR ? root echo: x\n", "1:1: this is a crontab, not YAML; "},
		{"@daily date", "1:1: this is a crontab, not YAML; "},
		{"job: players\nmappings: []", "1:1: this is a flush config file, not a schedule file; see lockkeeper flush --help"},
	} {
		_, err := ParseSchedule([]byte(tt.text), "x")
		assert.ErrorContains(t, err, tt.want, tt.text)
	}
	for _, text := range []string{
		job + "    every: 5m\n    dir: \"“srv”\"", job + "    every: 5m\n    env: {A: a “b”, on: no, C: \"\\u001B\"}",
		job + "    every: 5m\n    dir: 08", job + "    every: 5m\n    dir: 12e4",
		"---\n" + job + "    every: 5m\n---\n", job + "    every: 5m\n    env: {FORMAT: %Y-%m, DAY: 2026-12-01, URL: http://a:80/?b=c}",
	} {
		_, err := ParseSchedule([]byte(text), "x")
		assert.NoError(t, err, text)
	}
}
