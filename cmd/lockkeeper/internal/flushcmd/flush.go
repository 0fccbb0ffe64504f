package flushcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
)

// Command returns the command flush, with those below it.
func Command(a *cli.App) *cobra.Command {
	c := cli.Group(&cobra.Command{
		Use:   "flush",
		Short: "Bring changes in Redis into a SQL database",
		Long: `Bring changes in Redis into the rows of a SQL database. Start it on several machines: one
process does the work, and the others stand by.

A file such as players.yaml says which keys become which rows. lockkeeper help flush-file has an
example, and explains the settings.`,
		Example: `  lockkeeper flush init --keys 'player:*' > players.yaml
  lockkeeper flush check   -f players.yaml     # every mistake in the file at once
  lockkeeper flush migrate -f players.yaml     # make the tables
  lockkeeper flush plan    -f players.yaml     # what would be done; nothing is written
  lockkeeper flush run     -f players.yaml     # on as many machines as you like
  lockkeeper flush status  -f players.yaml     # how it is`,
	})
	for _, sub := range []*cobra.Command{
		runCommand(a), checkCommand(a), migrateCommand(a), planCommand(a),
		statusCommand(a), nowCommand(a), pauseCommand(a), resumeCommand(a),
		drainCommand(a), stepDownCommand(a), verifyCommand(a), resyncCommand(a), loadCommand(a),
	} {
		sub.Args = cli.NoArgs
		cli.AddFileFlag(sub, "flush")
		c.AddCommand(sub)
	}
	c.AddCommand(initCommand(a), parkedCommand(a), scriptCommand(a))
	return c
}

func scriptCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "script",
		Short: "Print the script that changes a key and marks the change",
		Long: `Print the Lua script that changes a key and marks the change in one step, for applications in
any language. Its first lines say which keys and arguments it takes. On a Redis Cluster the
key needs the hash tag of the job, as in player:{players}:7.`,
		Example: `  lockkeeper flush script | redis-cli -u "$LOCKKEEPER_REDIS" -x SCRIPT LOAD`,
		Args:    cli.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := io.WriteString(a.Stdout, flush.MarkScript())
			return err
		},
	}
}

// addTableFlag gives a command the flag --table.
func addTableFlag(c *cobra.Command, table *string, what string) {
	c.Flags().StringVar(table, "table", "", what)
}

// FileHelp explains the file of a flush.
const FileHelp = `The file of a flush says which keys become which rows; this is players.yaml:

  job: players                  # all processes of the job use the same name
  database: sqlite:players.db   # or ` + cli.EnvDatabase + ` in the environment
  mappings:
    - keys: "player:{id}"       # player:7 becomes the row with id 7
      table: player
      create: true              # make the table if it is not there
      key:
        id: int64
      columns:
        name: text
        score: {type: int64, field: points, required: true}
    - keys: "views:{id}"        # INCR views:7 is added to the row of player 7, exactly once
      source: string
      take: true                # what is written leaves Redis
      table: player_views
      create: true
      key: {id: int64}
      columns: {views: {type: int64, merge: add}}

  Databases: sqlite:PATH, postgres://USER@HOST/DATABASE, mysql:// and mariadb:// likewise.
  Other settings of a file: batch, interval: 1s, ttl: 10s, and max_parked: 5%. If a
  larger share of a mapping's keys than that can't be written, the mapping is paused.
  With accept_empty: true the job goes on when Redis has lost its data; see flush load.
  With accept_restored: true, mappings with take go on after a restore; see flush resume.
  Of a mapping:
    source   hash, string, json, set, list, zset or stream: what the keys are
    each     a row for every field, member or element: {name: "{user}::{post}"}, {value: json}
    write    upsert, update (never makes or deletes a row) or insert (never changes one)
    no_row   park or drop: a value for which update finds no row, or a new row whose parent is gone
    sql      your own statements instead of a table, with a name, and :parameters from values
    quoted   true: a JSON serializer has written the texts, as in Spring and Redisson
    missing  keep, park or delete: the row of a key that disappeared without a recorded delete
    limit    elements of a set, list or sorted set; 10000
    follow   true: hear of changes from Redis itself, so that the application needs no marks
    scan     {every: 1m, deletes: 5%}: compare all keys, for what changes without a mark
  The types: text, bytes, int64, uint64, decimal(p,s), float64, bool, timestamp (RFC 3339),
  timestamp(s), (ms), (us) and (ns), date, uuid, json.
  Of a column, besides type, field and required:
    merge    add, max or first: how the value and the stored one become one
    absent   null or keep: the column of a field that is not there
    zone     the zone of a timestamp that names none, such as Asia/Shanghai
    default  the value of a field that is not there; otherwise NULL
    nulls    a list of texts that mean NULL
    empty    value, null or park: what an empty text is
    scale    error or round: a decimal with too many digits after the point
    invalid  park or replace: a text that is not UTF-8

All processes of a job must reach the same database. An SQLite file is for the processes
of one machine: do not put it on a network drive.

The worker finds keys with follow, take, a fixed name or a scan by itself. For other keys,
the application marks each change in the same step in which it makes it: through the Go
package flush, or in any other language with the script that flush script prints.`
