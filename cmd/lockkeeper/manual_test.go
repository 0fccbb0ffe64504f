package main

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var (
	// callInText fits code in a sentence that has words and then flags, such as `load --prefer database`.
	callInText = regexp.MustCompile("`([a-z][a-z -]*?)((?: [A-Z]+)? --?[a-z][^`\n]*)`")
	longFlag   = regexp.MustCompile(` --([a-z][a-z-]*)`)
)

// The blocks of the manual are run by TestDocuments. A command in a sentence can't be run, but must have its flags.
func TestCommandsInSentencesExist(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err, pages)
	require.NotEqual(t, len(pages), 0, pages)
	all := tree(t)
	for _, page := range append(pages, "../../README.md") {
		for _, call := range callInText.FindAllStringSubmatch(clitest.ReadFile(t, page), -1) {
			meant := slices.DeleteFunc(slices.Clone(all), func(c *cobra.Command) bool { return !strings.HasSuffix(" "+c.CommandPath(), " "+call[1]) })
			if len(meant) == 0 && !strings.HasPrefix(call[1], "lockkeeper ") { // another program
				continue
			}
			if !slices.ContainsFunc(meant, func(c *cobra.Command) bool { return hasFlags(c, call[2]) }) {
				t.Errorf("%s: no command understands %s", page, call[0])
			}
		}
	}
}

func hasFlags(c *cobra.Command, text string) bool {
	c.InitDefaultHelpFlag()
	return !slices.ContainsFunc(longFlag.FindAllStringSubmatch(text, -1), func(flag []string) bool { return c.Flag(flag[1]) == nil })
}
