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
		"flush":   {schema: flushSchema, file: "%s"},
		"mapping": {schema: flushSchema.Definitions["mapping"], file: mapping + key + columns + "%s"},
		"each": {schema: flushSchema.Definitions["each"],
			file: mapping + key + columns + "source: list\n  take: true\n  each: {%s}"},
		"scan":       {schema: flushSchema.Definitions["scan"], file: mapping + key + columns + "scan: {%s}"},
		"column":     {schema: flushSchema.Definitions["column"], file: mapping + key + "columns: {c: {type: text, %s}}"},
		"key column": {schema: flushSchema.Definitions["keyColumn"], file: mapping + columns + "key: {id: {type: text, %s}}"},
		"parameter":  {schema: flushSchema.Definitions["parameter"], file: mapping + key + "values: {c: {type: text, %s}}"},
		"schedule":   {schema: scheduleSchema, file: "schedule: s\n%s"},
		"job":        {schema: scheduleSchema.Definitions["job"], file: "schedule: s\njobs:\n- %s"},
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
			assertListed(t, errorFor(unknown), "valid keys: ", slices.Collect(maps.Keys(tt.schema.Properties)))

			for setting, property := range tt.schema.Properties {
				if property.Ref != "" {
					property = flushSchema.Definitions["column"].Properties[path.Base(property.Ref)]
				}
				assert.NotEqual(t, property.Description, "", setting)

				got := errorFor(setting)
				isBoolean := string(property.Type) == `"boolean"`
				assert.Equal(t, strings.Contains(got, "expected true or false"), isBoolean,
					"the parser and the schema must agree on whether this is a boolean", setting, got)
				if property.Maximum > 0 {
					want := fmt.Sprintf("integer from %d to %d\n", property.Minimum, property.Maximum)
					assert.Contains(t, got+"\n", want, setting)
				}

				if property.Enum != nil {
					assertListed(t, got, unknown+`".*[:;] use `, property.Enum)
				}
			}
		})
	}
}

// assertListed checks the list of words that follows a pattern in the parser's error.
func assertListed(t *testing.T, message, pattern string, inSchema []string) {
	t.Helper()
	var got []string
	if match := regexp.MustCompile(pattern + `([\w, ]+)`).FindStringSubmatch(message); match != nil {
		got = regexp.MustCompile(`,? or |, `).Split(match[1], -1)
	}

	slices.Sort(got)
	want := slices.DeleteFunc(slices.Sorted(slices.Values(inSchema)), func(word string) bool { return word == "" })
	assert.SliceEqual(t, got, want, "the parser must accept the same words as the schema", message)
}
