package clitest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// MinimalPermissions returns the rights that docs/operations/redis-acl.md lists for a lock client with the default prefix,
// including those to connect.
func MinimalPermissions(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs", "operations", "redis-acl.md"))
	if err != nil {
		t.Fatal(err)
	}

	match := regexp.MustCompile(`(?m)^ACL SETUSER locks on >password (.*)$`).FindSubmatch(text)
	if match == nil {
		t.Fatal("docs/operations/redis-acl.md has no line ACL SETUSER locks")
	}

	return strings.Fields(string(match[1]))
}

// CreateUser makes a user with these rights, and returns the URL of the server for this user.
func CreateUser(t *testing.T, server *redistest.Server, rights ...string) string {
	t.Helper()
	server.Do(t, "ACL", "DELUSER", "locks")
	server.Do(t, append([]string{"ACL", "SETUSER", "locks", "on", ">pw"}, rights...)...)
	server.Do(t, "ACL", "LOG", "RESET")
	return "redis://locks:pw@" + server.Addr()
}
