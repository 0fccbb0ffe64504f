package flushfile

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/setting"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
)

// SuggestDatabase returns a "did you mean" hint if a SQLite file is missing but a similar path exists, or "" otherwise.
func SuggestDatabase(target sqlopen.Database) string {
	path, isFile := strings.CutPrefix(target.String(), "sqlite:")
	likely := cmp.Or(correctPath(filepath.Clean(path)), correctPath(filepath.Base(path)))
	if !isFile || likely == "" || likely == filepath.Clean(path) {
		return ""
	}

	return fmt.Sprintf("file %q does not exist; did you mean %s?", path, "sqlite:"+likely)
}

// correctPath returns path if it exists, or else a similar path that does, or "".
func correctPath(path string) string {
	if _, err := os.Stat(path); err == nil || filepath.Dir(path) == path {
		return path
	}

	folder := correctPath(filepath.Dir(path))
	entries, _ := os.ReadDir(folder) // an unreadable directory yields no suggestions
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}

	name := setting.Similar(filepath.Base(path), names)
	for _, other := range names { // blog.sqlite3 for blog.db
		stem := strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
		if name == "" && slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, strings.TrimPrefix(other, stem)) {
			name = other
		}
	}

	if name == "" {
		return ""
	}

	return filepath.Join(folder, name)
}
