package script_test

import (
	"testing"
	"testing/fstest"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTextStripsCommentsAndExpandsIncludes(t *testing.T) {
	const outer = "-- outer: a script.\n-- flags: no-writes\n-- include: inner.lua\nouter()\n"
	for name, tt := range map[string]struct{ source, want string }{
		"name and flags": {
			source: "-- demo: a script.\n-- flags: allow-oom\n-- note: more\nf()\n",
			want:   "-- demo: \n-- flags: allow-oom\n\nf()\n",
		},
		"no name":           {source: "-- A wrapper.\n-- note: more\nf()\n", want: "\n\nf()\n"},
		"indentation":       {source: "do\n  f()\n\n\t-- why\nend", want: "do\nf()\n\n\nend\n"},
		"trailing comment":  {source: "f(1 - -1) -- it's -- two\n", want: "f(1 - -1)\n"},
		"dashes in strings": {source: `f('--', " -- ") -- why`, want: `f('--', " -- ")` + "\n"},
		"the other quote":   {source: `f("'", '"--') -- why`, want: `f("'", '"--')` + "\n"},
		"escaped quote":     {source: `f('\'--') -- why`, want: `f('\'--')` + "\n"},
		"escaped backslash": {source: `f('\\') -- why`, want: `f('\\')` + "\n"},
		"include on line 1": {source: "-- include: inner.lua\nf()\n", want: "inner()\nf()\n"},
		"nested include":    {source: "do\n  -- include: outer.lua\nend\n", want: "do\n\n\ninner()\nouter()\nend\n"},
		"quoted include":    {source: "f('-- include: inner.lua')\n", want: "f('-- include: inner.lua')\n"},
		"CRLF":              {source: "f()\r\n-- include: inner.lua\r\n", want: "f()\ninner()\n"},
	} {
		t.Run(name, func(t *testing.T) {
			files := fstest.MapFS{
				"lua/demo.lua":  {Data: []byte(tt.source)},
				"lua/outer.lua": {Data: []byte(outer)},
				"lua/inner.lua": {Data: []byte("  inner() -- why")},
			}

			assert.Equal(t, script.Text(files, "demo"), tt.want)
		})
	}
}
