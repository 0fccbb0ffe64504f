package script

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"strings"
	"sync/atomic"
)

// A Runner is the part of a connection that scripts need.
type Runner interface {
	EvalSha(ctx context.Context, sha string, keys, args []string) (any, error)
	Eval(ctx context.Context, src string, keys, args []string) (any, error)
}

// A Call has the keys and arguments for one run of a script.
type Call struct{ Keys, Args []string }

// An Eval runs a script on a connection that the caller has chosen.
type Eval func(ctx context.Context, s *Script, keys []string, args ...string) (any, error)

// An ErrorLine is an error of the server, as one line that begins with its code.
type ErrorLine interface {
	error
	Line() string
}

// A Script is one Lua script in the forms that different servers need. It is safe for concurrent use.
type Script struct {
	text           string
	shebang, plain form
	whenFull       *form // plain with allowOOM, or nil unless the script has the flag allow-oom

	wrapped atomic.Pointer[Script] // the last result of Inside
	wrapper string                 // that this script was made with
}

type form struct{ src, sha string }

func newForm(src string) form {
	sum := sha1.Sum([]byte(src))
	return form{src: src, sha: hex.EncodeToString(sum[:])}
}

// allowOOM stands in for the flag allow-oom before Redis 7. A full server checks only a script's first write, and accepts
// one that can't use memory. No hash in the first key has this field, and the error for another type is harmless.
const allowOOM = "redis.pcall('HDEL', KEYS[1], '')"

// New makes a script from the text of its file.
func New(text string) *Script {
	header := "#!lua"
	for line := range strings.Lines(text) {
		if flags, ok := strings.CutPrefix(line, "-- flags:"); ok {
			if flags = strings.TrimSpace(flags); flags != "" {
				header += " flags=" + flags
			}

			break
		}
	}

	// Servers before 7 replicate scripts as text unless told otherwise, and
	// refuse a write after TIME. Later ones ignore the call.
	plain := "redis.replicate_commands()\n" + text
	s := &Script{text: text, shebang: newForm(header + "\n" + text), plain: newForm(plain)}
	if strings.Contains(header, "allow-oom") {
		whenFull := newForm("redis.replicate_commands() " + allowOOM + "\n" + text)
		s.whenFull = &whenFull
	}

	return s
}

// Inside returns a script that runs wrapper, which may call s as the function body. It has the flags of s.
func (s *Script) Inside(wrapper string) *Script {
	wrapped := s.wrapped.Load()
	if wrapped == nil || wrapped.wrapper != wrapper {
		wrapped = New("local function body()\n" + s.text + "\nend\n" + wrapper)
		wrapped.wrapper = wrapper
		s.wrapped.Store(wrapped)
	}

	return wrapped
}

// Probe does nothing, and also runs when the server's memory is full.
var Probe = New("-- flags: allow-oom\nreturn 1")

// PingSource does nothing. A server treats it as the scripts of locks, unlike PING: a proxy forwards it by its key, and
// CLIENT PAUSE WRITE holds it up.
const PingSource = "return 1"

// WithFlag adds a flag to the line "-- flags:" of a script's text.
func WithFlag(text, flag string) string {
	head, rest, _ := strings.Cut(text, "-- flags:")
	flags, body, _ := strings.Cut(rest, "\n")
	return head + "-- flags: " + strings.Join(append(strings.Fields(flags), flag), ",") + "\n" + body
}

// A ShebangSupport remembers which form the server behind a connection accepts. The zero value is ready, and
// it is safe for concurrent use.
type ShebangSupport struct{ old atomic.Bool }

// Run runs the script through r. It sends one request if the server knows the script, two if it does
// not, and two more once if it accepts no shebang. A panic of the client is returned as a *PanicError.
func (s *Script) Run(ctx context.Context, r Runner, d *ShebangSupport, keys, args []string) (reply any, err error) {
	defer Recover(&err)

	if !d.old.Load() {
		reply, err = s.shebang.run(ctx, r, keys, args)
		if err == nil || !rejectsShebang(err) {
			return reply, err
		}

		d.old.Store(true)
	}

	// A script that was rejected for lack of memory has written nothing. Adding the write only then keeps it away from
	// healthy servers, replicas and read-only users.
	reply, err = s.plain.run(ctx, r, keys, args)
	if err != nil && s.whenFull != nil && Code(ErrorText(err)) == "OOM" {
		return s.whenFull.run(ctx, r, keys, args)
	}

	return reply, err
}

// Source returns the script in the form that every server accepts.
func (s *Script) Source() string { return s.plain.src }

// SHA returns the hash under which a server of this dialect knows the script after Run.
func (s *Script) SHA(d *ShebangSupport) string { return s.form(d.old.Load()).sha }

func (s *Script) form(old bool) *form {
	if old {
		return &s.plain
	}

	return &s.shebang
}

func (f *form) run(ctx context.Context, r Runner, keys, args []string) (any, error) {
	reply, err := r.EvalSha(ctx, f.sha, keys, args)
	if err != nil && IsScriptUnknown(ErrorText(err)) {
		return r.Eval(ctx, f.src, keys, args)
	}

	return reply, err
}

// rejectsShebang recognises the error of a server that takes the first line for Lua, or does not know
// its flags.
func rejectsShebang(err error) bool {
	l := ErrorText(err)
	return strings.Contains(l, "near '#'") || strings.Contains(l, "Invalid flag: ")
}

// ErrorText returns the text of the Redis error reply in err's chain, or "" if there is none.
func ErrorText(err error) string {
	var e ErrorLine
	if errors.As(err, &e) {
		return e.Line()
	}

	return ""
}
