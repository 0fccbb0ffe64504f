package schematest

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// validate checks a config file against the schema for its kind. Compiling also checks the schema itself.
func validate(t *testing.T, text string) error {
	t.Helper()
	var document map[string]any
	require.NoError(t, yaml.Unmarshal([]byte(text), &document), text)

	kind := "flush"
	if document["schedule"] != nil {
		kind = "schedule"
	}
	schema, err := jsonschema.NewCompiler().Compile("../../packaging/schemas/" + kind + ".schema.json")
	require.NoError(t, err)
	return schema.Validate(document)
}

var (
	codeBlock      = regexp.MustCompile("(?s)```yaml\n(.*?)```")
	configMapValue = regexp.MustCompile(`\.yaml: \|\n((?:    .*\n)+)`)
	wholeFile      = regexp.MustCompile(`(?s)(.+)`)
)

func TestExamplesAreValid(t *testing.T) {
	repo := os.DirFS("../..")
	const testdata = "cmd/lockkeeper/internal/config/testdata/"
	for glob, example := range map[string]*regexp.Regexp{
		"README.md":                       codeBlock,
		"docs/*/*.md":                     codeBlock,
		"examples/*/*.yaml":               wholeFile,
		"packaging/kubernetes/*.yaml":     configMapValue,
		testdata + "good/*.yaml":          wholeFile,
		testdata + "schedule/good/*.yaml": wholeFile,
	} {
		files, err := fs.Glob(repo, glob)
		require.NoError(t, err)

		examples := 0
		for _, file := range files {
			data, err := fs.ReadFile(repo, file)
			require.NoError(t, err)
			for _, match := range example.FindAllStringSubmatch(string(data), -1) {
				examples++
				t.Run(path.Base(file), func(t *testing.T) {
					assert.NoError(t, validate(t, complete(match[1])), file, match[1])
				})
			}
		}
		assert.Greater(t, examples, 0, "examples in "+glob)
	}
}

// complete turns a list of mappings or jobs into a config file.
func complete(text string) string {
	switch start := strings.TrimLeft(text, " -{"); {
	case strings.HasPrefix(start, "keys:"):
		if !strings.Contains(text, "table:") && !strings.Contains(text, "sql:") { // an excerpt of a mapping
			text += "    table: example\n"
		}
		return "job: example\nmappings:\n" + text
	case strings.HasPrefix(start, "name:"):
		return "schedule: example\njobs:\n" + text
	}
	return text
}

func TestMistakesAreRejected(t *testing.T) {
	flush := complete("- {keys: k, table: t, absent: null, each: {value: json}, scan: {every: 1m30s, deletes: 5%}, " +
		"except: [k1], key: {id: int64}, columns: {n: {type: 'decimal(9,2)', merge: max}}}")
	schedule := complete("- {name: report, every: 1h, run: [sleep, 1], catch_up: 2h, retries: 1, retry_pause: 1s}")
	oneOff := "schedule: s\nsemaphores: {db: 2}\njobs: [{name: launch, at: '2027-03-01T09:00:00Z', semaphore: db, run: [date]}]"
	for _, tt := range []struct{ name, valid, old, mistake string }{
		{name: "semaphore without slots", valid: oneOff, old: "db: 2", mistake: "db: 0"},
		{name: "at with every", valid: oneOff, old: "at:", mistake: "every: 1h, at:"},
		{name: "at with jitter", valid: oneOff, old: "at:", mistake: "jitter: 1s, at:"},
		{name: "unknown flush setting", valid: flush, old: "mappings:", mistake: "intervall: 1s\nmappings:"},
		{name: "unknown mapping setting", valid: flush, old: "columns:", mistake: "colums:"},
		{name: "unknown each setting", valid: flush, old: "value:", mistake: "values:"},
		{name: "unknown scan setting", valid: flush, old: "deletes:", mistake: "delete:"},
		{name: "unknown column setting", valid: flush, old: "merge:", mistake: "merges:"},
		{name: "except without a list", valid: flush, old: "[k1]", mistake: "k1"},
		{name: "empty except", valid: flush, old: "[k1]", mistake: "[]"},
		{name: "duplicate exception", valid: flush, old: "[k1]", mistake: "[k1, k1]"},
		{name: "unknown type", valid: flush, old: "int64", mistake: "integer"},
		{name: "merge in a key column", valid: flush, old: "int64", mistake: "{type: int64, merge: max}"},
		{name: "key without a type", valid: flush, old: "{id: int64}", mistake: "id"},
		{name: "no table or SQL", valid: flush, old: "table: t,", mistake: ""},
		{name: "duration without a unit", valid: flush, old: "1m30s", mistake: "90"},
		{name: "no percent sign", valid: flush, old: "5%", mistake: "'5'"},
		{name: "unknown schedule setting", valid: schedule, old: "jobs:", mistake: "zone: UTC\njobs:"},
		{name: "unknown job setting", valid: schedule, old: "catch_up:", mistake: "catchup:"},
		{name: "duration in days", valid: schedule, old: "1h", mistake: "1d"},
		{name: "both cron and every", valid: schedule, old: "every:", mistake: "cron: '@daily', every:"},
		{name: "no command", valid: schedule, old: "run: [sleep, 1],", mistake: ""},
		{name: "shell line in run", valid: schedule, old: "[sleep, 1]", mistake: "sleep 1"},
		{name: "boolean catch_up", valid: schedule, old: "2h", mistake: "true"},
		{name: "pause without retries", valid: schedule, old: "retries: 1,", mistake: ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			require.NoError(t, validate(t, tt.valid), "without the mistake")

			text := strings.Replace(tt.valid, tt.old, tt.mistake, 1)
			assert.Error(t, validate(t, text), text)
		})
	}
}
