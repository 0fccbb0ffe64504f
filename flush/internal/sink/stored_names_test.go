package sink_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// After an upgrade, a worker must find the rows that its predecessor wrote, and must fence it with the same row.
func TestStoredNamesAreStable(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), flushtest.LogQueue())
	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()
	tables, err := dialect.New(sqlfence.SQLite)
	env.RequireNoError(err)
	env.RequireNoError(tables.RecordOpenedFields(t.Context(), env.DB, &dialect.Table{Name: "player"}))

	for _, resource := range []string{
		"flush:players", "flush-checkpoint:players", "flush-json-fields:player",
		"lockkeeper: identity of this database",
	} {
		env.AssertRows("SELECT resource FROM lockkeeper_fence WHERE resource = '"+resource+"'", resource)
	}
	for table, columns := range map[string]string{
		"lockkeeper_fence":  "resource,fence,owner,epoch,claimed_at",
		"lockkeeper_taken":  "job,slot,position",
		"lockkeeper_parked": "job,id,part,size,waits,mapping,kind,redis_key,name,value,column_name,reason,code,parked_at",
	} {
		env.AssertRows("SELECT group_concat(name) FROM pragma_table_info('"+table+"')", columns)
	}
}
