package repotest_test

import (
	"go/scanner"
	"go/token"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const troubleshootingPage = "docs/operations/troubleshooting.md"

// TestTroubleshootingQuotesCurrentErrors, in package monitor, checks the errors that have a heading of their own.
func TestTroubleshootingQuotesCurrentMessages(t *testing.T) {
	page, err := os.ReadFile(troubleshootingPage)
	require.NoError(t, err)
	quotes := quotedMessages(string(page))
	if len(quotes) == 0 {
		t.Fatalf("%s quotes no messages; has its markup changed?", troubleshootingPage)
	}

	texts := make(sourceTexts)
	for path, source := range readAll(t, func(name string) bool { return strings.HasSuffix(name, ".go") }) {
		if !testCode.MatchString(path) {
			texts.add(source)
		}
	}

	for _, quote := range quotes {
		if !texts.has(quote) {
			t.Errorf("%s quotes %q, which is not a message in the source", troubleshootingPage, quote)
		}
	}
}

func TestMessagesAreFoundByTheirMarkup(t *testing.T) {
	const page = "Run `lockkeeper status`.\n" +
		"Log: `first one`, or `second one` with an `error`\n" +
		"Error: `third one`\n" +
		"| `fourth one` | Run `lockkeeper doctor`. |\n"

	assert.SliceEqual(t, quotedMessages(page), []string{"first one", "second one", "third one", "fourth one"})
}

func TestQuotesMustMatchWholeMessages(t *testing.T) {
	texts := make(sourceTexts)
	texts.add(`
		log.Warn("key parked", "key", key) // "only a comment"
		log.Warn("split over " +
			"two lines")
		log.Warn("job: " + what)
		warn("lock lost")
		fmt.Errorf("no answer at %s", address)`)

	tests := []struct {
		name  string
		quote string
		want  bool
	}{
		{name: "literal", quote: "key parked", want: true},
		{name: "joined literals", quote: "split over two lines", want: true},
		{name: "prefix added at run time", quote: "job: lock lost", want: true},
		{name: "start of a format", quote: "no answer at", want: true},
		{name: "part of a message", quote: "split over", want: false},
		{name: "reworded after the prefix", quote: "job: lock gone", want: false},
		{name: "comment", quote: "only a comment", want: false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			assert.Equal(t, texts.has(test.quote), test.want)
		})
	}
}

var (
	// Messages are quoted on lines that start with "Log:" or "Error:", and in the first column of a table.
	messageMarkup = regexp.MustCompile(`(?m)^(?:(?:Log|Error): .*|\|[^|\n]*)`)
	quotedText    = regexp.MustCompile("`([^`]+)`")

	testCode = regexp.MustCompile(`_test\.go$|^(lab|examples)/|test/|/testdata/`)
)

// quotedMessages returns the messages that a page quotes. A single word names an attribute or a setting instead.
func quotedMessages(page string) []string {
	var quotes []string
	for _, marked := range messageMarkup.FindAllString(page, -1) {
		for _, match := range quotedText.FindAllStringSubmatch(marked, -1) {
			if strings.Contains(match[1], " ") {
				quotes = append(quotes, match[1])
			}
		}
	}
	return quotes
}

// sourceTexts is a set of strings from Go source.
type sourceTexts map[string]bool

// add records a file's string literals. It joins those that are concatenated with +, and cuts a format before its
// first verb.
func (texts sourceTexts) add(source string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)

	joined := ""
	for {
		_, kind, literal := s.Scan()
		switch kind {
		case token.EOF:
			return
		case token.STRING:
			value, _ := strconv.Unquote(literal) // the compiler rejects invalid literals
			joined += value
		case token.ADD: // another literal may follow
		default:
			text, _, _ := strings.Cut(joined, " %")
			texts[text] = true
			joined = ""
		}
	}
}

// has reports whether message is one of the strings, or two of them that the code can join at run time.
func (texts sourceTexts) has(message string) bool {
	if texts[message] {
		return true
	}

	for i := 1; i < len(message); i++ {
		if texts[message[:i]] && texts[message[i:]] {
			return true
		}
	}
	return false
}
