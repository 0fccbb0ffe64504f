package rights_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// documented returns the text of docs/operations/redis-acl.md that matches the parentheses of a pattern.
func documented(t *testing.T, pattern string) string {
	t.Helper()
	const page = "docs/operations/redis-acl.md"
	text, err := os.ReadFile("../../../../" + page)
	require.NoError(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has nothing like %s", page, pattern)
	}
	return string(match[1])
}

// TestDocumented: docs/ and this package list the same rights. Tests of the packages that use them check that all
// are needed, and that they are enough.
func TestDocumented(t *testing.T) {
	want := documented(t, `(?m)^ACL SETUSER locks on >password (.*)$`)
	got := rights.Locks("lockkeeper:").Rule("locks")
	assert.Equal(t, got, "ACL SETUSER locks on >PASSWORD "+want, want)
	commands := func(use rights.Requirements) string { return "+" + strings.Join(use.Commands, " +") }
	want = documented(t, `(?m)^ACL SETUSER locks ~player:\* \+scan (.*)$`)
	assert.Equal(t, commands(rights.Worker()), want)
	want = documented(t, `(?m)^ACL SETUSER locks (\+.*)$`)
	assert.Equal(t, commands(rights.Schedule()), want)
}

func TestLocksOfAPrefix(t *testing.T) {
	for prefix, want := range map[string]string{
		"":       "~* resetchannels &wake:*",
		"app:":   "~app:* ~{app:* resetchannels &app:wake:*",
		"{app}:": "~{app}:* resetchannels &{app}:wake:*",
		`a b*`:   `"~a b\\**" "~{a b\\**" resetchannels "&a b\\*wake:*"`,
	} {
		rule := rights.Locks(prefix).Rule("u")
		assert.Contains(t, rule, " resetkeys "+want+" -@all ", prefix)
	}
}

// Without a prefix, the first pattern is *, and the server refuses any further one.
func TestServerTakesTheRule(t *testing.T) {
	server := redistest.Start(t)
	for _, prefix := range []string{"", "app:", "{app}:"} {
		use := rights.Locks(prefix).And(rights.Follow(prefix, true, nil)).And(rights.Worker("player:*"))
		server.Do(t, strings.Fields(use.Rule("locks"))...)
	}
}

// TestEachRightIsMissed: if a user lacks one right, Missing finds exactly this one, and leaves no key behind.
func TestEachRightIsMissed(t *testing.T) {
	server := redistest.Start(t)
	use := rights.Locks("lockkeeper:").And(rights.Worker("player:*")).And(rights.Schedule())
	all := strings.Fields(use.Rule("locks"))[5:]
	if missing, err := find(t, server, use, all); err != nil || len(missing) > 0 {
		t.Errorf("with all of %s: %s, %v", all, missing, err)
	}
	for _, right := range all {
		if !strings.ContainsAny(right[:1], "+~&") || right == "+hello" || right == "+ping" {
			continue
		}
		rest := slices.DeleteFunc(slices.Clone(all), func(r string) bool { return r == right })
		if missing, err := find(t, server, use, rest); !slices.Equal(missing, []string{right}) || err != nil && !rights.Refused(err) {
			t.Errorf("without %s: %s, %v", right, missing, err)
		}
	}
	if n := server.Do(t, "DBSIZE"); n != int64(0) {
		t.Errorf("%d keys are left", n)
	}
}

// find makes a user with some rights, and returns the missing ones.
func find(t *testing.T, server *redistest.Server, use rights.Requirements, have []string) ([]string, error) {
	t.Helper()
	server.Do(t, "ACL", "DELUSER", "locks")
	server.Do(t, append([]string{"ACL", "SETUSER", "locks", "on", ">pw"}, have...)...)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "locks", Password: "pw", MaxRetries: -1})
	defer rdb.Close()
	lack, err := rights.Missing(t.Context(), goredisconn.New(rdb), use, "probe")
	assert.LessOrEqual(t, len(lack.Unsupported), 0, lack.Unsupported)
	return lack.Denied, err
}

// TestUserNames: redis-cli can read any name of a user.
func TestUserNames(t *testing.T) {
	for user, want := range map[string]string{
		"locks": "locks", "it's": `"it's"`, "größe": "größe", "two words": `"two words"`, `it's "me"`: `"it's \"me\""`, `a\b`: `"a\\b"`,
		"a\nb\xff": `"a\x0ab\xff"`, "a\u202eb": `"a\xe2\x80\xaeb"`,
	} {
		for _, line := range []string{rights.Grant(user, []string{"+get"}), rights.Locks("").Rule(user)} {
			if !strings.HasPrefix(line, "ACL SETUSER "+want+" ") {
				t.Errorf("%q: %s", user, line)
			}
		}
	}
}

// TestDisabledCommands: Missing finds exactly the commands that the server does not have.
func TestDisabledCommands(t *testing.T) {
	use := rights.Locks("lockkeeper:").And(rights.Worker("player:*")).And(rights.Schedule())
	for _, tt := range []struct {
		disabled []string
		want     string
	}{
		{[]string{"--rename-command", "ZADD", "other", "--rename-command", "PUBSUB", "", "--rename-command", "LPUSH", ""}, "[+zadd +pubsub|numsub +lpush]"},
		{[]string{"--rename-command", "EVALSHA", ""}, "[+evalsha]"},
		{[]string{"--rename-command", "SUBSCRIBE", ""}, "[+subscribe]"},
		{[]string{"--rename-command", "EVAL", ""}, "[+eval]"},
	} {
		server := redistest.Start(t, redistest.Args(tt.disabled...))
		rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1})
		defer rdb.Close()
		lack, err := rights.Missing(t.Context(), goredisconn.New(rdb), use, "probe")
		if fmt.Sprint(lack.Unsupported) != tt.want || len(lack.Denied) > 0 || err != nil && tt.want != "[+eval]" {
			t.Errorf("%q: %+v, %v", tt.disabled, lack, err)
		}
	}
}

func TestRefused(t *testing.T) {
	for line, want := range map[string]bool{
		"NOPERM User locks has no permissions to run the 'get' command":                                      true,
		"NOPERM this user has no permissions to access one of the keys used as arguments":                    true,
		"ERR The user executing the script can't run this command or subcommand script: x":                   true,
		"ERR ACL failure in script: User locks has no permissions to run the 'get' command script: x, on @u": true,
		"ERR unknown command 'EVAL'":  false,
		"READONLY You can't write":    false,
		"WRONGPASS invalid user name": false,
	} {
		assert.Equal(t, rights.Refused(lockkeeper.NewReplyError(line)), want, line)
	}
	if rights.Refused(nil) {
		t.Error("no error is a refusal")
	}
}

// TestFixedKeyIsLeftAlone: the trials delete their key, so a key of the application is never tried.
func TestFixedKeyIsLeftAlone(t *testing.T) {
	server := redistest.Start(t)
	server.Do(t, "RPUSH", "log", "1", "2", "3")
	missing, _ := find(t, server, rights.Locks("lockkeeper:").And(rights.Worker("log")), []string{"~log", "&*", "+@all"})
	if n := server.Do(t, "LLEN", "log"); n != int64(3) || len(missing) != 2 {
		t.Errorf("%v entries are left; missing are %s", n, missing)
	}
}
