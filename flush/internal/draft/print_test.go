package draft

import "testing"

func TestScalarQuotesYAMLSyntax(t *testing.T) {
	for text, want := range map[string]string{"views": "views", "Null": `"Null"`, "a: b # c": `"a: b # c"`, "a\"\\\n": `"a\"\\\n"`} {
		if got := scalar(text); got != want {
			t.Errorf("%q becomes %s, want %s", text, got, want)
		}
	}
}
