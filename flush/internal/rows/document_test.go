package rows

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// FuzzPaths compares path lookups with encoding/json, and checks that no input causes a panic.
func FuzzPaths(f *testing.F) {
	for _, text := range []string{
		` { "b" : "}\\" , "\u0061" : [ { "b" : "\"]" } , -1e3 ] } `, `{"a":{"0":{"b":1}},"a":[]}`,
		`[[],{"":null}]`, `{}`, `"a"`, `{"a":Set[1L]}`, `["a.B",{}]`, `"\`,
	} {
		for _, path := range []string{"a", "a.0.b", "a.1", "a.01", "1.", "b"} {
			f.Add(text, path)
		}
	}

	f.Fuzz(func(t *testing.T, text, path string) {
		if path == "" || path == "." {
			return
		}

		layout := Layout{Source: JSON, Keys: &Pattern{}, IsJSON: true, ExactKey: true}
		m, _ := NewMapper(layout, nil, []Column{{Field: path, Type: value.Type{Kind: value.Text}}})
		m.convertDocument(&Item{Value: Quoted.unwrap(text)}, make([]any, 1))
		if !isStorableJSON(text) {
			return
		}

		want := json.RawMessage(text)
		for name := range strings.SplitSeq(path, ".") {
			members, elements := map[string]json.RawMessage{}, []json.RawMessage{}
			_, _ = json.Unmarshal(want, &members), json.Unmarshal(want, &elements)
			for i, element := range elements {
				members[strconv.Itoa(i)] = element
			}
			want = members[name]
		}

		reached := make([]string, len(m.paths.steps))
		m.paths.follow(text, Verbatim, reached)
		assert.Equal(t, reached[m.paths.ends[0]], string(want), path, text)
		assert.Equal(t, removeJavaTypes(text), text)
	})
}
