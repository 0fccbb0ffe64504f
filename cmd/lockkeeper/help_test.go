package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// allCommands returns every command and topic that the help lists, except help itself.
func allCommands(t *testing.T) []*cobra.Command {
	t.Helper()
	var all []*cobra.Command
	var add func(c *cobra.Command)
	add = func(c *cobra.Command) {
		all = append(all, c)
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
				add(sub)
			}
		}
	}
	add(commands.Command())

	require.GreaterOrEqual(t, len(all), 20)
	return all
}

// Each command and topic has a golden file in the manual. To regenerate them, run go test -run TestHelp -update.
func TestHelp(t *testing.T) {
	t.Parallel()
	const maxColumns = 110
	const helpDir = "../../docs/reference/help"
	index := clitest.ReadFile(t, "../../docs/reference/commands.md")
	var files []string
	for _, c := range allCommands(t) {
		path := strings.Fields(c.CommandPath())[1:]
		name := strings.Join(append([]string{"help"}, path...), "-") + ".txt"
		file := filepath.Join(helpDir, name)
		files = append(files, file)
		row := "](help/" + name + ") | "
		if c.HasParent() {
			row += c.Short + " |"
		}
		assert.True(t, strings.Contains(index, row), "docs/reference/commands.md needs a row with", row)

		r := clitest.Run(t, append(path, "--help")...)
		r.Assert(t, cli.ExitOK, "\n", "")
		clitest.AssertGoldenAt(t, file, r.Stdout)
		for line := range strings.Lines(r.Stdout) {
			assert.LessOrEqual(t, len([]rune(strings.TrimSuffix(line, "\n"))), maxColumns, c.CommandPath(), line)
		}
	}

	goldenFiles, err := filepath.Glob(helpDir + "/*")
	require.NoError(t, err)
	for _, file := range goldenFiles {
		assert.True(t, slices.Contains(files, file), file+" belongs to no command: delete it")
	}

	assert.Equal(t, clitest.Run(t), clitest.Run(t, "--help"), "without a command")
	clitest.Run(t, "help", "flush").Assert(t, cli.ExitOK, "players.yaml", "")
	// A hidden command has only a short description.
	clitest.Run(t, "man", "--help").Assert(t, cli.ExitOK, "to a directory\n\nUsage:", "")
}

// Each help page begins with the purpose, usage, subcommands and examples, with nothing in between.
func TestHelpBeginsWithPurposeCommandsAndExample(t *testing.T) {
	t.Parallel()
	const maxPurposeLines = 4
	for _, c := range allCommands(t) {
		if !c.Runnable() {
			continue
		}

		name := c.CommandPath()
		page := clitest.Run(t, append([]string{"help"}, strings.Fields(name)[1:]...)...).Stdout

		purpose, rest, _ := strings.Cut(page, "\n\nUsage:\n")
		assert.Less(t, strings.Count(purpose, "\n"), maxPurposeLines, name, purpose)
		assert.NotContains(t, purpose, "\n\n", name+": the purpose must be one paragraph")
		assert.True(t, strings.HasSuffix(purpose, "."), name+": the purpose must end with a period", purpose)

		lists, examples, _ := strings.Cut(rest, "\n\nExamples:\n")
		assert.True(t, strings.HasPrefix(examples, c.Example+"\n"), name+" must show its examples", examples)
		for _, list := range strings.Split(lists, "\n\n")[1:] {
			assert.True(t, listOfCommands.MatchString(list), name+": only subcommands may precede the examples", list)
		}
		for _, sub := range c.Commands() {
			if !sub.Hidden {
				assert.Contains(t, lists, "\n  "+sub.Name()+" ", name)
			}
		}
	}
}

var listOfCommands = regexp.MustCompile(`^.+:(\n  [a-z-]+  +[A-Z].+)+$`)

// lockkeeper help shows each topic, and pages refer only to topics that exist.
func TestLongReferencesAreHelpTopics(t *testing.T) {
	t.Parallel()
	const maxLines = 30
	namedTopic := regexp.MustCompile(`lockkeeper\s+help\s+([a-z-]+)`)

	for _, c := range allCommands(t) {
		if !c.Runnable() {
			clitest.Run(t, "help", c.Name()).Assert(t, cli.ExitOK, c.Long, "")
		} else {
			assert.LessOrEqual(t, strings.Count(c.Long, "\n")+1, maxLines, c.CommandPath()+": move the reference to a topic")
		}
		for _, match := range namedTopic.FindAllStringSubmatch(c.Long, -1) {
			clitest.Run(t, "help", match[1]).Assert(t, cli.ExitOK, "\n", "")
		}
	}
}

func TestEveryCommandHasDescriptionsAndExample(t *testing.T) {
	t.Parallel()
	for _, c := range allCommands(t) {
		t.Run(c.CommandPath(), func(t *testing.T) {
			assert.NotEqual(t, c.Short, "")
			assert.False(t, strings.HasSuffix(c.Short, "."), "a short description has no period", c.Short)
			assert.LessOrEqual(t, len(c.Short), 80, c.Short)
			assert.NotEqual(t, c.Long, "")
			assert.NotEqual(t, c.Long, c.Short)
			if c.Runnable() {
				assert.Contains(t, c.Example, "  "+c.CommandPath())
			}
			c.LocalFlags().VisitAll(func(flag *pflag.Flag) { assert.NotEqual(t, flag.Usage, "", "--"+flag.Name) })
		})
	}
}

func TestExamplesUseExistingCommandsAndFlags(t *testing.T) {
	t.Parallel()
	for _, c := range allCommands(t) {
		for line := range strings.Lines(c.Example) {
			checkCommandLine(t, c.CommandPath()+" --help", line)
		}
	}

	for _, wrong := range []string{"flush rum", "flush run --nonsense", "flush run x", "nonsense --help", "completion"} {
		assert.Error(t, parseArgs(strings.Fields(wrong)), wrong)
	}
}

// checkCommandLine parses each lockkeeper invocation in a shell line with the program's own parser.
func checkCommandLine(t *testing.T, where, line string) (calls int) {
	t.Helper()
	precedesCommand := func(word string) bool {
		return slices.Contains([]string{"|", "&&", "(", "sudo", "--"}, word) || strings.Contains(word, "=")
	}
	endsCommand := func(word string) bool { return slices.Contains([]string{"|", "&&", ")", ">", "#"}, word) }

	words := shellWords(line)
	for i, word := range words {
		isCommand := i == 0 || precedesCommand(words[i-1])
		if filepath.Base(word) != "lockkeeper" || !isCommand {
			continue
		}
		args := words[i+1:]
		if end := slices.IndexFunc(args, endsCommand); end >= 0 {
			args = args[:end]
		}
		calls++
		assert.NoError(t, parseArgs(args), where, strings.TrimSpace(line))
	}
	return calls
}

// parseArgs validates a command line without running it.
func parseArgs(args []string) error {
	root := commands.Command()
	c, rest, err := root.Find(args)
	if err != nil {
		return err
	}

	c.InitDefaultHelpFlag()
	if err := c.ParseFlags(rest); err != nil {
		return err
	}
	if help, err := c.Flags().GetBool("help"); err != nil || help && !c.HasSubCommands() {
		return err
	}
	return c.ValidateArgs(c.Flags().Args())
}

// shellWords splits a line like a shell. It supports only the syntax that the examples use.
func shellWords(line string) []string {
	var words []string
	var word strings.Builder
	quote, inWord := rune(0), false
	end := func() {
		if inWord {
			words = append(words, word.String())
		}
		word.Reset()
		inWord = false
	}

	for _, r := range line {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote, inWord = r, true
		case strings.ContainsRune(" \t\n", r):
			end()
		case strings.ContainsRune("|()<>", r):
			end()
			words = append(words, string(r))
		default:
			word.WriteRune(r)
			inWord = true
		}
	}
	end()
	return words
}

func TestGlobalFlagsHaveDocumentedEnvironmentVariables(t *testing.T) {
	t.Parallel()
	password := clitest.WriteFile(t, "password", "wrong")
	for name, value := range map[string]string{
		"redis":               "http://x",
		"redis-password-file": password + "-not",
		"prefix":              strings.Repeat("x", 600),
		"log-level":           "loud",
		"log-format":          "xml",
	} {
		players, _ := clitest.PlayersFile(t)
		args := []string{"flush", "status", "-f", players}

		byFlag := clitest.Run(t, append(args, "--"+name, value)...)
		byFlag.Assert(t, cli.ExitUsage, "", "lockkeeper: ")
		env := "LOCKKEEPER_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		got := clitest.RunCommand(t, clitest.Command(t, []string{env + "=" + value}, args...))
		assert.Equal(t, got, byFlag, env)
	}

	root := commands.Command()
	listed := clitest.Run(t, "help", "environment").Stdout
	root.PersistentFlags().VisitAll(func(flag *pflag.Flag) {
		assert.Contains(t, listed, "\n  "+cli.Variable(root, flag)+" ")
	})
}

func TestCommandFlagsFallBackToEnvironment(t *testing.T) {
	t.Parallel()
	players, _ := clitest.PlayersFile(t)
	env := []string{
		"LOCKKEEPER_FLUSH_CHECK_FILE=" + players, "LOCKKEEPER_VERSION_JSON=true",
		"LOCKKEEPER_RUN_TTL=1ms", "LOCKKEEPER_RUN_WAIT=soon",
	}
	run := func(args ...string) clitest.Result { return clitest.RunCommand(t, clitest.Command(t, env, args...)) }

	run("flush", "check").Assert(t, cli.ExitOK, "player", "")
	run("version").Assert(t, cli.ExitOK, `"platform"`, "")
	run("run", "x", "--", "true").Assert(t, cli.ExitUsage, "", "LOCKKEEPER_RUN_WAIT: ")
	run("run", "--wait", "1s", "x", "--", "true").Assert(t, cli.ExitUsage, "", "1ms")
}

func TestVersionPrintsOneLineOrJSON(t *testing.T) {
	t.Parallel()
	r := clitest.Run(t, "version")
	r.Assert(t, cli.ExitOK, "lockkeeper ", "")
	assert.Contains(t, r.Stdout, "go1.")
	assert.Equal(t, strings.Count(r.Stdout, "\n"), 1)

	clitest.Run(t, "version", "--json").Assert(t, cli.ExitOK, `"platform": "`, "")
}

func TestCompletionSupportsEachShell(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		clitest.Run(t, "completion", shell).Assert(t, cli.ExitOK, "lockkeeper", "")
	}

	for _, args := range [][]string{{"completion"}, {"completion", "csh"}, {"completion", "bash", "zsh"}} {
		clitest.Run(t, args...).Assert(t, cli.ExitUsage, "", "lockkeeper: specify a shell:")
	}

	clitest.Run(t, "__complete", "flush", "").Assert(t, cli.ExitOK, "status\t", "")
	clitest.Run(t, "__complete", "flush", "run", "-f", "").Assert(t, cli.ExitOK, "yaml\n", "")
	clitest.Run(t, "__complete", "completion", "").Assert(t, cli.ExitOK, "zsh\n", "")
}

func TestManWritesPageForEachCommand(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "man1")
	clitest.Run(t, "man", dir).Assert(t, cli.ExitOK, "", "")

	for _, c := range allCommands(t) {
		text, err := os.ReadFile(filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"))
		assert.NoError(t, err)
		assert.True(t, bytes.HasPrefix(text, []byte(".TH ")), c.CommandPath()+" must begin with .TH", string(text))
	}

	clitest.Run(t, "man").Assert(t, cli.ExitUsage, "", "specify an output directory:")
}
