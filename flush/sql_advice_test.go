package flush_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestMissingTableOfUpdateMappingIsNotToBeCreated(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		assertAdvice := func(want string) {
			t.Helper()
			err := env.Sink.CheckTables(t.Context())
			require.ErrorContains(t, err, want)
			assert.NotContains(t, strings.ToLower(err.Error()), "create")
		}

		assertAdvice("check its name")

		env.Exec("CREATE TABLE posts (id bigint)")
		assertAdvice(`if you meant "posts"`)

		env.Exec("CREATE TABLE blog_post (id bigint)")
		assertAdvice(`if you meant "blog_post"`)
	}, flushtest.ViewCounts())
}
