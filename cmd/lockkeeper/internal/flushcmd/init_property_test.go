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
	rows                          string // how many have the stored value
}

var (
	temptingNames = strings.Fields("content data value count body payload amount score points total quantity status position time updated_at")
	storedValues  = [][2]string{
		{"text", "'an essay'"}, {"varchar(200)", "'a title'"}, {"integer", "7001"}, {"bigint", "2"}, {"decimal(8,2)", "19.25"}, {"double precision", "0.5"},
		{"boolean", "true"}, {"date", "'2020-02-03'"}, {"timestamp", "'2020-02-03 04:05:06'"}, {"jsonb", `'{"a": 1}'`},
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
			if random.IntN(len(names)) > 1 && (i > 3 || random.IntN(2) == 0) {
				continue
			}
			value := storedValues[random.IntN(len(storedValues))]
			if random.IntN(2) == 0 { // the type that the name leads one to expect
				value = storedValues[map[bool]int{true: 0, false: 2}[strings.Contains("content data body payload", name)]]
			}
			chosen = append(chosen, &bystander{table: table[1], name: name, declared: value[0], stored: value[1], isRequired: random.IntN(2) == 0})
		}
	}
	return chosen
}

// add gives the table the column, and each row its value. A new row gets none.
func (b *bystander) add(u *newUser, database storetest.Database) {
	if database.IsMySQL() {
		b.declared = strings.NewReplacer("timestamp", "datetime", "jsonb", "json").Replace(b.declared)
	}
	alter, fill := "ALTER TABLE "+b.table, fmt.Sprintf("UPDATE %s SET %s = %s", b.table, b.name, b.stored)
	storetest.Exec(u.t, u.db, fmt.Sprintf("%s ADD COLUMN %s %s", alter, b.name, b.declared))
	storetest.Exec(u.t, u.db, fill)
	switch column := b.name + " " + b.declared; {
	case !b.isRequired:
	case database.IsMySQL():
		storetest.Exec(u.t, u.db, alter+" MODIFY "+column+" NOT NULL")
	case database.Kind == sqlfence.Postgres:
		storetest.Exec(u.t, u.db, alter+" ALTER "+b.name+" SET NOT NULL")
	default: // https://www.sqlite.org/lang_altertable.html#otheralter
		storetest.Exec(u.t, u.db, fmt.Sprintf("PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, ', %s', ', %[1]s NOT NULL') WHERE name = '%s'; PRAGMA writable_schema = RESET", column, b.table))
	}
	b.rows = u.selectText("SELECT count(*) FROM " + b.table)
}

// No file writes to a column for which it has no evidence, be it ready or filled with the first options. The user here
// takes the first command that names none of the added columns.
func TestInitLeavesOtherColumnsAlone(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for i, app := range applications {
		for seed := range uint64(3) {
			t.Run(fmt.Sprint(app.name, "/seed ", seed), func(t *testing.T) {
				t.Parallel()
				kinds := storetest.Installed()
				database := storetest.NewDatabase(t, kinds[int(seed)%len(kinds)])
				u, added := app.install(t, database), chooseBystanders(app, rand.New(rand.NewPCG(seed, uint64(i))))
				args := u.firstCommand(app)
				for _, b := range added {
					b.add(u, database)
					t.Logf("%+v", *b)
				}
				r := u.runInit(args...)
				for range 3 {
					commands := slices.DeleteFunc(commandsIn(r.Stderr), func(command []string) bool {
						return slices.ContainsFunc(added, func(b *bystander) bool {
							return slices.Contains(command, b.name) || strings.Contains(strings.Join(command, " "), "{"+b.name+"}")
						})
					})
					if r.Code != cli.ExitOK && len(commands) > 0 {
						r = u.runInit(commands[0]...)
					}
				}
				t.Log(r.Stdout, r.Stderr)
				if r.Code != cli.ExitOK {
					r.Assert(t, cli.ExitUsage, "", "")
				}
				file := fillFirstOptions(r.Stdout)
				if _, err := config.Parse([]byte(file), "draft"); err != nil && r.Code != cli.ExitOK {
					return // the user has to name something
				}
				flushFile(t, u.env, file)
				for _, b := range added {
					if r.Code != cli.ExitOK || b.isRequired { // new rows may get a value
						u.wantRows(fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s WHERE %s = %s LIMIT %s) AS kept", b.table, b.name, b.stored, b.rows), b.rows)
						continue
					}
					u.wantRows(fmt.Sprintf("SELECT count(CASE WHEN %s = %s THEN 1 END), count(%[1]s) FROM %[3]s", b.name, b.stored, b.table), b.rows+" "+b.rows)
				}
			})
		}
	}
}
