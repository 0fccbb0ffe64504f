package repotest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// readAll returns the contents, by path, of all files whose names match.
func readAll(t *testing.T, matches func(name string) bool) map[string]string {
	t.Helper()
	texts := make(map[string]string)
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != "." && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		if d.IsDir() || !matches(d.Name()) {
			return nil
		}
		text, err := os.ReadFile(path)
		texts[path] = string(text)
		return err
	})
	require.NoError(t, err)
	return texts
}

func isMarkdown(name string) bool { return strings.HasSuffix(name, ".md") }
func isTestFile(name string) bool { return strings.HasSuffix(name, "_test.go") }

var (
	namedTest = regexp.MustCompile("`((?:Test|Fuzz|Example|Benchmark)[A-Za-z0-9_]*)[`/]")
	testFunc  = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example|Benchmark)[A-Za-z0-9_]*)\(`)
)

// testsIn returns the names of the tests that the files define.
func testsIn(files map[string]string) map[string]bool {
	defined := make(map[string]bool)
	for _, text := range files {
		for _, match := range testFunc.FindAllStringSubmatch(text, -1) {
			defined[match[1]] = true
		}
	}
	return defined
}

// missingTests returns the tests that a document names but no test file has.
func missingTests(document string, defined map[string]bool) []string {
	var missing []string
	for _, match := range namedTest.FindAllStringSubmatch(document, -1) {
		if !defined[match[1]] {
			missing = append(missing, match[1])
		}
	}
	return missing
}

func TestDocumentsNameTestsThatExist(t *testing.T) {
	defined := testsIn(readAll(t, isTestFile))
	for path, text := range readAll(t, isMarkdown) {
		for _, name := range missingTests(text, defined) {
			t.Errorf("%s names %s, which no test file has", path, name)
		}
	}

	missing := missingTests("see `TestNoSuchThing` and `TestDocumentsNameTestsThatExist`", defined)
	assert.SliceEqual(t, missing, []string{"TestNoSuchThing"}, "the check must detect an unknown test")
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// normalizeCode removes indentation and empty lines, so that code can be compared.
func normalizeCode(code string) string {
	var lines []string
	for line := range strings.Lines(code) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}

// uncompiledBlocks returns a document's Go blocks that appear in none of the normalized test files. It skips
// complete programs, which TestDocuments runs.
func uncompiledBlocks(document string, files map[string]string) []string {
	var out []string
	for _, match := range goBlock.FindAllStringSubmatch(document, -1) {
		block := normalizeCode(match[1])
		found := strings.HasPrefix(match[1], "package main\n")
		for _, text := range files {
			found = found || strings.Contains(text, block)
		}
		if !found {
			out = append(out, match[1])
		}
	}
	return out
}

func TestCodeInDocumentsIsCompiled(t *testing.T) {
	files := readAll(t, isTestFile)
	for path, text := range files {
		files[path] = normalizeCode(text)
	}

	for path, text := range readAll(t, isMarkdown) {
		for _, block := range uncompiledBlocks(text, files) {
			t.Errorf("%s has code that no test file contains:\n%s", path, block)
		}
	}

	got := uncompiledBlocks("```go\nno.Such(code)\n```\n", nil)
	assert.Len(t, got, 1, "the check must detect uncompiled code")
}

// If the example in a doc.go needs a driver or a client, another package that imports them compiles it.
func TestPackagesHaveAnExample(t *testing.T) {
	for path, text := range readAll(t, func(name string) bool { return name == "doc.go" }) {
		dir := filepath.Dir(path)
		if strings.Contains(dir, "internal") || strings.HasPrefix(dir, "lab") {
			continue
		}
		assert.Contains(t, text, "\n//\t", path+" must have an example")
	}
}
