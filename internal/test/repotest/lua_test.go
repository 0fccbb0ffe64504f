package repotest_test

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	lua "github.com/yuin/gopher-lua"
	luaparse "github.com/yuin/gopher-lua/parse"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// luaGlobals are the globals that a script may read. Redis has more, but lockkeepertest must run the scripts too.
var luaGlobals = strings.Fields(`KEYS ARGV redis math string table
	assert error ipairs next pairs pcall select tonumber tostring type unpack`)

// luaWrappers are the files for Script.Inside.
var luaWrappers = []string{"internal/redis/replication/lua/replicas.lua", "internal/redis/replication/lua/server.lua"}

var luaInclude = regexp.MustCompile(`(?m)^\s*-- include: (\S+)$`)

// Redis rejects an undefined global only when its line runs, possibly after the script's first writes.
func TestScriptsUseNoUndefinedGlobals(t *testing.T) {
	files := readTree(t, os.DirFS("."))
	var luaFiles []string
	isInclude := make(map[string]bool)
	for name, text := range files {
		if path.Ext(name) != ".lua" {
			continue
		}
		luaFiles = append(luaFiles, name)
		for _, match := range luaInclude.FindAllStringSubmatch(text, -1) {
			isInclude[path.Join(path.Dir(name), match[1])] = true
		}
	}
	require.NotEqual(t, len(luaFiles), 0, "found no Lua files")

	for _, name := range luaFiles {
		isScript := !isInclude[name] || strings.Contains(files[name], "\n-- flags:") // a batch includes a whole script
		if !isScript {
			continue
		}
		t.Run(name, func(t *testing.T) {
			for _, source := range assembleVariants(name) {
				assert.Len(t, undefinedGlobals(t, source), 0, "undefined globals")
			}
		})
	}
}

// assembleVariants returns each form in which a script is sent.
func assembleVariants(file string) []string {
	dir, name, _ := strings.Cut(strings.TrimSuffix(file, ".lua"), "/lua/")
	if dir == "internal/lock/lockproto" {
		return []string{
			lockproto.Settings{FenceTTL: time.Hour}.Text(name),
			lockproto.Settings{FenceTTL: time.Hour, FailoverPause: time.Second}.Text(name),
		}
	}
	text := script.Text(os.DirFS(dir), name)
	if slices.Contains(luaWrappers, file) {
		text = script.Probe.Inside(text).Source()
	}
	return []string{text}
}

// undefinedGlobals returns the globals that a script assigns, and those that it reads apart from luaGlobals.
func undefinedGlobals(t *testing.T, source string) []string {
	t.Helper()
	chunk, err := luaparse.Parse(strings.NewReader(source), "script")
	require.NoError(t, err)
	main, err := lua.Compile(chunk, "script")
	require.NoError(t, err)

	const opcodeShift, constantMask = 26, 1<<18 - 1 // see gopher-lua's opcode.go
	var names []string
	functions := []*lua.FunctionProto{main}
	for i := 0; i < len(functions); i++ {
		function := functions[i]
		functions = append(functions, function.FunctionPrototypes...)
		for _, instruction := range function.Code {
			opcode := int(instruction >> opcodeShift)
			if opcode != lua.OP_GETGLOBAL && opcode != lua.OP_SETGLOBAL {
				continue
			}
			name := function.Constants[instruction&constantMask].String()
			if opcode == lua.OP_SETGLOBAL || !slices.Contains(luaGlobals, name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func TestLuaCheckDetectsUndefinedGlobals(t *testing.T) {
	for name, tt := range map[string]struct {
		source string
		want   []string
	}{
		"locals and built-ins":     {source: "local key = KEYS[1] return redis.call('GET', key)"},
		"assignment without local": {source: "count = 1", want: []string{"count"}},
		"assignment to a built-in": {source: "type = 'hash'", want: []string{"type"}},
		"use outside the block":    {source: "if ARGV[1] then local n = 1 end return n", want: []string{"n"}},
		"typo in a nested function": {
			source: "local key local function f() return function() return kye end end", want: []string{"kye"},
		},
		"use before the declaration": {
			source: "local function f() return g() end local function g() end", want: []string{"g"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			assert.SliceEqual(t, undefinedGlobals(t, tt.source), tt.want)
		})
	}
}
