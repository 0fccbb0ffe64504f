package sink_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A foreignKeyCase has a value for views.ref that the database accepts, although the table refs has no equal value.
type foreignKeyCase struct {
	parentType, parentValue string
	childType               string
	mappedType, value       string
	alter                   string // runs last
}

// assertWrittenAlongsideOrphan flushes the valid entry in one transaction with an orphan of another table.
func (c foreignKeyCase) assertWrittenAlongsideOrphan(t *testing.T, database storetest.Database) {
	mappingFor := func(table string, columns ...string) flush.Mapping {
		return flush.Mapping{
			Keys: table + ":{id}", Table: table, NoRow: flush.NoRowDrop, Absent: flush.AbsentNull,
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns(columns...),
		}
	}
	env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t),
		mappingFor("likes", "post int64"), mappingFor("views", "site int64", "ref "+c.mappedType))
	env.Exec("CREATE TABLE posts (id bigint PRIMARY KEY)",
		"CREATE TABLE likes (id bigint PRIMARY KEY, post bigint, FOREIGN KEY (post) REFERENCES posts (id))",
		"CREATE TABLE refs (site bigint, ref "+c.parentType+", UNIQUE (site, ref))",
		"INSERT INTO refs VALUES (1, "+c.parentValue+")",
		"CREATE TABLE views (id bigint PRIMARY KEY, site bigint, ref "+c.childType+
			", CONSTRAINT to_refs FOREIGN KEY (site, ref) REFERENCES refs (site, ref))")
	if c.alter != "" {
		env.Exec(c.alter)
	}
	env.Config.Batch = 100
	env.SetMarked("views:1", "site", "1", "ref", c.value)
	env.RunPass()
	env.AssertRows("SELECT id FROM views", "1")

	env.SetMarked("likes:1", "post", "404")
	env.SetMarked("views:2", "site", "1", "ref", c.value)
	env.RunPass()

	env.AssertRows("SELECT id FROM views ORDER BY id", "1;2")
	env.AssertRows("SELECT count(*) FROM likes", "0")
}

// A foreign key compares the value that the child's column has stored, by the rules of the parent's column:
//
//   - https://www.postgresql.org/docs/current/sql-createtable.html#SQL-CREATETABLE-PARMS-REFERENCES
//   - https://www.sqlite.org/foreignkeys.html#fk_basics
func TestValidEntryIsNotMistakenForOrphan(t *testing.T) {
	t.Parallel()
	const uuid = "123e4567-e89b-12d3-a456-426614174000"
	mysql := map[string]foreignKeyCase{
		"case": {
			parentType: "varchar(9)", parentValue: "'Ann'", childType: "varchar(9)",
			mappedType: "text", value: "ann",
		},
		"padding": {
			parentType: "varchar(9)", parentValue: "'a'", childType: "char(9)",
			mappedType: "text", value: "a ",
		},
		"binary padding": {
			parentType: "binary(4)", parentValue: "'a'", childType: "binary(4)",
			mappedType: "bytes", value: "a",
		},
		"rounded time": {
			parentType: "datetime", parentValue: "'2027-01-01 10:00:00'", childType: "datetime",
			mappedType: "timestamp", value: "2027-01-01T10:00:00.2Z",
		},
		"rounded number": {
			parentType: "decimal(9,1)", parentValue: "1.2", childType: "decimal(9,1)",
			mappedType: "float64", value: "1.23",
		},
		"float": {
			parentType: "float", parentValue: "1.2", childType: "float",
			mappedType: "float64", value: "1.2",
		},
		"text as number": {
			parentType: "int", parentValue: "7", childType: "int",
			mappedType: "text", value: "07",
		},
		"UUID format": {
			parentType: "varchar(36)", parentValue: "replace('" + uuid + "', '-', '')", childType: "char(32)",
			mappedType: "uuid", value: uuid,
		},
	}
	for kind, cases := range map[string]map[string]foreignKeyCase{
		"PostgreSQL": {
			"disabled triggers": {
				parentType: "int", parentValue: "1", childType: "int",
				mappedType: "int64", value: "2", alter: "ALTER TABLE views DISABLE TRIGGER ALL",
			},
			"padding": {
				parentType: "text", parentValue: "'a'", childType: "char(9)",
				mappedType: "text", value: "a ",
			},
			"rounded time": {
				parentType: "timestamptz", parentValue: "'2027-01-01 10:00Z'", childType: "timestamptz(0)",
				mappedType: "timestamp", value: "2027-01-01T10:00:00.2Z",
			},
			"both rounded": {
				parentType: "timestamptz(0)", parentValue: "'2027-01-01 10:00Z'", childType: "timestamptz(0)",
				mappedType: "timestamp", value: "2027-01-01T10:00:00.2Z",
			},
			"time as date": {
				parentType: "date", parentValue: "'2027-01-01'", childType: "date",
				mappedType: "timestamp", value: "2027-01-01T10:00:00Z",
			},
			"rounded number": {
				parentType: "numeric", parentValue: "1.2", childType: "numeric(9,1)",
				mappedType: "float64", value: "1.23",
			},
			"text as number": {
				parentType: "int", parentValue: "7", childType: "int",
				mappedType: "text", value: "07",
			},
		},
		"SQLite": {
			"case": {
				parentType: "text COLLATE NOCASE", parentValue: "'Ann'", childType: "text",
				mappedType: "text", value: "ann",
			},
			"affinity": {
				parentType: "integer", parentValue: "7", childType: "text",
				mappedType: "text", value: "07",
			},
			"text affinity": {
				parentType: "text", parentValue: "7", childType: "integer",
				mappedType: "int64", value: "7",
			},
			"no affinity": {
				parentType: "", parentValue: "'7'", childType: "text",
				mappedType: "int64", value: "7",
			},
			"time format": {
				parentType: "text", parentValue: "'2027-01-01 10:00:00'", childType: "datetime",
				mappedType: "timestamp", value: "2027-01-01T10:00:00Z",
			},
			"UUID format": mysql["UUID format"],
		},
		"MariaDB": mysql,
		"MySQL":   mysql,
	} {
		for name, c := range cases {
			t.Run(kind+"/"+name, func(t *testing.T) { c.assertWrittenAlongsideOrphan(t, storetest.NewDatabase(t, kind)) })
		}
	}
}

// https://www.postgresql.org/docs/18/sql-createtable.html#SQL-CREATETABLE-PARMS-ENFORCED
func TestValidEntryIsNotMistakenForOrphanOnPostgres18(t *testing.T) {
	t.Parallel()
	for feature, c := range map[string]foreignKeyCase{
		"NOT ENFORCED foreign keys": {
			parentType: "int", parentValue: "1", childType: "int", mappedType: "int64", value: "2",
			alter: "ALTER TABLE views ALTER CONSTRAINT to_refs NOT ENFORCED",
		},
		"PERIOD foreign keys": {
			parentType: "int4range", parentValue: "'[1,9)'", childType: "int4range", mappedType: "text", value: "[2,3)",
			alter: `CREATE EXTENSION btree_gist;
				ALTER TABLE refs ADD PRIMARY KEY (site, ref WITHOUT OVERLAPS);
				ALTER TABLE views DROP CONSTRAINT to_refs, ADD FOREIGN KEY (site, PERIOD ref) REFERENCES refs`,
		},
	} {
		t.Run(feature, func(t *testing.T) { c.assertWrittenAlongsideOrphan(t, storetest.NewPostgresWith(t, feature, 18)) })
	}
}
