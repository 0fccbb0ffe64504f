package rows

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMissingFieldIsParkedIfSpelledDifferently(t *testing.T) {
	for _, tt := range []struct {
		field, other                         string
		parkedIfSomeFound, parkedIfNoneFound bool // by how many of the other mapped fields exist
	}{
		{field: "name", other: `"name"`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: `b'name'`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: `s:4:"name";`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "\xac\xed\x00\x05t\x00\x04name", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "\x80\x04\x95\x08\x00\x8c\x04name\x94.", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "\x03nam\xe5", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "n\x00a\x00m\x00e\x00", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "\ufeffname", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "NAME ", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "user_name", other: "userName", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "user_name", other: "user.name", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "userName", other: `"User-Name"`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "größe", other: "Größe", parkedIfSomeFound: true, parkedIfNoneFound: true},
		{field: "name", other: "user.name", parkedIfNoneFound: true},
		{field: "name", other: ":name", parkedIfNoneFound: true},
		{field: "class", other: "_class", parkedIfNoneFound: true},
		{field: "name", other: "last_name"},
		{field: "name", other: `"nickname"`},
		{field: "day_1_11", other: "day_11_1"},
		{field: "name", other: ""},
	} {
		for noneFound, want := range map[bool]bool{false: tt.parkedIfSomeFound, true: tt.parkedIfNoneFound} {
			t.Run(fmt.Sprintf("%q for %s, noneFound=%t", tt.other, tt.field, noneFound), func(t *testing.T) {
				err := checkMissingField(tt.field, []string{tt.other, ""}, noneFound)
				assert.Equal(t, err != nil, want, err)
			})
		}
	}
}

func TestMissingPathIsParkedIfFoundElsewhere(t *testing.T) {
	for _, tt := range []struct {
		path, document                       string
		parkedIfSomeFound, parkedIfNoneFound bool
	}{
		{path: "name", document: `{"Name": 1}`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{path: "name", document: `["com.example.User", {"name": 1}]`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{path: "name", document: `"{\"name\": 1}"`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{
			path: "address.city", document: `{"address": ["java.util.HashMap", {"city": 1}]}`,
			parkedIfSomeFound: true, parkedIfNoneFound: true,
		},
		{path: "address.city", document: `{"address": {"City": 1}}`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{path: "address.city", document: `{"address.city": 1}`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{path: "name", document: `{"attributes": {"name": 1}}`, parkedIfSomeFound: true, parkedIfNoneFound: true},
		{path: "name", document: `{"user": {"name": 1}}`, parkedIfNoneFound: true},
		{path: "name", document: `{"kind": "name"}`},
		{path: "address.city", document: `{"address": null, "city": 1}`},
		{path: "mapped", document: `{"Mapped": 1}`, parkedIfNoneFound: true},
	} {
		for noneFound, want := range map[bool]bool{false: tt.parkedIfSomeFound, true: tt.parkedIfNoneFound} {
			t.Run(fmt.Sprintf("%s in %s, noneFound=%t", tt.path, tt.document, noneFound), func(t *testing.T) {
				tree := newPathTree([]string{tt.path})
				reached := make([]string, len(tree.steps))
				tree.follow(tt.document, Verbatim, reached)
				raw, rest := tree.lastReached(tt.path, reached)
				err := checkMissingPath(raw, tt.path, rest, []string{tt.path, "Mapped"}, noneFound)
				assert.Equal(t, err != nil, want, err)
			})
		}
	}
}
