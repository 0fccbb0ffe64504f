package rueidisconn

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestDocumentedUserHasEnoughPermissions(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/operations/redis-acl.md")
	require.NoError(t, err)
	rule := regexp.MustCompile(`(?m)^ACL SETUSER locks on .*$`).FindString(string(page))
	s := redistest.Start(t)
	s.Do(t, strings.Fields(rule)...)
	opts := rueidis.ClientOption{InitAddress: []string{s.Addr()}, Username: "locks", Password: "password"}

	// Without DisableCache, rueidis sends CLIENT TRACKING to each server.
	if client, err := rueidis.NewClient(opts); err == nil {
		client.Close()
		t.Error("got no error without DisableCache, want one; if the option is obsolete, remove it from the docs")
	}

	opts.DisableCache = true
	locks, err := lockkeeper.New(New(connect(t, opts)), lockkeeper.Config{})
	require.NoError(t, err)
	lease, err := locks.Mutex("orders").Acquire(t.Context())
	require.NoError(t, err)
	assert.NoError(t, lease.Release(t.Context()))
	assert.NoError(t, locks.Close(t.Context()))
}
