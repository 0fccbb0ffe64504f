package store_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// The variables of libpq count with every version of pgx: https://www.postgresql.org/docs/current/libpq-envars.html.
func TestPostgresEnvironment(t *testing.T) {
	database := storetest.NewDatabase(t, "PostgreSQL")
	t.Run("settings of the session", func(t *testing.T) {
		t.Setenv("PGOPTIONS", "-c search_path=elsewhere")
		t.Setenv("PGTZ", "Asia/Tokyo")
		t.Setenv("PGCHANNELBINDING", "prefer")
		got := storetest.QueryValue[string](t, database.Open(t), "SELECT current_setting('search_path') || ' ' || current_setting('timezone')")
		assert.Equal(t, got, "elsewhere Asia/Tokyo")
	})
	// The server has neither TLS nor GSSAPI, so it meets none of these demands.
	for variable, value := range map[string]string{
		"PGCHANNELBINDING": "require", "PGREQUIREAUTH": "gss", "PGSSLCERTMODE": "require", "PGSSLNEGOTIATION": "direct",
	} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			db, _, err := store.Open(t.Context(), strings.Replace(database.URL, "sslmode=disable", "sslmode=prefer", 1))
			if err == nil {
				_ = db.Close()
				t.Fatalf("connected in spite of %s=%s", variable, value)
			}
			assert.Equal(t, store.ErrorCode(err), "", "the server got the demand as a setting of the session", err)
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
		err = database.Open(t).QueryRowContext(t.Context(), statement, "value").Scan(&got)
		assert.NoError(t, err)
		assert.Equal(t, got, statement)
	})
}
