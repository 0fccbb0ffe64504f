package schematest

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"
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
		found := false
		for _, file := range files {
			data, err := fs.ReadFile(repo, file)
			require.NoError(t, err)
			for _, match := range example.FindAllStringSubmatch(string(data), -1) {
				found = true
				t.Run(path.Base(file), func(t *testing.T) {
					if err := validate(t, complete(match[1])); err != nil {
						t.Errorf("%s: %v in:\n%s", file, err, match[1])
					}
				})
			}
		}
		if !found {
			t.Errorf("found no examples in %s", glob)
		}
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
	flush := complete("- {keys: k, table: t, absent: null, each: {value: json}, scan: {every: 1m30s, deletes: 5%}, key: {id: int64}, columns: {n: {type: 'decimal(9,2)', merge: max}}}")
	schedule := complete("- {name: report, every: 1h, run: [sleep, 1], catch_up: 2h, retries: 1, retry_pause: 1s}")
	for name, tt := range map[string]struct{ valid, old, mistake string }{
		"unknown flush setting":    {flush, "mappings:", "intervall: 1s\nmappings:"},
		"unknown mapping setting":  {flush, "columns:", "colums:"},
		"unknown each setting":     {flush, "value:", "values:"},
		"unknown scan setting":     {flush, "deletes:", "delete:"},
		"unknown column setting":   {flush, "merge:", "merges:"},
		"unknown type":             {flush, "int64", "integer"},
		"merge in a key column":    {flush, "int64", "{type: int64, merge: max}"},
		"key without a type":       {flush, "{id: int64}", "id"},
		"no table or SQL":          {flush, "table: t,", ""},
		"duration without a unit":  {flush, "1m30s", "90"},
		"no percent sign":          {flush, "5%", "'5'"},
		"unknown schedule setting": {schedule, "jobs:", "zone: UTC\njobs:"},
		"unknown job setting":      {schedule, "catch_up:", "catchup:"},
		"duration in days":         {schedule, "1h", "1d"},
		"both cron and every":      {schedule, "every:", "cron: '@daily', every:"},
		"no command":               {schedule, "run: [sleep, 1],", ""},
		"shell line in run":        {schedule, "[sleep, 1]", "sleep 1"},
		"boolean catch_up":         {schedule, "2h", "true"},
		"pause without retries":    {schedule, "retries: 1,", ""},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, validate(t, tt.valid), "without the mistake")
			text := strings.Replace(tt.valid, tt.old, tt.mistake, 1)
			assert.Error(t, validate(t, text), "got no error, want one for", text)
		})
	}
}
