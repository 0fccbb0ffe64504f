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

// deniedObjects returns the commands, keys and channels in the server's ACL log, except for the CLIENT
// commands that go-redis sends when it connects.
func deniedObjects(t *testing.T, server *redistest.Server) (list []string) {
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

// assertNoneDenied checks that the server denied no key, no channel, and no command in permissions.
func assertNoneDenied(t *testing.T, server *redistest.Server, permissions []string) {
	t.Helper()
	for _, object := range deniedObjects(t, server) {
		assert.False(t, slices.Contains(permissions, "+"+object), "the server denied the command "+object)
		assert.NotContains(t, object, ":", "the server denied a key or channel")
	}
}

func TestBenchOmitsServerFiguresWithoutInfoPermission(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	permissions := slices.DeleteFunc(clitest.MinimalPermissions(t), func(r string) bool { return r == "+info" })
	sim := simulation{server: server, url: clitest.CreateUser(t, server, permissions...)}

	result := parseResult(t, sim.run(t, fullTTL, "--goroutines=1", "--json"))

	assertNoneDenied(t, server, permissions)
	assertNoKeys(t, clitest.Redis(t, server))
	require.Len(t, result.Notes, 2)
	assert.Contains(t, result.Notes[0], "lacks +info: a dead waiter")
	assert.Contains(t, result.Notes[1], "INFO failed (NOPERM")
	assert.Equal(t, result.RedisVersion, nil)
	assert.Equal(t, result.FreeLock.ServerCPU, nil)
	require.NotEqual(t, result.Renewals, nil)
	assert.Equal(t, result.Renewals.LeasesServer, nil)
	assert.NotEqual(t, result.Renewals.LeasesCore, nil)
}

// A required permission is reported before any load is generated. An optional one is reported in a note.
func TestBenchNamesMissingPermission(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	permissions := clitest.MinimalPermissions(t)
	for _, permission := range []string{
		"+eval", "+evalsha", "+time", "+set", "+del", "+zadd", "~lockkeeper:*", "~{lockkeeper:*",
		"+publish", "+subscribe", "&lockkeeper:wake:*",
	} {
		t.Run(permission, func(t *testing.T) {
			rest := slices.DeleteFunc(slices.Clone(permissions), func(r string) bool { return r == permission })
			require.Len(t, rest, len(permissions)-1, "docs/operations/redis-acl.md must list this permission")

			r := simulation{server: server, url: clitest.CreateUser(t, server, rest...)}.run(t, "--duration=2s")

			switch permission {
			case "+publish", "+subscribe", "&lockkeeper:wake:*":
				r.Assert(t, cli.ExitOK, "note            the Redis user lacks "+permission+": waiters poll for the lock", "")
			case "+eval", "+evalsha":
				r.Assert(t, cli.ExitUnavailable, "", "'"+permission[1:]+"'")
			default:
				r.Assert(t, cli.ExitUnavailable, "", "lockkeeper: the Redis server at "+server.Addr()+" rejected the request: ")
				r.Assert(t, cli.ExitUnavailable, "", "docs/operations/redis-acl.md")
				_, lacks, _ := strings.Cut(r.Stderr, "; this user lacks ")
				if permission == "+del" {
					_, lacks, _ = strings.Cut(r.Stderr, "rejected the request: this user lacks ")
				}
				lacks, _, _ = strings.Cut(strings.TrimSuffix(lacks, "\n"), ";")
				assert.True(t, slices.Contains(strings.Fields(lacks), permission), "the error must name the permission", r.Stderr)
				assert.Equal(t, r.Stdout, "")
			}
			assertNoKeys(t, clitest.Redis(t, server))
		})
	}
}

// The commands are listed in docs/operations/redis-acl.md.
func TestBenchCanNameEveryDocumentedCommand(t *testing.T) {
	server := redistest.Start(t)
	exempt := []string{"+eval", "+evalsha", "+subscribe", "+scan", "+hello", "+ping", "+del"}
	url := clitest.CreateUser(t, server, "allkeys", "allchannels", "-@all", "+eval", "+evalsha", "+hello", "+ping", "+del")

	r := clitest.Run(t, "bench", "--redis", url)

	r.Assert(t, cli.ExitUnavailable, "", "; this user lacks +")
	_, lacks, _ := strings.Cut(r.Stderr, "; this user lacks ")
	for _, permission := range clitest.MinimalPermissions(t) {
		if strings.HasPrefix(permission, "+") && !slices.Contains(exempt, permission) {
			assert.True(t, slices.Contains(strings.Fields(lacks), permission), "the error must name "+permission, r.Stderr)
		}
	}
}

func TestBenchStaysWithinPrefixAndKeepsOtherKeys(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"", "app:", "{app}:"} {
		t.Run("prefix="+prefix, func(t *testing.T) {
			server := redistest.Start(t)
			rdb := clitest.Redis(t, server)
			mine := prefix + "bench:mine"
			require.NoError(t, rdb.Set(clitest.Context(t), mine, "x", 0).Err())

			var permissions []string
			for _, permission := range clitest.MinimalPermissions(t) {
				permission = strings.Replace(permission, "{lockkeeper:", strings.ReplaceAll("{"+prefix, "{{", "{"), 1)
				permission = strings.Replace(permission, "lockkeeper:", prefix, 1)
				if permission != "~{*" { // ~* includes it
					permissions = append(permissions, permission)
				}
			}
			sim := simulation{server: server, url: clitest.CreateUser(t, server, permissions...)}

			r := sim.run(t, "--duration=2s", "--prefix", prefix, "--json")

			r.Assert(t, cli.ExitOK, fmt.Sprintf(`"key_pattern": "%sbench:`, prefix), "Test keys ("+prefix+"bench:")
			assert.NotContains(t, r.Stdout, "lacks")
			assertNoneDenied(t, server, permissions)
			keys, err := rdb.Keys(clitest.Context(t), "*").Result()
			assert.NoError(t, err)
			assert.SliceEqual(t, keys, []string{mine})
		})
	}
}
