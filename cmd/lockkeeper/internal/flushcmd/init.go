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
	"github.com/lockkeeper/lockkeeper/internal/store"
)

const initHelp = `Look at Redis and the database, and print a commented file for a flush. Nothing is written to either.

Without --keys, init searches for up to 10 seconds, and lists the patterns of the keys with
their types, counts and likely tables. Each line has the command for the next step.

With --keys, it compares up to 100 keys with the table. --as says what they mean:

  increments  the table lacks what Redis counts: add the numbers, and remove them from Redis
  totals      the application reads the numbers from Redis: write them, and keep them there
  queue       the application never reads an entry again: write it, and remove it from Redis
  copy        the values change only in Redis: they overwrite the rows, and a removed field or
              member loses its row, unless the keys expire; init asks if the table has more

Without --as, the file removes nothing from Redis or the table. If it would lower a number,
or if the counts differ from most stored ones, init prints no file, and asks what they mean.

A line of the file is active only on evidence: you have said it, a name in Redis is that of the
column (also viewCount or views for view_count), or the rows agree with the sample. Other
columns stay as they are. A table that does not exist gets create: true.

Without evidence, init asks, and exits with 64. It prints commands to choose from, or a file
that can't run until you have replaced each FILL_IN. Each option says when it is right. If
nothing points to one field or column, init lists them with values, and you write the name.

init tries a complete file as plan does. It shows on standard error what the file would do to
some rows, and adds the warnings of plan and migrate.

A * matches no colon. To name the parts yourself, write all of them as in a file:
article:{slug}:views. A password of the database is left out of the file.`

type initFlags struct {
	flush.DraftOptions
	database, job string
}

func initCommand(a *cli.App) *cobra.Command {
	var f initFlags
	c := &cobra.Command{
		Use:   "init [--keys PATTERN]",
		Short: "Find the keys and the table that you have, and print a file for them",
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
	c.Flags().StringVar(&f.Keys, "keys", "", "the name of a key, or a `PATTERN` with a * for each id; without it, list the patterns")
	c.Flags().StringVar(&f.As, "as", "", "the `MEANING` of the keys: increments, totals, queue or copy")
	c.Flags().StringVar(&f.Table, "table", "", "the `NAME` of the table; otherwise a new one is named after the keys")
	c.Flags().StringVar(&f.database, "database", "", "the `URL` of the database; otherwise "+cli.EnvDatabase)
	c.Flags().StringVar(&f.job, "job", "", "the `NAME` of the job; otherwise one is made of the table and the keys")
	c.Flags().StringVar(&f.Column, "column", "", "the `NAME` of the column for the value or score, if the keys do not name it")
	c.Flags().StringVar(&f.Group, "group", "", "the `NAME` of the stream's consumer group that has written the rows so far, or none")
	c.Flags().StringVar(&f.Each, "each", "", "a `PATTERN` for fields or members that are ids, such as '{user_id}::{post_id}'")
	return c
}

func printDraft(ctx context.Context, a *cli.App, f initFlags) error {
	target, err := databaseOfDraft(a, f)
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
	} else if target.Kind() != 0 && suggestDatabase(target) != "" {
		a.Log.Warn(suggestDatabase(target))
	}
	server, err := a.Connect()
	if err != nil {
		return err
	}
	defer server.Close()
	server.WarnOfPart(ctx, a)
	f.Command = commandOfDraft(a, f, target)
	table, mappings, err := flush.Draft(ctx, server.Conn, f.DraftOptions)
	switch {
	case errors.Is(err, lockkeeper.ErrUnavailable):
		return server.Explain(err)
	case errors.Is(err, lockkeeper.ErrInvalid) && mappings == "":
		return err
	case err != nil && mappings == "":
		return fmt.Errorf("%s: %w", target, err)
	case f.Keys == "":
		_, err = io.WriteString(a.Stdout, mappings)
		return err
	}
	job := cmp.Or(f.job, nameJob(table, f.DraftOptions))
	if _, err := flush.NewProducer(server.Conn, "", job); err != nil {
		return cli.Usagef("--job: %w", err)
	}
	text, doubt := headOfDraft(job, target)+paceOfDraft(f.As)+mappings, err
	if doubt == nil {
		var comments string
		comments, doubt = tryDraft(ctx, a, server.Conn, text, f)
		text += comments
	}
	return printFile(a, text, doubt)
}

// printFile prints the file. With a doubt, the file is one that can't run, and the command fails.
func printFile(a *cli.App, text string, doubt error) error {
	if doubt != nil {
		if _, err := config.Parse([]byte(text), "draft"); err == nil { // it has no blank yet
			text += "    FILL_IN: correct the mapping, and remove this line\n"
		}
		text = notReady + text
		doubt = fmt.Errorf("%w\nthe printed file is only a start, and can't run until you have replaced each FILL_IN in it", doubt)
	}
	if warnings := warningInFile.FindAllString(text, -1); warnings != nil { // the file usually goes straight to the disk
		fmt.Fprintf(a.Stderr, "The file may not fit your data, so read the WARNING before you run it:\n%s", strings.Join(warnings, ""))
	}
	_, err := io.WriteString(a.Stdout, text)
	return cmp.Or(doubt, err)
}

// warningInFile fits the comment of a warning with its further lines.
var warningInFile = regexp.MustCompile(`(?m)^    # WARNING: .*\n(    #  .*\n)*`)

const notReady = `# NOT READY. Replace each FILL_IN. The comments below it have the question, and say when each option is right.
# If you remove the line of a column, the flush leaves that column alone.
`

// paceOfDraft returns the setting interval for increments. People count in Redis to spare their database.
func paceOfDraft(meaning string) string {
	if meaning != "increments" {
		return ""
	}
	return "interval: 10s                        # a busy row costs one update in this time\n"
}

var (
	partInPattern = regexp.MustCompile(`\{[A-Za-z_]\w*\*?\}`)
	wordInPattern = regexp.MustCompile(`[\pL\d]+`)
)

// nameJob returns the name of the table, with the words of the patterns unless the table is named after them. Of two
// files with the same job, only one would run.
func nameJob(table string, o flush.DraftOptions) string {
	const longest = 100
	name, patterns := strings.NewReplacer(" ", "_", "{", "_", "}", "_").Replace(table), o.Keys+" "+o.Each
	if !strings.Contains(strings.ReplaceAll(patterns, "*}", ""), "*") { // otherwise the braces are those of a hash tag
		patterns = partInPattern.ReplaceAllString(patterns, " ")
	}
	said := strings.Join(wordInPattern.FindAllString(patterns, -1), "_")
	if o.Table == "" || said == "" || said == table {
		return name
	}
	name += "-" + said
	if len(name) > longest {
		name = fmt.Sprintf("%s-%08x", strings.ToValidUTF8(name[:longest-9], ""), crc32.ChecksumIEEE([]byte(name)))
	}
	return name
}

// commandOfDraft returns the beginning of a command for the same Redis, database and job. It has no password.
func commandOfDraft(a *cli.App, f initFlags, target store.Database) string {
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

// databaseOfDraft returns the database of the flag or the environment, or the zero value.
func databaseOfDraft(a *cli.App, f initFlags) (store.Database, error) {
	url := cmp.Or(f.database, a.Env[cli.EnvDatabase])
	switch {
	case url == "" && f.Table != "":
		return store.Database{}, cli.Usagef("no database in which to look for the table %q: name it with --database URL, or set %s", f.Table, cli.EnvDatabase)
	case url == "":
		return store.Database{}, nil
	case url != cmp.Or(a.Env[cli.EnvDatabase], url):
		a.Log.Warn(cli.EnvDatabase + " differs from --database, and the other commands prefer it to the file: unset it before you use the file")
	}
	target, err := store.Parse(url)
	if err != nil {
		return store.Database{}, err
	}
	return flushfile.WithPassword(a, target)
}

func headOfDraft(job string, target store.Database) string {
	head := "# Proposed by lockkeeper flush init, from a sample of the keys. Read it, and then:\n" +
		"#   lockkeeper flush plan -f FILE\n#   lockkeeper flush migrate -f FILE\n#   lockkeeper flush run -f FILE\n" +
		"job: " + strconv.Quote(job) + "\n"
	if target.Kind() == 0 {
		return head + "# Name the database here or in " + cli.EnvDatabase + ". If it has the table already, run init again with --table.\n" +
			"# database: sqlite:PATH\n"
	}
	if target.HasPassword() {
		head += "# The password is not in this file: set " + cli.EnvDatabasePassword + " or " + cli.EnvDatabasePasswordFile + ".\n"
	}
	return head + "database: " + strconv.Quote(target.URLWithoutPassword()) + "\n"
}
