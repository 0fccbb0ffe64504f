package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Long-running commands use logfmt elsewhere, or with --log-format text.
func TestLogIsHumanReadableOnTerminalByDefault(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 1s, shell: exit 3}\n")
	terminal := clitest.NewTerminal(t, server)

	terminal.Type("${run% run} schedule run -f " + file + "\n")
	terminal.WaitForOutput(" started (schedule nightly, jobs 1, redis ")
	terminal.WaitForOutput(" warn: run ended (schedule nightly, job report, ")
	terminal.Type(clitest.CtrlC)
	terminal.WaitForOutput("ready> ")

	terminal.Type("${run% run} schedule run -f " + file + " --log-format text\n")
	terminal.WaitForOutput(" level=INFO msg=started schedule=nightly ")
	terminal.Type(clitest.CtrlC)
	terminal.WaitForOutput("ready> ")
}

func TestHelpFitsTheTerminal(t *testing.T) {
	t.Parallel()
	for _, c := range allCommands(t) {
		t.Run(c.CommandPath(), func(t *testing.T) {
			args := append([]string{"help"}, strings.Fields(c.CommandPath())[1:]...)

			screen := clitest.RunOnTerminal(t, args...)

			for line := range strings.SplitSeq(screen, "\n") {
				if !strings.Contains(c.Example, line) {
					assert.LessOrEqual(t, cli.TextWidth(line), clitest.Columns, line)
				}
			}
			for example := range strings.SplitSeq(c.Example, "\n") {
				command, _, _ := strings.Cut(example, " # ")
				assert.Contains(t, screen, strings.TrimSpace(command))
			}
			assert.SliceEqual(t, sortedWords(screen), sortedWords(clitest.Run(t, args...).Stdout))
		})
	}
}

func sortedWords(page string) []string {
	return slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(page, "#", "")))
}

func TestHelpScreens(t *testing.T) {
	t.Parallel()
	clitest.AssertGolden(t, "screen-help.txt", clitest.RunOnTerminal(t, "help"))
	clitest.AssertGolden(t, "screen-help-schedule-file.txt", clitest.RunOnTerminal(t, "help", "schedule-file"))
}

func TestHelpWithoutCommandFitsOneScreen(t *testing.T) {
	t.Parallel()

	screen := clitest.RunOnTerminal(t)

	const promptRows = 2 // before and after the output
	assert.LessOrEqual(t, strings.Count(screen, "\n"), clitest.Rows-promptRows)
	clitest.AssertGolden(t, "screen-no-command.txt", screen)
}

func TestHelpWithoutCommandIsCompleteInPipe(t *testing.T) {
	t.Parallel()
	help := clitest.Run(t, "--help").Stdout

	clitest.Run(t).Assert(t, cli.ExitOK, help, "")
}

func TestStatusScreenOfStoppedJob(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	worker.Stop()

	screen := clitest.RunOnTerminal(t, "status", "--redis", env.Server.URL())

	clitest.AssertGolden(t, "screen-status.txt", strings.ReplaceAll(screen, env.Server.URL(), "redis://cache"))
}

func TestTabOffersValuesAndJobNames(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	url := env.Server.URL()
	clitest.Start(t, nil, env.Args("run")...).WaitForLog("term began")
	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\njobs:\n  - {name: report, every: 1s, shell: exit}\n")
	clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", url).WaitForLog("run ended")

	const noFiles, files = ":4\n", ":0\n" // cobra.ShellCompDirective
	for _, tt := range []struct{ name, typed, want string }{
		{name: "meanings", typed: "flush init --as", want: "copy\nincrements\nqueue\ntotals\n" + noFiles},
		{name: "global flag", typed: "ls --log-level", want: "debug\ninfo\nwarn\nerror\n" + noFiles},
		{name: "free text", typed: "flush pause --reason", want: noFiles},
		{name: "file flag", typed: "ls --redis-ca-file", want: files},
		{name: "command to run", typed: "run report --", want: files},
		{name: "no arguments", typed: "status", want: noFiles},
		{name: "flush job", typed: "flush parked ls --redis " + url, want: "players\n" + noFiles},
		{name: "job given by file", typed: "flush status -f p.yaml --redis " + url, want: noFiles},
		{name: "scheduled job", typed: "schedule logs --redis " + url, want: "nightly/report\n" + noFiles},
		{name: "no Redis", typed: "flush status --redis unix://" + t.TempDir() + "/none", want: noFiles},
	} {
		t.Run(tt.name, func(t *testing.T) {
			args := append(strings.Fields("__complete "+tt.typed), "")

			// On a busy host, an attempt can time out.
			redistest.WaitFor(t, "Tab offers "+tt.want, func() bool {
				result := clitest.Run(t, args...)
				assert.NotContains(t, result.Stderr, "lockkeeper")
				return result.Stdout == tt.want
			})
		})
	}
}
