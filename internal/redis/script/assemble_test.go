package script_test

import (
	"testing"
	"testing/fstest"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestText(t *testing.T) {
	for name, tt := range map[string]struct{ source, want string }{
		"name and flags":         {"-- demo: a script.\n-- flags: allow-oom\n-- note: more\nf()\n", "-- demo: \n-- flags: allow-oom\n\nf()\n"},
		"no name":                {"-- A wrapper.\n-- note: more\nf()\n", "\n\nf()\n"},
		"indentation":            {"do\n  f()\n\n\t-- why\nend", "do\nf()\n\n\nend\n"},
		"trailing comment":       {"f(1 - -1) -- it's -- two\n", "f(1 - -1)\n"},
		"dashes in strings":      {`f('--', " -- ") -- why`, `f('--', " -- ")` + "\n"},
		"the other quote":        {`f("'", '"--') -- why`, `f("'", '"--')` + "\n"},
		"escaped quote":          {`f('\'--') -- why`, `f('\'--')` + "\n"},
		"escaped backslash":      {`f('\\') -- why`, `f('\\')` + "\n"},
		"include on line 1":      {"-- include: inner.lua\nf()\n", "inner()\nf()\n"},
		"nested include":         {"do\n  -- include: outer.lua\nend\n", "do\n\n\ninner()\nouter()\nend\n"},
		"include within a line":  {"f('-- include: inner.lua')\n", "f('-- include: inner.lua')\n"},
		"Windows line separator": {"f()\r\n-- include: inner.lua\r\n", "f()\ninner()\n"},
	} {
		files := fstest.MapFS{
			"lua/demo.lua":  {Data: []byte(tt.source)},
			"lua/outer.lua": {Data: []byte("-- outer: a script.\n-- flags: no-writes\n-- include: inner.lua\nouter()\n")},
			"lua/inner.lua": {Data: []byte("  inner() -- why")},
		}
		assert.Equal(t, script.Text(files, "demo"), tt.want, name)
	}
}
