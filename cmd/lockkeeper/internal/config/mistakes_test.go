package config

import (
	"strings"
	"testing"
)

// TestMistakes: what people often write has an error with the remedy, at its place.
func TestMistakes(t *testing.T) {
	const job = "schedule: s\ntimezone: UTC\njobs:\n  - name: a\n    shell: date\n"
	for _, tt := range []struct{ text, want string }{
		{job + "    cron: * 2 * * *", `6:11: cron: what begins with * or @ has to be in quotes: "* 2 * * *"`},
		{job + "    cron: @daily # at night", `6:11: cron: what begins with * or @ has to be in quotes: "@daily"`},
		{job + "\tevery: 5m", "6:1: a tab in the indentation; use spaces"},
		{job + "  \tevery: 5m", "6:3: a tab in the indentation; use spaces"},
		{job + "    every: “5m”", `6:12: “ is a letter for YAML; write " instead`},
		{job + "    “every”: 5m", `6:5: a curly quote; write " instead`},
		{job + "\u00A0\u00A0\u00A0\u00A0every: 5m", "a no-break space, as web pages have it; replace it with a usual space"},
		{job + "    every:\u00A05m", "6:5: a no-break space, as web pages have it; replace it with a usual space"},
		{job + "    every: 5m\u00A0", "6:12: a no-break space at the beginning or end of a value"},
		{job + "    every:5m", "6:5: every: a space is missing after the colon"},
		{job + "    every:5m\n    leader: true", "6:5: every: a space is missing after the colon"},
		{"schedule:s\n" + job[12:], "1:1: schedule: a space is missing after the colon"},
		{job + "    every: 5m\n    every: 6m", `7:5: "every" is there twice, first in line 6; delete one of them`},
		{job + "    every: 5m\n    leader: yes", "7:13: leader: text, where true or false belongs; write true"},
		{job + "    every: 5m\n    leader: Off", "7:13: leader: text, where true or false belongs; write false"},
		{job + "    every: 5m\n---\n" + job, "8:1: a second document: a file has one"},
		{job + "    every: 5m\n    dir: \"C:\\jobs\"", `7:10: in double quotes \ begins a special character; write \\, or use single quotes`},
		{job + "    every: 5m\n    dir: \"C:\\Users\"", `7:10: in double quotes \ begins a special character; write \\, or use single quotes`},
		{job + "    every: 5m\n    dir: 'it's'", "7:14: dir: text after the closing quote"},
		{job + "    every: 5m\n    dir: \"/srv", "7:10: a quote that is not closed"},
		{job + "    every: 5m\n    run: [date", "7:10: a [ that is not closed"},
		{job + "    every: 5m\n    dir: a: b", "7:11: dir: a value with a colon and a space has to be in quotes"},
		{job + "    every: 5m\n    shell: [ -f x ] && echo y", "7:21: shell: a value that begins with [ has to be in quotes"},
		{job + "  – name: b\n    every: 5m", "– is a dash of a word processor; write - instead"},
		{"schedule: s\njobs:\n  – name: a", "3:3: – is a dash of a word processor; write - instead"},
		{job + "    every: 5m\n    dir: {id}", `7:10: dir: "key: value" lines, where text belongs; if it is one, put it in quotes`},
		{job + "    every: 1d", `6:12: every: "1d" is no time; write 24h`},
		{job + "    every: 2w", `6:12: every: "2w" is no time; write 336h`},
		{job + "    every: 5m\n   leader: true", "7:4: this does not belong here; is the line indented like those that it belongs to?"},
		{job + "    every: 5m # \xFC\n    dir: \"a: # \xFC\"", "7:16: the byte 0xFC is not UTF-8"},
		{job + "    every: 5m\n    dir: |\n      # \xFC", "8:9: the byte 0xFC is not UTF-8"},
		{job + "    every: 5m\n    env: {A:-,\n      B:%d:, A:c}", `8:14: "A" is there twice, first in line 7`},
		{job + "    every: 5m\n    env: {A: b\n      C: d}", "7:10: a { that is not closed"},
		{job + "    every: 5m\n    on_failure: [\n      - a\n      - b]", "8:7: "},
		{job + "    every: 5m\n    on_failure: [“mail”, ann]", "7:18: “ is a letter for YAML"},
		{job + "      - name: b", "6:13: this does not belong here"},
		{"schedule: s\ntimezone: UTC\njobs:\n  - name: a\n    shell: date\n\"    cron: \"\"* 2 * * *\"\"\"", "6:1: a line of a spreadsheet's CSV file; write the file in a text editor"},
		{"schedule: s,\njobs:,\n  - name: a,", "2:1: a line of a spreadsheet's CSV file"},
		{"schedule; s;;\njobs;;;\n  - name; a;;", "1:1: a line of a spreadsheet's CSV file"},
		{"```yaml\n" + job + "```", "1:1: a line of Markdown; delete it"},
		{"MAILTO=ann\n*/5 * * * * date", "1:1: a crontab, and not YAML; "},
		{"# at night\n30 2 1,15 JAN-MAR ? root echo: x\n", "1:1: a crontab, and not YAML; "},
		{"@daily date", "1:1: a crontab, and not YAML; "},
		{"job: players\nmappings: []", "1:1: the file of a flush, and not of a schedule; see lockkeeper flush --help"},
	} {
		_, err := ParseSchedule([]byte(tt.text), "x")
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s\ngot  %v\nwant %s", tt.text, err, tt.want)
		}
	}
	for _, text := range []string{
		job + "    every: 5m\n    dir: \"“srv”\"", job + "    every: 5m\n    env: {A: a “b”, on: no, C: \"\\u001B\"}",
		job + "    every: 5m\n    dir: 08", job + "    every: 5m\n    dir: 12e4",
		"---\n" + job + "    every: 5m\n---\n", job + "    every: 5m\n    env: {FORMAT: %Y-%m, DAY: 2026-12-01, URL: http://a:80/?b=c}",
	} {
		if _, err := ParseSchedule([]byte(text), "x"); err != nil {
			t.Errorf("%s\n%v", text, err)
		}
	}
}
