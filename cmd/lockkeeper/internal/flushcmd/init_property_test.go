package flushcmd

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A bystander is a column that has nothing to do with the keys.
type bystander struct {
	table, name, declared, stored string
	isRequired                    bool
	rows                          string // the number of rows with the stored value
}

// A typedValue is an SQL type and a literal of that type.
type typedValue struct{ sqlType, literal string }

var (
	// Column names that init might mistake for its target.
	textNames     = strings.Fields("content data body payload")
	temptingNames = strings.Fields("content data value count body payload amount score points total quantity " +
		"status position time updated_at")

	textValue    = typedValue{"text", "'an essay'"}
	integerValue = typedValue{"integer", "7001"}
	storedValues = []typedValue{
		textValue, {"varchar(200)", "'a title'"}, integerValue, {"bigint", "2"}, {"decimal(8,2)", "19.25"},
		{"double precision", "0.5"}, {"boolean", "true"}, {"date", "'2020-02-03'"},
		{"timestamp", "'2020-02-03 04:05:06'"}, {"jsonb", `'{"a": 1}'`},
	}
	createdTable = regexp.MustCompile(`CREATE TABLE (\w+)`)
)

// chooseBystanders returns some columns for each table, with names that neither the keys nor the tables have.
func chooseBystanders(app application, random *rand.Rand) (chosen []*bystander) {
	for _, table := range createdTable.FindAllStringSubmatch(app.tables, -1) {
		names := slices.DeleteFunc(slices.Clone(temptingNames), func(name string) bool {
			return regexp.MustCompile(`(?i)(^|[^a-z])` + name + `s?($|[^a-z])`).MatchString(app.keys + " " + app.tables)
		})
		for i, name := range names {
			// Pick about two names at random, and additionally half of the first four.
			if random.IntN(len(names)) > 1 && (i > 3 || random.IntN(2) == 0) {
				continue
			}

			value := storedValues[random.IntN(len(storedValues))]
			if random.IntN(2) == 0 { // use the type that the name suggests
				value = integerValue
				if slices.Contains(textNames, name) {
					value = textValue
				}
			}
			chosen = append(chosen, &bystander{
				table: table[1], name: name, declared: value.sqlType, stored: value.literal,
				isRequired: random.IntN(2) == 0,
			})
		}
	}
	return chosen
}

// add adds the column without a default, and sets it in every existing row.
func (b *bystander) add(fixture *initFixture, database storetest.Database) {
	if database.IsMySQL() {
		b.declared = strings.NewReplacer("timestamp", "datetime", "jsonb", "json").Replace(b.declared)
	}
	alter := "ALTER TABLE " + b.table
	storetest.Exec(fixture.t, fixture.db, fmt.Sprintf("%s ADD COLUMN %s %s", alter, b.name, b.declared))
	storetest.Exec(fixture.t, fixture.db, fmt.Sprintf("UPDATE %s SET %s = %s", b.table, b.name, b.stored))

	switch column := b.name + " " + b.declared; {
	case !b.isRequired:
	case database.IsMySQL():
		storetest.Exec(fixture.t, fixture.db, alter+" MODIFY "+column+" NOT NULL")
	case database.Kind == sqlfence.Postgres:
		storetest.Exec(fixture.t, fixture.db, alter+" ALTER "+b.name+" SET NOT NULL")
	default: // https://www.sqlite.org/lang_altertable.html#otheralter
		const setNotNull = "PRAGMA writable_schema = ON; " +
			"UPDATE sqlite_schema SET sql = replace(sql, ', %s', ', %[1]s NOT NULL') WHERE name = '%s'; " +
			"PRAGMA writable_schema = RESET"
		storetest.Exec(fixture.t, fixture.db, fmt.Sprintf(setNotNull, column, b.table))
	}

	b.rows = fixture.selectText("SELECT count(*) FROM " + b.table)
}

// A generated config never writes to a column without evidence, whether it is complete or filled in with the first
// options. The test follows the first suggested command that names none of the added columns.
func TestInitLeavesOtherColumnsAlone(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for i, app := range applications {
		for seed := range uint64(3) {
			t.Run(fmt.Sprint(app.name, "/seed ", seed), func(t *testing.T) {
				t.Parallel()
				kinds := storetest.Installed()
				database := storetest.NewDatabase(t, kinds[int(seed)%len(kinds)])
				fixture := app.install(t, database)
				added := chooseBystanders(app, rand.New(rand.NewPCG(seed, uint64(i))))
				args := fixture.firstCommand(app)
				for _, b := range added {
					b.add(fixture, database)
					t.Logf("%+v", *b)
				}

				result := fixture.runInit(args...)
				for range maxInitRuns - 1 {
					commands := slices.DeleteFunc(commandsIn(result.Stderr), func(command []string) bool {
						return slices.ContainsFunc(added, func(b *bystander) bool {
							return slices.Contains(command, b.name) ||
								strings.Contains(strings.Join(command, " "), "{"+b.name+"}")
						})
					})
					if result.Code != cli.ExitOK && len(commands) > 0 {
						result = fixture.runInit(commands[0]...)
					}
				}
				t.Log(result.Stdout, result.Stderr)
				if result.Code != cli.ExitOK {
					result.Assert(t, cli.ExitUsage, "", "")
				}

				file := fillFirstOptions(result.Stdout)
				if _, err := config.Parse([]byte(file), "draft"); err != nil && result.Code != cli.ExitOK {
					return // the user has to name something
				}
				flushFile(t, fixture.env, file)

				for _, b := range added {
					if result.Code != cli.ExitOK || b.isRequired { // new rows may get a value
						const kept = "SELECT count(*) FROM (SELECT 1 FROM %s WHERE %s = %s LIMIT %s) AS kept"
						fixture.assertRows(fmt.Sprintf(kept, b.table, b.name, b.stored, b.rows), b.rows)
						continue
					}
					const keptAndSet = "SELECT count(CASE WHEN %s = %s THEN 1 END), count(%[1]s) FROM %[3]s"
					fixture.assertRows(fmt.Sprintf(keptAndSet, b.name, b.stored, b.table), b.rows+" "+b.rows)
				}
			})
		}
	}
}
