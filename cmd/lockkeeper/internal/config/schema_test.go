package config

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A jsonSchema has the keywords that must agree with the parser. lab/schematest runs a real validator.
type jsonSchema struct {
	Ref              string `json:"$ref"`
	Description      string
	Type             json.RawMessage
	Enum             []string // null decodes as ""
	Minimum, Maximum int
	Properties       map[string]jsonSchema
	Definitions      map[string]jsonSchema
}

func readSchema(t *testing.T, kind string) (schema jsonSchema) {
	t.Helper()
	data, err := os.ReadFile("../../../../packaging/schemas/" + kind + ".schema.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &schema))
	return schema
}

// The parser's errors list the settings, values and ranges that it accepts, so this test needs no list of its own.
func TestSchemasMatchParser(t *testing.T) {
	flushSchema, scheduleSchema := readSchema(t, "flush"), readSchema(t, "schedule")
	const mapping = "job: j\nmappings:\n- keys: 'k:{id}'\n  table: t\n  "
	const key, columns = "key: {id: int64}\n  ", "columns: {value: text}\n  "
	for name, tt := range map[string]struct {
		schema jsonSchema
		file   string // %s stands for one setting
	}{
		"flush":      {flushSchema, "%s"},
		"mapping":    {flushSchema.Definitions["mapping"], mapping + key + columns + "%s"},
		"each":       {flushSchema.Definitions["each"], mapping + key + columns + "source: list\n  take: true\n  each: {%s}"},
		"scan":       {flushSchema.Definitions["scan"], mapping + key + columns + "scan: {%s}"},
		"column":     {flushSchema.Definitions["column"], mapping + key + "columns: {c: {type: text, %s}}"},
		"key column": {flushSchema.Definitions["keyColumn"], mapping + columns + "key: {id: {type: text, %s}}"},
		"parameter":  {flushSchema.Definitions["parameter"], mapping + key + "values: {c: {type: text, %s}}"},
		"schedule":   {scheduleSchema, "schedule: s\n%s"},
		"job":        {scheduleSchema.Definitions["job"], "schedule: s\njobs:\n- %s"},
	} {
		t.Run(name, func(t *testing.T) {
			const unknown = "zzzzzzzz"
			errorFor := func(setting string) string {
				text := fmt.Appendf(nil, tt.file, setting+": "+unknown)
				_, err := Parse(text, "f.yaml")
				if IsSchedule(text) {
					_, err = ParseSchedule(text, "f.yaml")
				}
				return fmt.Sprint(err)
			}
			wantListed(t, errorFor(unknown), "valid keys: ", slices.Collect(maps.Keys(tt.schema.Properties)))

			for setting, property := range tt.schema.Properties {
				if property.Ref != "" {
					property = flushSchema.Definitions["column"].Properties[path.Base(property.Ref)]
				}
				assert.NotEqual(t, property.Description, "", setting)
				got := errorFor(setting)
				if isBoolean := strings.Contains(got, "expected true or false"); isBoolean != (string(property.Type) == `"boolean"`) {
					t.Errorf("%s has type %s in the schema, but the parser says: %s", setting, property.Type, got)
				}
				if want := fmt.Sprintf("integer from %d to %d\n", property.Minimum, property.Maximum); property.Maximum > 0 && !strings.Contains(got+"\n", want) {
					t.Errorf("%s: got %q, want %q", setting, got, want)
				}
				if setting == "merge" { // package flush writes this error, and doesn't know the config file's name for its default
					got = strings.Replace(got, ": use ", ": use replace, ", 1)
				}
				if property.Enum != nil {
					wantListed(t, got, unknown+`".*[:;] use `, property.Enum)
				}
			}
		})
	}
}

// wantListed checks the list of words that follows a pattern in the parser's error.
func wantListed(t *testing.T, message, pattern string, inSchema []string) {
	t.Helper()
	var got []string
	if match := regexp.MustCompile(pattern + `([\w, ]+)`).FindStringSubmatch(message); match != nil {
		got = regexp.MustCompile(`,? or |, `).Split(match[1], -1)
	}
	slices.Sort(got)
	want := slices.DeleteFunc(slices.Sorted(slices.Values(inSchema)), func(word string) bool { return word == "" })
	if !slices.Equal(got, want) {
		t.Errorf("the parser accepts %q, but the schema has %q:\n%s", got, want, message)
	}
}
