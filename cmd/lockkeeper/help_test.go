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

// tree returns all commands and topics that the help shows, but for help itself.
func tree(t *testing.T) []*cobra.Command {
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

// Each command and topic has its help in testdata: go test -run TestHelp -update writes it.
func TestHelp(t *testing.T) {
	t.Parallel()
	var files []string
	for _, c := range tree(t) {
		path := strings.Fields(c.CommandPath())[1:]
		name := strings.Join(append([]string{"help"}, path...), "-") + ".txt"
		files = append(files, filepath.Join("testdata", name))
		r := clitest.Run(t, append(path, "--help")...)
		r.Assert(t, cli.ExitOK, "\n", "")
		clitest.AssertGolden(t, name, r.Stdout)
		for line := range strings.Lines(r.Stdout) {
			if n := len([]rune(strings.TrimSuffix(line, "\n"))); n > 110 {
				t.Errorf("%s: a line of %d characters: %s", c.CommandPath(), n, line)
			}
		}
	}
	there, err := filepath.Glob("testdata/help*.txt")
	require.NoError(t, err)
	for _, file := range there {
		if !slices.Contains(files, file) {
			t.Errorf("%s is the help of no command: delete it", file)
		}
	}
	all, bare := clitest.Run(t, "--help"), clitest.Run(t)
	assert.Equal(t, all, bare, "without a command")
	clitest.Run(t, "help", "flush").Assert(t, cli.ExitOK, "players.yaml", "")
	clitest.Run(t, "man", "--help").Assert(t, cli.ExitOK, "to a directory\n\nUsage:", "") // a hidden command has only its short text
}

// The help of each command begins with its purpose, its usage, its commands and an example, and has nothing between them.
func TestHelpBeginsWithPurposeCommandsAndExample(t *testing.T) {
	t.Parallel()
	const maxPurposeLines = 4
	for _, c := range tree(t) {
		if !c.Runnable() {
			continue
		}
		name := c.CommandPath()
		page := clitest.Run(t, append([]string{"help"}, strings.Fields(name)[1:]...)...).Stdout
		purpose, rest, _ := strings.Cut(page, "\n\nUsage:\n")
		if strings.Count(purpose, "\n") >= maxPurposeLines || strings.Contains(purpose, "\n\n") || !strings.HasSuffix(purpose, ".") {
			t.Errorf("%s does not begin with a short paragraph and its usage:\n%s", name, purpose)
		}
		lists, examples, _ := strings.Cut(rest, "\n\nExamples:\n")
		if !strings.HasPrefix(examples, c.Example+"\n") {
			t.Errorf("%s does not show its examples", name)
		}
		for _, list := range strings.Split(lists, "\n\n")[1:] {
			if !listOfCommands.MatchString(list) {
				t.Errorf("%s has this before its examples:\n%s", name, list)
			}
		}
		for _, sub := range c.Commands() {
			if !sub.Hidden && !strings.Contains(lists, "\n  "+sub.Name()+" ") {
				t.Errorf("%s does not list %s before its examples", name, sub.Name())
			}
		}
	}
}

var listOfCommands = regexp.MustCompile(`^.+:(\n  [a-z-]+  +[A-Z].+)+$`)

// A long reference is a topic. lockkeeper help shows it, and each page that names a topic names one that exists.
func TestHelpTopics(t *testing.T) {
	t.Parallel()
	const maxLines = 30
	namedTopic := regexp.MustCompile(`lockkeeper\s+help\s+([a-z-]+)`)
	for _, c := range tree(t) {
		if !c.Runnable() {
			clitest.Run(t, "help", c.Name()).Assert(t, cli.ExitOK, c.Long, "")
		} else if lines := strings.Count(c.Long, "\n") + 1; lines > maxLines {
			t.Errorf("%s has %d lines of text: move its reference to a topic", c.CommandPath(), lines)
		}
		for _, match := range namedTopic.FindAllStringSubmatch(c.Long, -1) {
			clitest.Run(t, "help", match[1]).Assert(t, cli.ExitOK, "\n", "")
		}
	}
}

// Each command says in a line and at length what it does, and shows it.
func TestEveryCommandIsExplained(t *testing.T) {
	t.Parallel()
	for _, c := range tree(t) {
		name := c.CommandPath()
		if c.Short == "" || strings.HasSuffix(c.Short, ".") || len(c.Short) > 80 {
			t.Errorf("%s: its short text is %q", name, c.Short)
		}
		require.NotEqual(t, c.Long, "", name)
		assert.NotEqual(t, c.Long, c.Short, name)
		if c.Runnable() && !strings.Contains(c.Example, "  "+name) {
			t.Errorf("%s has no example of itself", name)
		}
		c.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if flag.Usage == "" {
				t.Errorf("%s: --%s is not explained", name, flag.Name)
			}
		})
	}
}

// What the examples show is understood: commands that are there, with their flags.
func TestExamplesAreUnderstood(t *testing.T) {
	t.Parallel()
	for _, c := range tree(t) {
		for line := range strings.Lines(c.Example) {
			checkCommandLine(t, c.CommandPath()+" --help", line)
		}
	}
	for _, wrong := range []string{"flush rum", "flush run --nonsense", "flush run x", "nonsense --help", "completion"} {
		assert.Error(t, understand(strings.Fields(wrong)), wrong)
	}
}

// checkCommandLine has the program's own parser read each call of lockkeeper in a line of a shell.
func checkCommandLine(t *testing.T, where, line string) (calls int) {
	t.Helper()
	words := shellWords(line)
	for i, word := range words {
		first := i == 0 || slices.Contains([]string{"|", "&&", "(", "sudo", "--"}, words[i-1]) || strings.Contains(words[i-1], "=")
		if filepath.Base(word) != "lockkeeper" || !first {
			continue
		}
		args := words[i+1:]
		if end := slices.IndexFunc(args, func(s string) bool { return slices.Contains([]string{"|", "&&", ")", ">", "#"}, s) }); end >= 0 {
			args = args[:end]
		}
		calls++
		if err := understand(args); err != nil {
			t.Errorf("%s: %s: %v", where, strings.TrimSpace(line), err)
		}
	}
	return calls
}

// understand parses a command line and runs nothing.
func understand(args []string) error {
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

// shellWords splits a line as a shell does, as far as examples need it.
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

// Each global flag can come from the environment, and the help lists its variable.
func TestEnvironmentOfGlobalFlags(t *testing.T) {
	t.Parallel()
	password := clitest.WriteFile(t, "password", "wrong")
	for name, value := range map[string]string{
		"redis": "http://x", "redis-password-file": password + "-not", "prefix": strings.Repeat("x", 600), "log-level": "loud", "log-format": "xml",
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
		if !strings.Contains(listed, "\n  "+cli.Variable(root, flag)+" ") {
			t.Errorf("lockkeeper help environment does not list %s", cli.Variable(root, flag))
		}
	})
}

// The flags of a command can come from the environment too, and the command line wins.
func TestEnvironmentOfCommands(t *testing.T) {
	t.Parallel()
	players, _ := clitest.PlayersFile(t)
	env := []string{"LOCKKEEPER_FLUSH_CHECK_FILE=" + players, "LOCKKEEPER_RUN_TTL=1ms", "LOCKKEEPER_RUN_WAIT=soon", "LOCKKEEPER_VERSION_JSON=true"}
	clitest.RunCommand(t, clitest.Command(t, env, "flush", "check")).Assert(t, cli.ExitOK, "player", "")
	clitest.RunCommand(t, clitest.Command(t, env, "version")).Assert(t, cli.ExitOK, `"platform"`, "")
	clitest.RunCommand(t, clitest.Command(t, env, "run", "x", "--", "true")).Assert(t, cli.ExitUsage, "", "LOCKKEEPER_RUN_WAIT: ")
	clitest.RunCommand(t, clitest.Command(t, env, "run", "--wait", "1s", "x", "--", "true")).Assert(t, cli.ExitUsage, "", "1ms")
}

func TestVersion(t *testing.T) {
	t.Parallel()
	r := clitest.Run(t, "version")
	r.Assert(t, cli.ExitOK, "lockkeeper ", "")
	assert.Contains(t, r.Stdout, "go1.")
	assert.Equal(t, strings.Count(r.Stdout, "\n"), 1)
	clitest.Run(t, "version", "--json").Assert(t, cli.ExitOK, `"platform": "`, "")
}

func TestCompletion(t *testing.T) {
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

// Each command has its page, which keeps the layout of the help.
func TestManual(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "man1")
	clitest.Run(t, "man", dir).Assert(t, cli.ExitOK, "", "")
	for _, c := range tree(t) {
		text, err := os.ReadFile(filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"))
		assert.NoError(t, err)
		if !bytes.HasPrefix(text, []byte(".TH ")) {
			t.Errorf("%s: %q", c.CommandPath(), text)
		}
	}
	clitest.Run(t, "man").Assert(t, cli.ExitUsage, "", "specify an output directory:")
}
