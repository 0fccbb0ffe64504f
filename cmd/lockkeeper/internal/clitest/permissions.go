package clitest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// MinimalPermissions returns the ACL rules that docs/operations/redis-acl.md lists for a lock client with the default
// prefix, including those needed to connect.
func MinimalPermissions(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs", "operations", "redis-acl.md"))
	require.NoError(t, err)

	match := regexp.MustCompile(`(?m)^ACL SETUSER locks on >password (.*)$`).FindSubmatch(text)
	if match == nil {
		t.Fatal("docs/operations/redis-acl.md has no line ACL SETUSER locks")
	}

	return strings.Fields(string(match[1]))
}

// CreateUser creates a Redis user with the given permissions and returns a URL that logs in as that user.
func CreateUser(t *testing.T, server *redistest.Server, permissions ...string) string {
	t.Helper()
	server.Do(t, "ACL", "DELUSER", "locks")
	server.Do(t, append([]string{"ACL", "SETUSER", "locks", "on", ">pw"}, permissions...)...)
	server.Do(t, "ACL", "LOG", "RESET")
	return "redis://locks:pw@" + server.Addr()
}
