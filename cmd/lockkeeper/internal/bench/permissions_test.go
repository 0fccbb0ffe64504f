package bench

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// refused returns the commands, keys and channels that the server has refused, except for the CLIENT
// commands that go-redis sends when it connects.
func refused(t *testing.T, server *redistest.Server) (list []string) {
	t.Helper()
	for _, entry := range server.Do(t, "ACL", "LOG").([]any) {
		fields := entry.([]any)
		for i := 0; i+1 < len(fields); i += 2 {
			if object, ok := fields[i+1].(string); fields[i] == "object" && ok && !strings.HasPrefix(object, "client") {
				list = append(list, object)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

// wantNoneRefused fails the test if the server has refused a key, a channel, or a command in rights.
func wantNoneRefused(t *testing.T, server *redistest.Server, rights []string) {
	t.Helper()
	for _, object := range refused(t, server) {
		if slices.Contains(rights, "+"+object) || strings.Contains(object, ":") {
			t.Errorf("the server has refused %s", object)
		}
	}
}

func TestBenchWithoutInfo(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rights := slices.DeleteFunc(clitest.MinimalPermissions(t), func(r string) bool { return r == "+info" })
	result := parseResult(t, simulation{server: server, url: clitest.CreateUser(t, server, rights...)}.run(t, fullTTL, "--goroutines=1", "--json"))
	wantNoneRefused(t, server, rights)
	wantNoKeys(t, clitest.Redis(t, server))
	if len(result.Notes) != 2 || !strings.Contains(result.Notes[0], "lacks +info: a dead waiter") ||
		!strings.Contains(result.Notes[1], "INFO failed (NOPERM") || result.RedisVersion != nil ||
		result.FreeLock.ServerCPU != nil || result.Renewals == nil || result.Renewals.LeasesServer != nil || result.Renewals.LeasesCore == nil {
		t.Errorf("without the right for INFO: %+v", result)
	}
}

// TestBenchNamesMissingRights: if locks can't work without a right, the benchmark names it before there is any
// load. If they can, it names the right in a note.
func TestBenchNamesMissingRights(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rights := clitest.MinimalPermissions(t)
	for _, right := range []string{
		"+eval", "+evalsha", "+time", "+set", "+del", "+zadd", "~lockkeeper:*", "~{lockkeeper:*", "+publish", "+subscribe", "&lockkeeper:wake:*",
	} {
		rest := slices.DeleteFunc(slices.Clone(rights), func(r string) bool { return r == right })
		if len(rest) != len(rights)-1 {
			t.Fatalf("%s is no right that docs/operations/redis-acl.md lists", right)
		}
		r := simulation{server: server, url: clitest.CreateUser(t, server, rest...)}.run(t, "--duration=2s")
		switch right {
		case "+publish", "+subscribe", "&lockkeeper:wake:*":
			r.Assert(t, cli.ExitOK, "note            the Redis user lacks "+right+": waiters poll for the lock", "")
		case "+eval", "+evalsha":
			r.Assert(t, cli.ExitUnavailable, "", "'"+right[1:]+"'")
		default:
			r.Assert(t, cli.ExitUnavailable, "", "lockkeeper: the Redis server at "+server.Addr()+" rejected the request: ")
			r.Assert(t, cli.ExitUnavailable, "", "docs/operations/redis-acl.md")
			_, lacks, _ := strings.Cut(r.Stderr, "; this user lacks ")
			if right == "+del" {
				_, lacks, _ = strings.Cut(r.Stderr, "rejected the request: this user lacks ")
			}
			lacks, _, _ = strings.Cut(strings.TrimSuffix(lacks, "\n"), ";")
			if !slices.Contains(strings.Fields(lacks), right) || r.Stdout != "" {
				t.Errorf("without %s it says %s", right, r.Stderr)
			}
		}
		wantNoKeys(t, clitest.Redis(t, server))
	}
}

// TestBenchKnowsAllRights: the benchmark can name each missing right that docs/operations/redis-acl.md lists.
func TestBenchKnowsAllRights(t *testing.T) {
	server := redistest.Start(t)
	var commands []string
	for _, right := range clitest.MinimalPermissions(t) {
		if strings.HasPrefix(right, "+") {
			commands = append(commands, right)
		}
	}
	known := []string{"+eval", "+evalsha", "+subscribe", "+scan", "+hello", "+ping"}
	url := clitest.CreateUser(t, server, "allkeys", "allchannels", "-@all", "+eval", "+evalsha", "+hello", "+ping", "+del")
	r := clitest.Run(t, "bench", "--redis", url)
	r.Assert(t, cli.ExitUnavailable, "", "; this user lacks +")
	_, lacks, _ := strings.Cut(r.Stderr, "; this user lacks ")
	known = append(append(known, "+del"), strings.Fields(lacks)...)
	for _, command := range commands {
		if !slices.Contains(known, command) {
			t.Errorf("it would not name %s: %s", command, r.Stderr)
		}
	}
}

// TestBenchPrefix: the benchmark's keys and channels begin with the prefix, and it leaves other keys alone.
func TestBenchPrefix(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"", "app:", "{app}:"} {
		server := redistest.Start(t)
		rdb := clitest.Redis(t, server)
		mine := prefix + "bench:mine"
		require.NoError(t, rdb.Set(clitest.Context(t), mine, "x", 0).Err())
		var rights []string
		for _, right := range clitest.MinimalPermissions(t) {
			right = strings.Replace(right, "{lockkeeper:", strings.ReplaceAll("{"+prefix, "{{", "{"), 1)
			right = strings.Replace(right, "lockkeeper:", prefix, 1)
			if right != "~{*" { // ~* includes it
				rights = append(rights, right)
			}
		}
		r := simulation{server: server, url: clitest.CreateUser(t, server, rights...)}.run(t, "--duration=2s", "--prefix", prefix, "--json")
		r.Assert(t, cli.ExitOK, fmt.Sprintf(`"key_pattern": "%sbench:`, prefix), "Test keys ("+prefix+"bench:")
		assert.NotContains(t, r.Stdout, "lacks", prefix)
		wantNoneRefused(t, server, rights)
		keys, err := rdb.Keys(clitest.Context(t), "*").Result()
		assert.NoError(t, err, prefix)
		assert.SliceEqual(t, keys, []string{mine}, prefix)
	}
}
