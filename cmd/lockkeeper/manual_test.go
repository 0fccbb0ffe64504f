package main

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var (
	// callInText matches inline code that consists of words followed by flags, such as `load --prefer database`.
	callInText = regexp.MustCompile("`([a-z][a-z -]*?)((?: [A-Z]+)? --?[a-z][^`\n]*)`")
	longFlag   = regexp.MustCompile(` --([a-z][a-z-]*)`)
)

// TestDocuments runs the manual's code blocks. Inline commands can't be run, but their flags must exist.
func TestCommandsInSentencesExist(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err)
	require.NotEqual(t, len(pages), 0)
	all := allCommands(t)

	for _, page := range append(pages, "../../README.md") {
		for _, call := range callInText.FindAllStringSubmatch(clitest.ReadFile(t, page), -1) {
			words, flags := call[1], call[2]
			candidates := slices.DeleteFunc(slices.Clone(all), func(c *cobra.Command) bool {
				return !strings.HasSuffix(" "+c.CommandPath(), " "+words)
			})
			if len(candidates) == 0 && !strings.HasPrefix(words, "lockkeeper ") { // another program
				continue
			}

			isAccepted := slices.ContainsFunc(candidates, func(c *cobra.Command) bool { return hasFlags(c, flags) })
			assert.True(t, isAccepted, page+": no command accepts "+call[0])
		}
	}
}

func hasFlags(c *cobra.Command, text string) bool {
	c.InitDefaultHelpFlag()
	isUnknown := func(match []string) bool { return c.Flag(match[1]) == nil }
	return !slices.ContainsFunc(longFlag.FindAllStringSubmatch(text, -1), isUnknown)
}
