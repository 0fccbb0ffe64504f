package rights

import (
	"context"
	"embed"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// trials has arguments for commands. With them, a command changes nothing if the key does not exist: it has
// nothing to do, or the server refuses the arguments after it has checked the user's rights. Missing tries the
// commands that are not listed here in other ways.
var trials = map[string]string{
	"time": "", "get": "KEY", "set": "KEY x XX PX 1000", "del": "KEY", "exists": "KEY", "pttl": "KEY", "pexpire": "KEY 1000",
	"zadd": "KEY XX 1 x", "zrem": "KEY x", "zrange": "KEY 0 1", "zcard": "KEY", "zrank": "KEY x", "zscore": "KEY x",
	"hset": "KEY x x x", "hget": "KEY x", "hdel": "KEY x", "hmget": "KEY x", "hgetall": "KEY", "hexists": "KEY x", "hlen": "KEY",
	"hscan": "KEY 0", "sscan": "KEY 0", "zscan": "KEY 0", "hincrby": "KEY x x",
	"scard": "KEY", "spop": "KEY", "srem": "KEY x", "sismember": "KEY x", "smembers": "KEY",
	"lrange": "KEY 0 1", "llen": "KEY", "ltrim": "KEY 0 1", "xrange": "KEY - +", "xrevrange": "KEY + -", "xlen": "KEY", "xadd": "KEY x x x",
	"publish": "CHANNEL x", "pubsub|numsub": "CHANNEL", "info": "cluster", "scan": "0 COUNT 1", "dbsize": "", "type": "KEY",
}

//go:embed lua/*.lua
var luaFiles embed.FS

var tryCommandsScript = script.Text(luaFiles, "try_commands")

// A Result has the rights and commands that a use needs and does not have, each as a word of ACL SETUSER.
type Result struct {
	Denied      []string // the user does not have them
	Unsupported []string // commands that the server does not have, because they are disabled or renamed
}

// Missing returns the rights and commands that a use lacks. No program may use the name: it is part of the keys
// and the channel for the trials. If there is an error, the lack may be incomplete.
func Missing(ctx context.Context, conn lockkeeper.Conn, use Requirements, name string) (Result, error) {
	t := &trial{conn: conn, use: use, name: name}
	if _, err := conn.Eval(ctx, "return 1", []string{example(use.Keys[0], name)}, nil); err != nil && !script.DeniesKey(script.ErrorText(err)) {
		if match := refusedCommand.FindStringSubmatch(err.Error()); match != nil { // not always eval: a new connection may begin with SELECT
			t.noteError(strings.ToLower(match[1]), err)
		}

		return t.lack, err
	}

	keys, refusal, err := t.keys(ctx)
	if err != nil {
		return Result{}, err
	}

	if len(keys) > 0 {
		if err := t.commands(ctx, keys[0]); err != nil {
			return t.lack, err
		}
	}

	_, err = conn.EvalSha(ctx, strings.Repeat("0", 40), keys[:min(1, len(keys))], nil)
	t.noteError("evalsha", err)
	t.noteError("subscribe", t.listen(ctx))
	return t.lack, refusal
}

// A trial is one search for missing rights and commands.
type trial struct {
	conn lockkeeper.Conn
	use  Requirements
	name string
	lack Result
}

func (t *trial) lacks(right string) { t.lack.Denied = addOnce(t.lack.Denied, right) }

// addOnce adds a right to a list, unless the list has it.
func addOnce(list []string, right string) []string {
	if slices.Contains(list, right) {
		return list
	}

	return append(list, right)
}

// noteError adds to the lack if an error says that a command is refused or unknown.
func (t *trial) noteError(command string, err error) {
	var reply *lockkeeper.ReplyError
	if errors.As(err, &reply) {
		t.noteMessage(command, reply.Message)
	}
}

// noteMessage does so with the message of an error, or "".
func (t *trial) noteMessage(command, text string) {
	switch {
	case script.LacksCommand(text):
		t.lack.Unsupported = addOnce(t.lack.Unsupported, "+"+command)
	case !script.Denied(text):
	case strings.Contains(text, "channel"):
		t.lacks("&" + t.use.Channels[0])
	default:
		t.lacks("+" + command)
	}
}

// keys returns a key for each pattern that the user may access. refusal is the error for another pattern, or nil.
func (t *trial) keys(ctx context.Context) (allowed []string, refusal, err error) {
	for _, pattern := range t.use.Keys {
		key := example(pattern, t.name)
		switch _, err := t.conn.Eval(ctx, "return 1", []string{key}, nil); {
		case err == nil && !strings.Contains(key, t.name): // a fixed name: the trials would delete the application's data
		case err == nil:
			allowed = append(allowed, key)
		case !Refused(err):
			return nil, nil, err
		default:
			t.lacks("~" + pattern)
			refusal = err
		}
	}

	return allowed, refusal, nil
}

// commands tries all commands of the use on a key.
func (t *trial) commands(ctx context.Context, key string) error {
	args := []string{example(t.use.Channels[0], t.name)}
	var tried []string
	for _, command := range t.use.Commands {
		if words, ok := trials[command]; ok {
			tried = append(tried, command)
			args = append(args, strings.Replace(command, "|", " ", 1)+" "+words)
		}
	}

	if err := t.try(ctx, key, tried, args); err != nil {
		return err
	}

	if slices.Contains(t.lack.Denied, "+del") || slices.Contains(t.lack.Unsupported, "+del") {
		return nil
	}

	for _, command := range []string{"lpush", "rpush", "sadd"} { // these always make a key, so the same script deletes it
		if !slices.Contains(t.use.Commands, command) {
			continue
		}

		if err := t.try(ctx, key, []string{command, "del"}, []string{"", command + " KEY x", "del KEY"}); err != nil {
			return err
		}
	}

	return nil
}

// try runs lua/try_commands.lua. args are its ARGV, and commands their names as ACL SETUSER takes them.
func (t *trial) try(ctx context.Context, key string, commands, args []string) error {
	reply, err := t.conn.Eval(ctx, tryCommandsScript, []string{key}, args)
	if err != nil {
		return err
	}

	messages, _ := reply.([]any)
	for i, command := range commands[:min(len(commands), len(messages))] {
		message, _ := messages[i].(string)
		t.noteMessage(command, message)
	}

	return nil
}

// listen subscribes, ends the subscription at once, and returns its error.
func (t *trial) listen(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	return t.conn.Listen(ctx, example(t.use.Channels[0], t.name), cancel, func(string) {})
}

// example returns a name that matches a pattern, with a text in place of each *.
func example(pattern, text string) string {
	var b strings.Builder
	escaped := false
	for _, c := range []byte(pattern) {
		switch {
		case escaped:
			b.WriteByte(c)
			escaped = false
		case c == '\\':
			escaped = true
		case c == '*':
			b.WriteString(text)
		default:
			b.WriteByte(c)
		}
	}

	return b.String()
}

// Refused reports whether the server refused a request because the user lacks a right.
func Refused(err error) bool {
	var reply *lockkeeper.ReplyError
	return errors.As(err, &reply) && script.Denied(reply.Message)
}

// refusedCommand finds the name of a command that the server lacks or refuses, in an error outside of scripts.
var refusedCommand = regexp.MustCompile("(?i)(?:the|unknown command) ['`]([^'`]+)['`]")
