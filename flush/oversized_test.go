package flush_test

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The server closes the connection when it receives an oversized packet, and the client may never see the reason:
// https://dev.mysql.com/doc/refman/5.7/en/packet-too-large.html
func TestOversizedStatementDoesNotStallJob(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the tests that need a server of their own")
	t.Parallel()
	server := sqltest.Start(t, sqltest.MariaDB)
	require.NoError(t, server.Exec(t.Context(), "mysql", "SET GLOBAL max_allowed_packet = 1048576"))

	withTable := flush.Mapping{
		Keys: "doc:{id}", Table: "doc", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("body text"),
	}
	custom := flush.Mapping{Name: "doc", Keys: "doc:{id}", Values: flushtest.Columns("id int64", "body text"), Repeatable: true}
	withSQL := custom
	withSQL.SQL = []string{"INSERT INTO doc VALUES (:id, :body) ON DUPLICATE KEY UPDATE body = :body"}
	withFunc := custom
	withFunc.Func = insertDocsInOneStatement

	tooLarge := strings.Repeat("x", 12<<20)
	large := strings.Repeat("x", 900<<10)
	manySmall := slices.Repeat([]string{strings.Repeat(`"`, 300<<10)}, 20)
	tests := map[string]struct {
		mapping   flush.Mapping
		bodies    []string
		fitsAlone bool
	}{
		"table":                    {mapping: withTable, bodies: []string{"x", tooLarge}},
		"function":                 {mapping: withFunc, bodies: []string{"x", tooLarge}},
		"escaping doubles a value": {mapping: withFunc, bodies: []string{"x", strings.Repeat(`"`, 900<<10)}},
		"SQL uses a value twice":   {mapping: withSQL, bodies: []string{"x", large}},
		"function combines rows":   {mapping: withFunc, bodies: manySmall, fitsAlone: true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			database := storetest.Database{Kind: sqlfence.MariaDB, URL: server.NewDatabase(t), Options: "interpolateParams=true"}
			storetest.Exec(t, database.Open(t), "CREATE TABLE doc (id BIGINT PRIMARY KEY, body LONGTEXT)")
			env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), tt.mapping)
			for i, body := range tt.bodies {
				env.SetMarked("doc:"+strconv.Itoa(i+1), "body", body)
			}

			env.RunPass()

			if tt.fitsAlone {
				env.AssertRows("SELECT count(*) FROM doc", strconv.Itoa(len(tt.bodies)))
				env.AssertDirtyAndParked(0, 0)
				return
			}
			env.AssertRows("SELECT id FROM doc", "1")
			env.AssertDirtyAndParked(0, 1)
			assert.Contains(t, env.GetParked("doc:2").Reason, "max_allowed_packet")
		})
	}
}

func insertDocsInOneStatement(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
	var args []any
	for _, e := range entries {
		args = append(args, e.Values["id"], e.Values["body"])
	}
	_, err := tx.ExecContext(ctx, "REPLACE INTO doc VALUES (?, ?)"+strings.Repeat(", (?, ?)", len(entries)-1), args...)
	return err
}
