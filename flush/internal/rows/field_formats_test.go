package rows

import "testing"

func TestCheckMissingField(t *testing.T) {
	for _, tt := range []struct {
		field, other  string
		beside, alone bool // it is parked beside a mapped field, and without one
	}{
		{"name", `"name"`, true, true},
		{"name", `b'name'`, true, true},
		{"name", `s:4:"name";`, true, true},
		{"name", "\xac\xed\x00\x05t\x00\x04name", true, true},
		{"name", "\x80\x04\x95\x08\x00\x8c\x04name\x94.", true, true},
		{"name", "\x03nam\xe5", true, true},
		{"name", "n\x00a\x00m\x00e\x00", true, true},
		{"name", "\ufeffname", true, true},
		{"name", "NAME ", true, true},
		{"user_name", "userName", true, true},
		{"user_name", "user.name", true, true},
		{"userName", `"User-Name"`, true, true},
		{"größe", "Größe", true, true},
		{"name", "user.name", false, true},
		{"name", ":name", false, true},
		{"class", "_class", false, true},
		{"name", "last_name", false, false},
		{"name", `"nickname"`, false, false},
		{"day_1_11", "day_11_1", false, false},
		{"name", "", false, false},
	} {
		for noneFound, want := range map[bool]bool{false: tt.beside, true: tt.alone} {
			if err := checkMissingField(tt.field, []string{tt.other, ""}, noneFound); (err != nil) != want {
				t.Errorf("%q for %q, no field found: %v: got %v", tt.other, tt.field, noneFound, err)
			}
		}
	}
}

func TestCheckMissingPath(t *testing.T) {
	for _, tt := range []struct {
		path, document string
		beside, alone  bool
	}{
		{"name", `{"Name": 1}`, true, true},
		{"name", `["com.example.User", {"name": 1}]`, true, true},
		{"name", `"{\"name\": 1}"`, true, true},
		{"address.city", `{"address": ["java.util.HashMap", {"city": 1}]}`, true, true},
		{"address.city", `{"address": {"City": 1}}`, true, true},
		{"address.city", `{"address.city": 1}`, true, true},
		{"name", `{"attributes": {"name": 1}}`, true, true},
		{"name", `{"user": {"name": 1}}`, false, true},
		{"name", `{"kind": "name"}`, false, false},
		{"address.city", `{"address": null, "city": 1}`, false, false},
		{"mapped", `{"Mapped": 1}`, false, true},
	} {
		for noneFound, want := range map[bool]bool{false: tt.beside, true: tt.alone} {
			tree := newPathTree([]string{tt.path})
			reached := make([]string, len(tree.steps))
			tree.follow(tt.document, Verbatim, reached)
			raw, rest := tree.lastReached(tt.path, reached)
			if err := checkMissingPath(raw, tt.path, rest, []string{tt.path, "Mapped"}, noneFound); (err != nil) != want {
				t.Errorf("%s in %s, no path found: %v: got %v", tt.path, tt.document, noneFound, err)
			}
		}
	}
}
