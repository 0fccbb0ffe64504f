// Command lockkeeper keeps one of many processes at work: it runs commands and schedules under
// locks on Redis, and flushes changes in Redis into a SQL database.
//
//	lockkeeper flush run -f players.yaml
//
// lockkeeper --help lists its commands, and the exit codes that all of them share.
package main

import (
	"os"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/bench"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/demo"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushcmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/lockscmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/runcmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/servecmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/statuscmd"
)

var commands = cli.Program{Sections: []cli.Section{
	{Title: "Work on one machine of many", Commands: []cli.Command{runcmd.Command, schedulecmd.Command, flushcmd.Command}},
	{Title: "Locks", Commands: lockscmd.Commands()},
	{Title: "To find out", Commands: []cli.Command{demo.Command, statuscmd.Command, servecmd.Command, doctor.Command, bench.Command}},
	{Title: "Topics, for lockkeeper help TOPIC", Commands: []cli.Command{
		cli.Topic("environment", "The URLs of Redis, and the environment variables", cli.EnvironmentHelp),
		cli.Topic("flush-file", "The file of a flush, and its settings", flushcmd.FileHelp),
		cli.Topic("schedule-file", "The file of a schedule, and its settings", schedulecmd.FileHelp),
	}},
	{Commands: []cli.Command{demo.WorkerCommand}},
}}

func main() { os.Exit(commands.Main()) }
