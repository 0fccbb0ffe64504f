package sqlopen_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// libpq's variables apply with every version of pgx: https://www.postgresql.org/docs/current/libpq-envars.html.
func TestPostgresHonorsLibpqVariables(t *testing.T) {
	database := storetest.NewDatabase(t, "PostgreSQL")
	t.Run("session settings", func(t *testing.T) {
		t.Setenv("PGOPTIONS", "-c search_path=elsewhere")
		t.Setenv("PGTZ", "Asia/Tokyo")
		t.Setenv("PGCHANNELBINDING", "prefer")

		const query = "SELECT current_setting('search_path') || ' ' || current_setting('timezone')"
		assert.Equal(t, storetest.QueryValue[string](t, requireOpen(t, database), query), "elsewhere Asia/Tokyo")
	})

	// The server has neither TLS nor GSSAPI, so it meets none of these requirements.
	for variable, value := range map[string]string{
		"PGCHANNELBINDING": "require", "PGREQUIREAUTH": "gss", "PGSSLCERTMODE": "require", "PGSSLNEGOTIATION": "direct",
	} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)

			err := openError(t.Context(), strings.Replace(database.URL, "sslmode=disable", "sslmode=prefer", 1))

			require.Error(t, err)
			assert.Equal(t, sqlerr.Code(err), "", "the client must enforce this, not send it to the server", err)
		})
	}

	t.Run("values are never spliced into a statement", func(t *testing.T) {
		services := filepath.Join(t.TempDir(), "services")
		err := os.WriteFile(services, []byte("[app]\ndefault_query_exec_mode=simple_protocol\n"), 0o600)
		require.NoError(t, err)
		t.Setenv("PGSERVICEFILE", services)
		t.Setenv("PGSERVICE", "app")

		const statement = "SELECT current_query() WHERE $1::text <> ''"
		var got string
		err = requireOpen(t, database).QueryRowContext(t.Context(), statement, "value").Scan(&got)

		assert.NoError(t, err)
		assert.Equal(t, got, statement)
	})
}
