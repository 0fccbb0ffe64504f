package script

import (
	"io/fs"
	"regexp"
	"strings"
)

// nameComment matches the start of a script's first line, such as "-- acquire: ".
var nameComment = regexp.MustCompile(`^-- [a-z_-]+: `)

// Text assembles the script lua/NAME.lua. It panics if a file is missing, because names are constants.
//
// Each line "-- include: FILE.lua" is replaced by that file. Comments and indentation are removed, because Redis hashes
// the whole source on every EVAL. Empty lines remain, so the line numbers in error messages don't change. Two comments
// are kept: the script's name, which lockkeepertest reports, and its "-- flags:" line, which [New] reads.
//
// Strings and comments must not use long brackets or span lines.
func Text(files fs.FS, name string) string {
	var text strings.Builder
	for line := range strings.Lines(readLua(files, name+".lua")) {
		switch {
		case strings.HasPrefix(line, "-- flags:"):
			text.WriteString(line)
		case text.Len() == 0 && nameComment.MatchString(line) && !strings.HasPrefix(line, includeComment):
			text.WriteString(nameComment.FindString(line) + "\n")
		default:
			writeCode(&text, files, line)
		}
	}

	return text.String()
}

const includeComment = "-- include: "

// writeCode appends the code of one source line, or of the file that the line includes.
func writeCode(text *strings.Builder, files fs.FS, line string) {
	file, isInclude := strings.CutPrefix(strings.TrimSpace(line), includeComment)
	if !isInclude {
		text.WriteString(strings.TrimSpace(stripComment(line)))
		text.WriteByte('\n')
		return
	}

	for included := range strings.Lines(readLua(files, file)) {
		writeCode(text, files, included)
	}
}

func readLua(files fs.FS, file string) string {
	source, err := fs.ReadFile(files, "lua/"+file)
	if err != nil {
		panic(err)
	}

	return string(source)
}

// stripComment cuts a line at the first "--" that is outside a string.
func stripComment(line string) string {
	var quote byte // the delimiter of the current string, or 0 outside strings
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case quote == 0 && strings.HasPrefix(line[i:], "--"):
			return line[:i]
		case quote == 0 && (c == '\'' || c == '"'):
			quote = c
		case c == quote:
			quote = 0
		case c == '\\':
			i++ // skip the escaped character
		}
	}

	return line
}
