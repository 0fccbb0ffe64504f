package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestSyntaxAcceptedByReleasesKeepsItsMeaning(t *testing.T) {
	for text, want := range map[string]string{ // the job's arguments, variables and directory
		"run: [tar, -cf, -, data, -]":                      "tar|-cf|-|data|-",
		"run: [rsync, a:, :, :b, host:]":                   "rsync|a:|:|:b|host:",
		"run: [echo, %Y, ?, a}, „b“]":                      "echo|%Y|?|a}|„b“",
		"run: [a,# one\n  'b'#two\n]#three":                "a|b",
		"run: [a,\n\tb\n\t]":                               "a|b",
		"run:\n[a, b]":                                     "a|b",
		"run:\n- a\n- ?\n- ,b\n- }":                        "a|?|,b|}",
		"run: [a] # M\xFCller \x1B\u2028b":                 "a",
		"run: [a, \x1Bc, '\f\u0085\u2028']":                "a|\x1Bc|\f\u0085\u2028",
		`run: ["\ud83d\ude00", "\\ud83d", '\ud83d\ude00']`: `😀|\ud83d|\ud83d\ude00`,
		`run: ["a, -, b:]", 'it''s # {a:b}']`:              "a, -, b:]|it's # {a:b}",

		"run: [a]\nenv:\n  A: ,\n  B: ?\n  C: “c”":               "a|A=,|B=?|C=“c”",
		"run: [a]\nenv:\n  \tA: b":                               "a|A=b",
		"run: [a]\nenv: {A:b,B:'c, d: e',C:1:2,D:http://a:80}":   "a|A=b|B=c, d: e|C=1:2|D=http://a:80",
		"run: [a]\nenv: {A: -, B: :, C: c:, D: error: d, E: e]}": "a|A=-|B=:|C=c:|D=error: d|E=e]",
		"run: [a]\nenv: {user:name: b}":                          "a|user:name=b",
		"run: [a]\ndir: 1e-3":                                    "a|1e-3",
		"run: [a]\ndir: 99999999999999999999":                    "a|99999999999999999999",

		"shell:\ndate":                                             "sh|-c|date",
		"shell: echo [a, -] {b:c}\td":                              "sh|-c|echo [a, -] {b:c}\td",
		"shell: curl\n  -H 'Accept: text/csv'\n  a\ndir: d":        "sh|-c|curl -H 'Accept: text/csv' a|d",
		"shell: | # \xFC\n   \n  # it's\n  {a:b}\n # \xFC\ndir: ,": "sh|-c|\n# it's\n{a:b}\n|,",
	} {
		t.Run(text, func(t *testing.T) {
			file := "schedule: s\njobs:\n- name: a\n  every: 1h\n  " + strings.ReplaceAll(text, "\n", "\n  ") + "\n"

			s, err := ParseSchedule([]byte(file), "x")

			require.NoError(t, err)
			job := s.Jobs[0]
			got := strings.TrimSuffix(strings.Join(slices.Concat(job.Args, job.Env), "|")+"|"+job.Dir, "|")
			assert.Equal(t, got, want)
		})
	}
}

func TestParseAcceptsFlowStyleWithoutSpaces(t *testing.T) {
	const text = `{job:j,batch:7,ttl:9s,mappings:[{keys:"p:{id}",table:p,create:true,key:{id:int64},` +
		`columns:{n:{type:text,nulls:[-]}}}]}`

	f, err := Parse([]byte(text), "x")

	require.NoError(t, err)
	m := f.Mappings[0]
	assert.Equal(t, f.Batch, 7)
	assert.Equal(t, f.TTL, 9*time.Second)
	assert.Equal(t, m.Keys, "p:{id}")
	assert.True(t, m.Create, "create:true must be parsed")
	assert.Equal(t, m.Key[0].Type, "int64")
	assert.SliceEqual(t, m.Columns[0].Nulls, []string{"-"})
}
