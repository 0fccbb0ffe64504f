// Command lockkeeper runs commands under Redis-based distributed locks, runs cron jobs across
// several hosts, and provides write-behind from Redis to a SQL database.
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
	{Title: "Core commands", Commands: []cli.Command{runcmd.Command, schedulecmd.Command, flushcmd.Command}},
	{Title: "Lock commands", Commands: lockscmd.Commands()},
	{Title: "Monitoring and evaluation", Commands: []cli.Command{demo.Command, statuscmd.Command, servecmd.Command, doctor.Command, bench.Command}},
	{Title: "Help topics (lockkeeper help TOPIC)", Commands: []cli.Command{
		cli.Topic("environment", "Redis URLs and environment variables", cli.EnvironmentHelp),
		cli.Topic("flush-file", "Flush config file reference", flushcmd.FileHelp),
		cli.Topic("schedule-file", "Schedule config file reference", schedulecmd.FileHelp),
	}},
	{Commands: []cli.Command{demo.WorkerCommand}},
}}

func main() { os.Exit(commands.Main()) }
