package flushcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const initHelp = `Generate a flush config file by sampling Redis and the database, without modifying either.

Without --keys, init scans Redis for up to 10 seconds and lists the key patterns, each with
its type, count, likely table and the command to run next.

With --keys, it samples up to 100 Redis keys and prints a config file. If the table doesn't
exist, the file creates it. Choose --as by what your old flush job does:

  increments  adds each count to a column, then removes it from Redis
  totals      sets a column to a running total or a set's size, and leaves it in Redis
  queue       writes each entry to a row, then removes it from Redis
  copy        overwrites rows, and leaves the data in Redis

Use increments only for deltas that the table doesn't include yet, and totals if the application
reads the counts from Redis. Use queue only if it never reads an entry again, and copy only if
the values change nowhere but in Redis. A table that has rows requires --as.

The file is a form. init fills in what follows from your flags, from equal names (viewCount
matches view_count) and from unique indexes. Each open question is a FILL_IN placeholder, below
a comment with the choices, and init exits with status 64. Answer them in the file, then preview
the result with flush plan.

A file without questions gets a dry run, with warnings and a row preview on standard error.
The file never includes custom SQL or the database password.

In a pattern, * doesn't match a colon. To choose the key columns, replace every * with a
placeholder named after its column, as in article:{slug}:views.`

type initFlags struct {
	flush.DraftOptions
	database, job string
}

func initCommand(a *cli.App) *cobra.Command {
	var f initFlags
	c := &cobra.Command{
		Use:   "init [--keys PATTERN]",
		Short: "Generate a config file from your Redis keys and tables",
		Long:  initHelp,
		Example: `  lockkeeper flush init --database sqlite:blog.db
  lockkeeper flush init --database sqlite:blog.db --keys 'views:*' --table articles --as increments
  lockkeeper flush init --keys 'player:*' > players.yaml`,
		Args: cli.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
			defer cancel()

			return printDraft(ctx, a, f)
		},
	}

	c.Flags().StringVar(&f.Keys, "keys", "", "Redis key, or `PATTERN` with a * for each ID; omit to list the patterns")
	c.Flags().StringVar(&f.As, "as", "", "`MEANING` of the data: increments, totals, queue or copy")
	c.Flags().StringVar(&f.Table, "table", "", "table `NAME` (default: a new table named after the Redis keys)")
	c.Flags().StringVar(&f.database, "database", "", "database `URL`; defaults to $"+cli.EnvDatabase)
	c.Flags().StringVar(&f.job, "job", "", "job `NAME` (default: derived from the table and key pattern)")
	c.Flags().StringVar(&f.Column, "column", "", "`NAME` of the column for the value or score")
	c.Flags().StringVar(&f.Group, "group", "", "`NAME` of the stream consumer group that your old job uses, or none")
	c.Flags().StringVar(&f.Each, "each", "", "`PATTERN` for fields, members or list elements that hold IDs, such as '{user_id}::{post_id}'")
	return c
}

func printDraft(ctx context.Context, a *cli.App, f initFlags) error {
	target, err := draftDatabase(a, f)
	if err != nil {
		return err
	}

	if target.Kind() != 0 {
		if f.DB, f.Dialect, err = target.OpenToInspect(ctx); err != nil {
			return cli.Unavailable(err)
		}
	}

	if f.DB != nil {
		defer func() { _ = f.DB.Close() }() // nothing was written
	} else if err := checkMissingDatabase(a, target); err != nil {
		return err
	}

	server, err := a.Connect()
	if err != nil {
		return err
	}
	defer server.Close()

	server.WarnIfClusterNode(ctx, a)

	f.Command = draftCommand(a, f, target)
	f.Width = cli.LayoutOf(a.Stdout).Width
	table, mappings, err := flush.Draft(ctx, server.Conn, f.DraftOptions)
	if errors.Is(err, lockkeeper.ErrUnavailable) {
		return server.Explain(err)
	}

	if mappings == "" { // Draft returns text, an error, or both
		if errors.Is(err, lockkeeper.ErrInvalid) {
			return err
		}

		return fmt.Errorf("%s: %w", target, err)
	}

	if f.Keys == "" {
		return a.Printf("%s", mappings)
	}

	questions := err

	job := cmp.Or(f.job, nameJob(table, f.DraftOptions))
	if _, err := flush.NewProducer(server.Conn, "", job); err != nil {
		return cli.Usagef("--job: %w", err)
	}

	yaml := draftInstructions(a) + draftHeader(job, target) + draftInterval(f.As) + mappings
	if questions != nil {
		return printIncompleteFile(a, yaml, questions)
	}

	warnings, err := tryDraft(ctx, a, server.Conn, yaml, f)
	yaml += commentLines("WARNING", warnings...)
	if err != nil {
		yaml += commentLines("FILL_IN", err.Error())
		return printIncompleteFile(a, yaml, cli.Usagef("the generated config failed its dry run: %v", err))
	}

	return printFile(a, yaml)
}

// checkMissingDatabase warns about a SQLite path that looks wrong. It returns an error if the URL's form is wrong and
// the intended file exists, because the generated config would create a second database.
func checkMissingDatabase(a *cli.App, target sqlopen.Database) error {
	if target.Kind() == 0 {
		return nil
	}

	wrongForm := target.PathAdvice()
	similarFile := flushfile.SuggestDatabase(target)
	if wrongForm != "" && similarFile != "" {
		return cli.Usagef("the SQLite file does not exist: %s", wrongForm)
	}

	if advice := cmp.Or(wrongForm, similarFile); advice != "" {
		a.Log.Warn(advice)
	}

	return nil
}

// printIncompleteFile prints a file that no command accepts until it is edited, and returns the reason.
func printIncompleteFile(a *cli.App, yaml string, reason error) error {
	if _, err := config.Parse([]byte(yaml), "draft"); err == nil { // it has no placeholder yet
		yaml += "    FILL_IN: fix the mapping, then delete this line\n"
	}

	_ = printFile(a, notReady+yaml) // the reason matters more than a write error
	return fmt.Errorf("%w\nthe config file is incomplete: replace each FILL_IN before you run it", reason)
}

// printFile prints the file, and repeats its warnings on standard error because the file is usually redirected.
func printFile(a *cli.App, yaml string) error {
	if warnings := warningInFile.FindAllString(yaml, -1); warnings != nil {
		list := strings.Join(warnings, "")
		if cli.LayoutOf(a.Stderr).IsTerminal() {
			list = uncomment.Replace(list)
		}

		a.Notef("Review these warnings before you run the config file:\n%s", list)
	}

	_, err := io.WriteString(a.Stdout, wrapComments(cli.LayoutOf(a.Stdout), yaml))
	return err
}

// commentedLine captures a line's setting, which may be commented out, and the text of its last comment.
var commentedLine = regexp.MustCompile(`^((?:[^"]|"(?:\\.|[^"\\])*")*  |)# (.*)$`)

// wrapComments fits a file's comments to a terminal. The result is the same YAML, and its commands stay whole.
func wrapComments(layout cli.Layout, yaml string) string {
	if !layout.IsTerminal() {
		return yaml
	}

	const minRoom = 24
	var lines []string
	for line := range strings.SplitSeq(yaml, "\n") {
		match := commentedLine.FindStringSubmatch(line)
		isCommand := strings.Contains(line, "#   ") && strings.Contains(line, " lockkeeper flush ")
		if match == nil || isCommand || cli.TextWidth(line) <= layout.Width {
			lines = append(lines, line)
			continue
		}

		setting, comment := match[1], match[2]
		if layout.Width-cli.TextWidth(setting) < minRoom {
			lines = append(lines, strings.TrimRight(setting, " "))
			setting = "        "
		}

		parts := cli.Wrap(comment, max(minRoom, layout.Width-cli.TextWidth(setting))-len("# "))
		for i := range parts {
			parts[i] = "# " + parts[i]
		}

		lines = append(lines, cli.Hang(setting, parts)...)
	}

	return strings.Join(lines, "\n")
}

// warningInFile matches a WARNING comment and its continuation lines.
var warningInFile = regexp.MustCompile(`(?m)^    # WARNING: .*\n(    #  .*\n)*`)

// uncomment turns such comments into paragraphs that can be wrapped again. A command keeps its own line.
var uncomment = strings.NewReplacer("\n    #     ", "\n    ", "\n    #   ", " ", "    # WARNING", "  WARNING")

const notReady = `# NOT READY: replace each FILL_IN. The comment above it lists the choices.
`

// draftInterval sets a longer interval for deltas, since applications count in Redis to reduce database writes.
func draftInterval(meaning string) string {
	if meaning != "increments" {
		return ""
	}

	return "interval: 10s                        # a longer interval means fewer row updates\n"
}

var (
	partInPattern = regexp.MustCompile(`\{[A-Za-z_]\w*\*?\}`)
	wordInPattern = regexp.MustCompile(`[\pL\d]+`)
)

// nameJob derives a job name from the table and the patterns. Two files for one table need different names, or only one
// of them would run.
func nameJob(table string, o flush.DraftOptions) string {
	const longest = 100
	name := strings.NewReplacer(" ", "_", "{", "_", "}", "_").Replace(table)
	patterns := o.Keys + " " + o.Each
	if !strings.Contains(strings.ReplaceAll(patterns, "*}", ""), "*") { // otherwise the braces are those of a hash tag
		patterns = partInPattern.ReplaceAllString(patterns, " ")
	}

	suffix := strings.Join(wordInPattern.FindAllString(patterns, -1), "_")
	if o.Table == "" || suffix == "" || suffix == table {
		return name
	}

	name += "-" + suffix
	if len(name) > longest {
		name = fmt.Sprintf("%s-%08x", strings.ToValidUTF8(name[:longest-len("-00000000")], ""), crc32.ChecksumIEEE([]byte(name)))
	}

	return name
}

// draftCommand returns the start of a flush init command line for the same Redis, database and job, without passwords.
func draftCommand(a *cli.App, f initFlags, target sqlopen.Database) string {
	words := []string{"flush", "init"}
	commands := a.Commands()
	if f.database != "" {
		words = append(words, "--database", target.URLWithoutPassword())
		if target.HasPassword() && a.Env[cli.EnvDatabasePasswordFile] == "" {
			commands.PasswordVariables = append(commands.PasswordVariables, cli.EnvDatabasePassword)
		}
	}

	if f.job != "" {
		words = append(words, "--job", f.job)
	}

	return commands.Line(words...)
}

// draftDatabase returns the database given by --database or the environment, or the zero value if there is none.
func draftDatabase(a *cli.App, f initFlags) (sqlopen.Database, error) {
	url := cmp.Or(f.database, a.Env[cli.EnvDatabase])
	switch {
	case url == "" && f.Table != "":
		return sqlopen.Database{}, cli.Usagef("--table %q requires a database: pass --database URL or set %s", f.Table, cli.EnvDatabase)
	case url == "":
		return sqlopen.Database{}, nil
	case url != cmp.Or(a.Env[cli.EnvDatabase], url):
		a.Log.Warn(cli.EnvDatabase + " differs from --database and overrides the config file; unset it before using the file")
	}

	target, err := sqlopen.Parse(url)
	if err != nil {
		return sqlopen.Database{}, err
	}

	return flushfile.WithPassword(a, target)
}

// draftInstructions returns the comment that opens the file. Its commands use the Redis that was sampled.
func draftInstructions(a *cli.App) string {
	var comment strings.Builder
	comment.WriteString("# Generated by lockkeeper flush init from a sample of your data. Review it, save it as FILE, then run:\n")
	for _, command := range []string{"plan", "migrate", "run"} {
		comment.WriteString("#   " + text.Line(a.Commands().Line("flush", command, "-f", "FILE")) + "\n")
	}

	return comment.String()
}

func draftHeader(job string, target sqlopen.Database) string {
	head := "job: " + strconv.Quote(job) + "\n"
	if target.Kind() == 0 {
		return head + "# Set the database here or in " + cli.EnvDatabase + ". If the table already exists, run init again with --table.\n" +
			"# database: sqlite:PATH\n"
	}

	if target.HasPassword() {
		head += "# The password is omitted: set " + cli.EnvDatabasePassword + " or " + cli.EnvDatabasePasswordFile + ".\n"
	}

	return head + "database: " + strconv.Quote(target.URLWithoutPassword()) + "\n"
}
