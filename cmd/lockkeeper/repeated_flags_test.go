package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestRepeatedFlagWarnsOfIgnoredValues(t *testing.T) {
	t.Parallel()
	players, _ := clitest.PlayersFile(t)
	files := strings.NewReplacer(
		"SCHEDULE", clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, run: [date]}]"),
		"CRONTAB", clitest.WriteFile(t, "s.crontab", "CRON_TZ=UTC\n@daily date\n"),
		"PLAYERS", players,
	)
	redis := "LOCKKEEPER_REDIS=" + redistest.Start(t).URL()

	for _, tt := range []struct{ name, args, variable, want string }{
		{name: "file", args: "schedule check -f a.yaml --file SCHEDULE", want: `last is used" ignored=a.yaml` + "\n"},
		{name: "three files", args: "schedule check -f a -f SCHEDULE -f b -f SCHEDULE", want: `ignored="a, b"`},
		{name: "crontab", args: "schedule check --crontab a --crontab CRONTAB", want: "--crontab takes one value"},
		{name: "table", args: "flush pause -f PLAYERS --table a --table b", want: "--table takes one value"},
		{name: "keys", args: "flush init --keys a:* --keys b:*", want: "--keys takes one value"},
		{name: "lock metrics", args: "serve --lock-metrics a --lock-metrics b --listen :invalid", want: "--lock-metrics takes one value"},
		{name: "JSON log", args: "schedule check -f a -f SCHEDULE --log-format json", want: `"ignored":"a"`},
		{name: "password", args: "schedule check -f redis://:secret@a -f SCHEDULE", want: "only the last is used"},
		{name: "JSON turned off", args: "schedule ls -f a -f SCHEDULE --json=false", want: "ignored=a"},
		{name: "same value", args: "schedule check -f SCHEDULE -f SCHEDULE"},
		{name: "variable", args: "schedule check -f SCHEDULE", variable: "LOCKKEEPER_SCHEDULE_CHECK_FILE=a"},
		{name: "other flag", args: "schedule check -f SCHEDULE --prefix a --prefix b"},
		{name: "JSON", args: "schedule ls -f a -f SCHEDULE --json"},
		{name: "health check", args: "schedule ls -f a -f SCHEDULE --check"},
		{name: "completion", args: "__complete flush pause -f a -f PLAYERS --table="},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := clitest.RunWithEnv(t, []string{redis, tt.variable}, strings.Fields(files.Replace(tt.args))...)

			assert.Contains(t, r.Stderr, tt.want)
			assert.Equal(t, strings.Contains(r.Stderr, "takes one value"), tt.want != "", r.Stderr)
			assert.NotContains(t, r.Stderr, "secret")
		})
	}
}

func TestLastValueOfRepeatedFlagWins(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "s.yaml", "schedule: mine\njobs: [{name: a, every: 1h, run: [date]}]")

	r := clitest.Run(t, "schedule", "check", "-f", "missing.yaml", "-f", file)

	r.Assert(t, cli.ExitOK, "schedule mine: ", "missing.yaml")
	assert.NotContains(t, r.Stdout, "missing.yaml")
}
