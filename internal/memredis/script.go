package memredis

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// A Script is a compiled Lua script. It is immutable.
type Script struct {
	Name string // from its first comment of the form "-- name: ", or ""
	SHA  string // as EVALSHA takes it

	code *lua.FunctionProto
	err  error // why there is no code
}

// Simulations make thousands of servers, and compiling a script or starting an interpreter costs as much
// as many requests. So all servers share both.
var (
	compiled sync.Map                      // *Script by source
	idle     = make(chan *interpreter, 16) // a sync.Pool would drop every fourth one under the race detector
)

var scriptName = regexp.MustCompile(`(?m)^-- ([a-z-]+): `)

// Compile returns the script for a source. A mistake in the source is reported when it runs.
func Compile(source string) *Script {
	if script, found := compiled.Load(source); found {
		return script.(*Script)
	}

	sum := sha1.Sum([]byte(source))
	script := &Script{SHA: hex.EncodeToString(sum[:])}
	if match := scriptName.FindStringSubmatch(source); match != nil {
		script.Name = match[1]
	}

	text := source
	if strings.HasPrefix(text, "#!lua") {
		text = "--" + text
	}

	chunk, err := parse.Parse(strings.NewReader(text), "user_script")
	if script.err = err; err == nil {
		script.code, script.err = lua.Compile(chunk, "user_script")
	}

	compiled.Store(source, script)
	return script
}

// Run runs a script. Its reply and its error are those of a lockkeeper.Conn.
func (s *Server) Run(script *Script, keys, args []string) (any, error) {
	if script.err != nil {
		return nil, refusal("ERR Error compiling script: " + script.err.Error()).toError()
	}

	in := takeInterpreter()
	defer in.putBack()

	in.server, s.now = s, s.clock()
	in.G.Global.RawSetString("KEYS", toTable(in.LState, keys))
	in.G.Global.RawSetString("ARGV", toTable(in.LState, args))
	in.Push(in.NewFunctionFromProto(script.code))
	if raised, ok := errors.AsType[*lua.ApiError](in.PCall(0, 1, nil)); ok {
		if _, err := fromLua(raised.Object); err != nil {
			return nil, err
		}

		return nil, refusal("ERR " + raised.Object.String()).toError()
	}

	return fromLua(in.Get(-1))
}

// An interpreter runs one script at a time.
type interpreter struct {
	*lua.LState
	server *Server
}

func takeInterpreter() *interpreter {
	select {
	case in := <-idle:
		return in
	default:
		return newInterpreter()
	}
}

func (in *interpreter) putBack() {
	in.server = nil
	in.SetTop(0)
	select {
	case idle <- in:
	default:
	}
}

// prelude completes the environment that Redis gives to scripts.
const prelude = `
function redis.error_reply(line) return {err = line} end
function redis.status_reply(line) return {ok = line} end
function redis.replicate_commands() return true end
dofile, loadfile, module, print, require = nil
setmetatable(_G, {
  __index = function(_, name) error("Script attempted to access nonexistent global variable '" .. name .. "'") end,
  __newindex = function(_, name) error("Script attempted to create global variable '" .. name .. "'") end
})`

func newInterpreter() *interpreter {
	in := &interpreter{LState: lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: 64, RegistrySize: 256, RegistryGrowStep: 1 << 13, RegistryMaxSize: 1 << 24,
	})}
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		in.Push(in.NewFunction(open))
		in.Call(0, 0)
	}

	in.SetGlobal("redis", in.SetFuncs(in.NewTable(), map[string]lua.LGFunction{
		"call":  func(*lua.LState) int { return in.callCommand(true) },
		"pcall": func(*lua.LState) int { return in.callCommand(false) },
		"sha1hex": func(vm *lua.LState) int {
			sum := sha1.Sum([]byte(vm.ToString(1)))
			vm.Push(lua.LString(hex.EncodeToString(sum[:])))
			return 1
		},
	}))
	mendLibrary(in.LState)
	in.Push(in.NewFunctionFromProto(Compile(prelude).code))
	in.Call(0, 0)
	return in
}

// callCommand is redis.call, which raises an error reply, or redis.pcall, which returns it.
func (in *interpreter) callCommand(raises bool) int {
	words := make([]string, max(1, in.GetTop()))
	for i := range words {
		if n, isNumber := in.Get(i + 1).(lua.LNumber); isNumber {
			words[i] = formatFloat(float64(n))
		} else {
			words[i] = in.CheckString(i + 1)
		}
	}

	reply := in.server.execute(words[0], words[1:])
	in.Push(toLua(in.LState, reply))
	if _, refused := reply.(refusal); refused && raises {
		// LState.Error would detach all closures from their variables, also in the code that catches the error.
		in.Panic(in.LState)
	}

	return 1
}

var formatVerb = regexp.MustCompile(`%[-+ #.\d]*.`)

// mendLibrary replaces the functions in which gopher-lua differs from Lua 5.1.
func mendLibrary(vm *lua.LState) {
	wrap := func(table lua.LValue, name string, wrapper func(original lua.LGFunction) int) {
		original := vm.GetField(table, name).(*lua.LFunction).GFunction
		vm.SetField(table, name, vm.NewFunction(func(*lua.LState) int { return wrapper(original) }))
	}
	// Lua reads exponents, nan, and integers of more than 64 bits.
	wrap(vm.G.Global, "tonumber", func(original lua.LGFunction) int {
		if text, isText := vm.Get(1).(lua.LString); isText && vm.GetTop() == 1 && !strings.Contains(string(text), "_") {
			if f, err := strconv.ParseFloat(string(text), 64); !errors.Is(err, strconv.ErrSyntax) {
				vm.Replace(1, lua.LNumber(f))
			}
		}

		return original(vm)
	})
	// Lua converts a string where the format asks for a number.
	wrap(vm.GetGlobal("string"), "format", func(original lua.LGFunction) int {
		for i, verb := range formatVerb.FindAllString(strings.ReplaceAll(vm.CheckString(1), "%%", ""), -1) {
			if !strings.ContainsAny(verb, "sq") {
				vm.Replace(i+2, vm.CheckNumber(i+2))
			}
		}

		return original(vm)
	})
	// Without a match, Lua returns nil. The original pushes that, but says that it returns no value.
	wrap(vm.GetGlobal("string"), "match", func(original lua.LGFunction) int { return max(1, original(vm)) })
}

// toLua converts the reply of a command.
func toLua(vm *lua.LState, reply any) lua.LValue {
	switch reply := reply.(type) {
	case string:
		return lua.LString(reply)
	case int:
		return lua.LNumber(reply)
	case int64:
		return lua.LNumber(reply)
	case bool:
		if reply {
			return lua.LNumber(1)
		}

		return lua.LNumber(0)
	case []string:
		return toTable(vm, reply)
	case []any:
		return toTable(vm, reply)
	case status:
		return tableWith(vm, "ok", string(reply))
	case refusal:
		return tableWith(vm, "err", string(reply))
	}

	return lua.LFalse
}

func toTable[T any](vm *lua.LState, items []T) *lua.LTable {
	table := vm.CreateTable(len(items), 0)
	for _, item := range items {
		table.Append(toLua(vm, item))
	}

	return table
}

func tableWith(vm *lua.LState, field, text string) *lua.LTable {
	table := vm.CreateTable(0, 1)
	table.RawSetString(field, lua.LString(text))
	return table
}

// fromLua converts the result of a script.
func fromLua(v lua.LValue) (any, error) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), nil
	case lua.LNumber:
		return int64(v), nil
	case lua.LBool:
		if v {
			return int64(1), nil
		}
	case *lua.LTable:
		if line, found := v.RawGetString("err").(lua.LString); found {
			return nil, refusal(line).toError()
		}

		if line, found := v.RawGetString("ok").(lua.LString); found {
			return string(line), nil
		}

		list := make([]any, 0, v.Len())
		for i := 1; v.RawGetInt(i) != lua.LNil; i++ {
			item, err := fromLua(v.RawGetInt(i))
			if err != nil {
				return nil, err
			}

			list = append(list, item)
		}

		return list, nil
	}

	return nil, nil
}
