package acl_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// documented returns the text in docs/operations/redis-acl.md that pattern's only group captures.
func documented(t *testing.T, pattern string) string {
	t.Helper()
	const page = "docs/operations/redis-acl.md"
	text, err := os.ReadFile("../../../../" + page)
	require.NoError(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	require.Len(t, match, 2, page+" must match "+pattern)
	return string(match[1])
}

// The packages that use these permissions test that they are necessary and sufficient.
func TestPermissionsMatchDocumentation(t *testing.T) {
	want := documented(t, `(?m)^ACL SETUSER locks on >password (.*)$`)
	got := acl.Locks("lockkeeper:").Rule("locks")
	assert.Equal(t, got, "ACL SETUSER locks on >PASSWORD "+want)

	commands := func(required acl.Requirements) string { return "+" + strings.Join(required.Commands, " +") }
	want = documented(t, `(?m)^ACL SETUSER locks ~player:\* \+scan (.*)$`)
	assert.Equal(t, commands(acl.Worker()), want)

	want = documented(t, `(?m)^ACL SETUSER locks (\+.*)$`)
	assert.Equal(t, commands(acl.Schedule()), want)
}

func TestLockPatternsFollowPrefix(t *testing.T) {
	for prefix, want := range map[string]string{
		"":       "~* resetchannels &wake:*",
		"app:":   "~app:* ~{app:* resetchannels &app:wake:*",
		"{app}:": "~{app}:* resetchannels &{app}:wake:*",
		`a b*`:   `"~a b\\**" "~{a b\\**" resetchannels "&a b\\*wake:*"`,
	} {
		rule := acl.Locks(prefix).Rule("u")
		assert.Contains(t, rule, " resetkeys "+want+" -@all ", prefix)
	}
}

// Without a prefix, the first key pattern is *, after which Redis rejects any other.
func TestServerAcceptsRule(t *testing.T) {
	const onCluster = true
	server := redistest.Start(t)
	for _, prefix := range []string{"", "app:", "{app}:"} {
		required := acl.Locks(prefix).And(acl.Follow(prefix, onCluster, nil)).And(acl.Worker("player:*"))
		server.Do(t, strings.Fields(required.Rule("locks"))...)
	}
}

func TestMissingFindsEachPermissionAndLeavesNoKeys(t *testing.T) {
	server := redistest.Start(t)
	required := acl.Locks("lockkeeper:").And(acl.Worker("player:*")).And(acl.Schedule())
	all := strings.Fields(strings.TrimPrefix(required.Rule("locks"), "ACL SETUSER locks on >PASSWORD "))

	missing, err := findMissing(t, server, required, all)
	assert.NoError(t, err)
	assert.Len(t, missing, 0)

	for _, permission := range all {
		if !strings.ContainsAny(permission[:1], "+~&") || permission == "+hello" || permission == "+ping" {
			continue
		}
		t.Run(permission, func(t *testing.T) {
			rest := slices.DeleteFunc(slices.Clone(all), func(p string) bool { return p == permission })

			missing, err := findMissing(t, server, required, rest)

			assert.SliceEqual(t, missing, []string{permission})
			if !acl.Refused(err) {
				assert.NoError(t, err)
			}
		})
	}

	assert.Equal(t, server.Do(t, "DBSIZE").(int64), 0, "leftover keys")
}

// findMissing creates a user with the given permissions and returns the required ones that it lacks.
func findMissing(t *testing.T, server *redistest.Server, required acl.Requirements, have []string) ([]string, error) {
	t.Helper()
	server.Do(t, "ACL", "DELUSER", "locks")
	server.Do(t, append([]string{"ACL", "SETUSER", "locks", "on", ">pw"}, have...)...)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "locks", Password: "pw", MaxRetries: -1})
	defer rdb.Close()

	lack, err := acl.Missing(t.Context(), goredisconn.New(rdb), required, "probe")
	assert.Len(t, lack.Unsupported, 0)
	return lack.Denied, err
}

func TestUserNamesAreQuotedForRedisCLI(t *testing.T) {
	for user, want := range map[string]string{
		"locks":     "locks",
		"it's":      `"it's"`,
		"größe":     "größe",
		"two words": `"two words"`,
		`it's "me"`: `"it's \"me\""`,
		`a\b`:       `"a\\b"`,
		"a\nb\xff":  `"a\x0ab\xff"`,
		"a\u202eb":  `"a\xe2\x80\xaeb"`,
	} {
		for _, line := range []string{acl.Grant(user, []string{"+get"}), acl.Locks("").Rule(user)} {
			if !strings.HasPrefix(line, "ACL SETUSER "+want+" ") {
				t.Errorf("got %q, want the user name %s", line, want)
			}
		}
	}
}

func TestMissingFindsDisabledCommands(t *testing.T) {
	required := acl.Locks("lockkeeper:").And(acl.Worker("player:*")).And(acl.Schedule())
	rename := func(command, to string) []string { return []string{"--rename-command", command, to} }
	for _, tt := range []struct {
		name       string
		args, want []string
		mayFail    bool
	}{
		{
			name: "several commands",
			args: slices.Concat(rename("ZADD", "other"), rename("PUBSUB", ""), rename("LPUSH", "")),
			want: []string{"+zadd", "+pubsub|numsub", "+lpush"},
		},
		{name: "EVALSHA", args: rename("EVALSHA", ""), want: []string{"+evalsha"}},
		{name: "SUBSCRIBE", args: rename("SUBSCRIBE", ""), want: []string{"+subscribe"}},
		{name: "EVAL", args: rename("EVAL", ""), want: []string{"+eval"}, mayFail: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			server := redistest.Start(t, redistest.Args(tt.args...))
			rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1})
			defer rdb.Close()

			lack, err := acl.Missing(t.Context(), goredisconn.New(rdb), required, "probe")

			assert.SliceEqual(t, lack.Unsupported, tt.want)
			assert.Len(t, lack.Denied, 0)
			if !tt.mayFail {
				assert.NoError(t, err)
			}
		})
	}
}

func TestRefusedRecognizesOnlyACLErrors(t *testing.T) {
	for line, want := range map[string]bool{
		"NOPERM User locks has no permissions to run the 'get' command":                                      true,
		"NOPERM this user has no permissions to access one of the keys used as arguments":                    true,
		"ERR The user executing the script can't run this command or subcommand script: x":                   true,
		"ERR ACL failure in script: User locks has no permissions to run the 'get' command script: x, on @u": true,
		"ERR unknown command 'EVAL'":  false,
		"READONLY You can't write":    false,
		"WRONGPASS invalid user name": false,
	} {
		assert.Equal(t, acl.Refused(lockkeeper.NewReplyError(line)), want, line)
	}
	assert.False(t, acl.Refused(nil), "a nil error")
}

// A probe deletes the key that it uses.
func TestMissingNeverProbesApplicationKey(t *testing.T) {
	server := redistest.Start(t)
	server.Do(t, "RPUSH", "log", "1", "2", "3")
	required := acl.Locks("lockkeeper:").And(acl.Worker("log"))

	missing, _ := findMissing(t, server, required, []string{"~log", "&*", "+@all"})

	assert.Equal(t, server.Do(t, "LLEN", "log").(int64), 3)
	assert.Len(t, missing, 2)
}

// A command on a rare path would otherwise fail only in production.
func TestSchedulerMayRunEveryCommandOfItsScripts(t *testing.T) {
	allowed := acl.Locks(lockkeeper.DefaultPrefix).And(acl.Schedule()).Commands
	files, err := filepath.Glob("../../../../schedule/internal/jobstore/lua/*.lua")
	require.NoError(t, err)
	require.NotEqual(t, len(files), 0)

	call := regexp.MustCompile(`redis\.p?call\('(\w+)'`)
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range call.FindAllStringSubmatch(string(source), -1) {
			assert.True(t, slices.Contains(allowed, strings.ToLower(match[1])), "the ACL rule must allow", match[1], file)
		}
	}
}
