package repotest_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	indexPage = "docs/README.md"
	linksTest = "internal/test/repotest/links_test.go" // it has dead links on purpose
)

var (
	// textFile matches the files that can mention a page.
	textFile = regexp.MustCompile(`(\.(md|go|lua|txt|want|ya?ml|json|service|html|js|sh|mk)|Makefile|Dockerfile)$`)

	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
	heading     = regexp.MustCompile(`(?m)^#{1,6} +(.*?) *$`)
	htmlAnchor  = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
	notInAnchor = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)

	// link matches [text](target), [name]: target, and the targets of HTML.
	link = regexp.MustCompile(`(?m)\]\(([^)\s]+)[^)\n]*\)|^\[[^\]^]+\]: +(\S+)|\b(?:src|href)="([^"]+)"`)

	// mention matches a path or a URL that ends with the name of a Markdown file, and perhaps an anchor.
	mention = regexp.MustCompile(`(?:https?://)?[\w./-]*\w\.md\b(?:#[\w-]+)?`)

	// rootOfRepository matches what stands for the root: on GitHub, and where the packages install the manual.
	rootOfRepository = regexp.MustCompile(
		`^(?:https://` + regexp.QuoteMeta(modulePath) + `/(?:blob|tree)/main|(?:/usr/)?share/doc/lockkeeper)/`)
)

// A tree maps the path of every file and directory to its contents, which are empty except for text files. Like
// GitHub, and unlike some file systems, it is case-sensitive.
type tree map[string]string

func readTree(t *testing.T, root fs.FS) tree {
	t.Helper()
	files := make(tree)
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isHidden := name != "." && strings.HasPrefix(d.Name(), ".")
		if d.IsDir() && (name == "dist" || isHidden && name != ".ci" && name != ".github") {
			return fs.SkipDir
		}

		var text []byte
		if !d.IsDir() && textFile.MatchString(name) && name != linksTest {
			text, err = fs.ReadFile(root, name)
		}
		files[name] = string(text)
		return err
	})
	require.NoError(t, err)
	return files
}

// blank removes the matches of a pattern from a text, except for their line breaks.
func blank(pattern *regexp.Regexp, text string) string {
	return pattern.ReplaceAllStringFunc(text, func(match string) string {
		return " " + strings.Repeat("\n", strings.Count(match, "\n"))
	})
}

// anchorsOf returns the anchors that GitHub gives to a page.
func anchorsOf(page string) (anchors []string) {
	page = blank(codeBlock, page)
	seen := make(map[string]int)
	for _, match := range heading.FindAllStringSubmatch(page, -1) {
		name := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-")
		if n := seen[name]; n > 0 {
			anchors = append(anchors, name+"-"+strconv.Itoa(n))
		} else {
			anchors = append(anchors, name)
		}
		seen[name]++
	}
	for _, match := range htmlAnchor.FindAllStringSubmatch(page, -1) {
		anchors = append(anchors, match[1])
	}
	return anchors
}

// A reference is a link or a mention. It is valid if one of its files exists and has the anchor.
type reference struct {
	line         int
	text, anchor string
	files        []string
}

// linksOf returns the links of a page that lead into the repository.
func linksOf(page, text string) (links []reference) {
	for i, line := range strings.Split(blank(codeSpan, blank(codeBlock, text)), "\n") {
		for _, match := range link.FindAllStringSubmatch(line, -1) {
			target := match[1] + match[2] + match[3]
			file, anchor, _ := strings.Cut(target, "#")
			switch root := rootOfRepository.FindString(file); {
			case root != "":
				file = path.Clean(file[len(root):])
			case strings.Contains(file, ":"): // another site
				continue
			case file == "":
				file = page
			default:
				file = path.Join(path.Dir(page), file)
			}
			links = append(links, reference{line: i + 1, text: target, anchor: anchor, files: []string{file}})
		}
	}
	return links
}

// mentionsIn returns the places where a text names one of the pages. It may do so by the path from the root or from
// docs, or by the file's name alone, as tests do that put a path together.
func mentionsIn(text string, pages []string) (mentions []reference) {
	for i, line := range strings.Split(text, "\n") {
		if !strings.Contains(line, ".md") { // much faster than the pattern
			continue
		}
		for _, target := range mention.FindAllString(line, -1) {
			file, anchor, _ := strings.Cut(target, "#")
			r := reference{line: i + 1, text: target, anchor: anchor}
			switch root := rootOfRepository.FindString(file); {
			case root != "":
				r.files = []string{file[len(root):]}
			case strings.Contains(file, "://"): // another site
				continue
			default:
				suffix := "/" + strings.TrimLeft(file, "./")
				isOtherPage := func(page string) bool { return !strings.HasSuffix("/"+page, suffix) }
				r.files = slices.DeleteFunc(slices.Clone(pages), isOtherPage)
			}
			mentions = append(mentions, r)
		}
	}
	return mentions
}

// whyDead returns why a reference leads nowhere, or "".
func (files tree) whyDead(r reference) string {
	why := "no such file"
	for _, name := range r.files {
		text, exists := files[name]
		if !exists {
			continue
		}
		if r.anchor == "" || path.Ext(name) != ".md" || slices.Contains(anchorsOf(text), r.anchor) {
			return ""
		}
		why = "no such heading"
	}
	return why
}

// deadLinks returns the links and mentions that lead nowhere, and the pages that the index lacks.
func (files tree) deadLinks() (dead []string) {
	names := slices.Sorted(maps.Keys(files))
	pages := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return path.Ext(name) != ".md" })
	for _, name := range names {
		text := files[name]
		var links []reference
		if path.Ext(name) == ".md" {
			links, text = linksOf(name, text), blank(link, text)
		}
		for _, r := range append(links, mentionsIn(text, pages)...) {
			if why := files.whyDead(r); why != "" {
				dead = append(dead, fmt.Sprintf("%s:%d: %s: %s", name, r.line, r.text, why))
			}
		}
	}

	index := linksOf(indexPage, files[indexPage])
	for _, page := range pages {
		isListed := slices.ContainsFunc(index, func(r reference) bool { return r.files[0] == page })
		if strings.HasPrefix(page, "docs/") && page != indexPage && !isListed {
			dead = append(dead, indexPage+" has no link to "+page)
		}
	}
	return dead
}

// Every link between pages leads to a file and a heading that exist. So does every mention of a page in code, help
// texts, messages, alerts and units. The index links to all pages.
func TestNoDeadLinks(t *testing.T) {
	for _, dead := range readTree(t, os.DirFS(".")).deadLinks() {
		t.Error(dead)
	}
}

func TestAlertsLinkToTheManual(t *testing.T) {
	text, err := os.ReadFile("packaging/prometheus/alerts.yaml")
	require.NoError(t, err)

	for _, alert := range strings.Split(string(text), "- alert: ")[1:] {
		assert.Contains(t, alert, "runbook_url: https://"+modulePath+"/blob/main/docs/")
	}
}

func TestLinkCheckDetectsViolations(t *testing.T) {
	const (
		site  = "https://" + modulePath + "/blob/main/"
		index = "[Locks](guides/locks.md#wait)\n"
		locks = "# Locks\n## Wait\n## Wait\n## What `Try` can't do, and [why](#wait)?\n<a id=\"old\"></a>\n```sh\n# a comment\n```\n"
	)
	for _, tt := range []struct{ name, file, text, want string }{
		{name: "valid anchors", file: "README.md",
			text: "[a](docs/guides/locks.md#wait-1) [b](docs/guides/locks.md#what-try-cant-do-and-why) [c](docs/guides/locks.md#old)"},
		{name: "valid and ignored links", file: "README.md",
			text: "# Top\n[a](#top) [b](docs/guides/) [c](https://example.com/A.md) `[d](gone)`\n```\n[e](gone)\n```"},
		{name: "missing page", file: "README.md", text: "\n[a](docs/gone.md)",
			want: "README.md:2: docs/gone.md: no such file"},
		{name: "wrong case", file: "README.md", text: "[a](docs/guides/LOCKS.md)",
			want: "README.md:1: docs/guides/LOCKS.md: no such file"},
		{name: "wrong directory", file: "README.md", text: "[a](guides/locks.md)",
			want: "README.md:1: guides/locks.md: no such file"},
		{name: "too few duplicate headings", file: "README.md", text: "[`a`](docs/guides/locks.md#wait-2)",
			want: "README.md:1: docs/guides/locks.md#wait-2: no such heading"},
		{name: "comment in a code block", file: "README.md", text: "[a](docs/guides/locks.md#a-comment)",
			want: "README.md:1: docs/guides/locks.md#a-comment: no such heading"},
		{name: "anchor of another page", file: "README.md", text: "[a](#wait)",
			want: "README.md:1: #wait: no such heading"},
		{name: "link definition", file: "README.md", text: "[a]: examples/",
			want: "README.md:1: examples/: no such file"},
		{name: "image", file: "README.md", text: `<img src="docs/page.png">`,
			want: "README.md:1: docs/page.png: no such file"},
		{name: "GitHub URL", file: "README.md", text: "[a](" + site + "gone.go)",
			want: "README.md:1: " + site + "gone.go: no such file"},
		{name: "stale link text", file: "README.md", text: "[LOCKS.md](docs/guides/locks.md)",
			want: "README.md:1: LOCKS.md: no such file"},
		{name: "outside the repository", file: "docs/guides/locks.md", text: locks + "[a](../../../README.md)",
			want: "docs/guides/locks.md:9: ../../../README.md: no such file"},

		{name: "valid mentions", file: "a.go",
			text: `// See docs/guides/locks.md#wait, "../../docs/guides/locks.md", "locks.md" and https://example.com/docs/gone.md.`},
		{name: "Go comment", file: "a.go", text: "// See docs/LOCKS.md.",
			want: "a.go:1: docs/LOCKS.md: no such file"},
		{name: "Go string", file: "a.go", text: `const hint = "docs/guides/locks.md#rights lists them"`,
			want: "a.go:1: docs/guides/locks.md#rights: no such heading"},
		{name: "Lua comment", file: "lua/a.lua", text: "-- see docs/locks.md",
			want: "lua/a.lua:1: docs/locks.md: no such file"},
		{name: "help text", file: "help.txt", text: "LOCKS.md lists the checks.",
			want: "help.txt:1: LOCKS.md: no such file"},
		{name: "installed path", file: "a.service", text: "# /usr/share/doc/lockkeeper/docs/gone.md",
			want: "a.service:1: /usr/share/doc/lockkeeper/docs/gone.md: no such file"},
		{name: "valid runbook", file: "alerts.yaml", text: "runbook_url: " + site + "docs/guides/locks.md#wait"},
		{name: "dead runbook", file: "alerts.yaml", text: "runbook_url: " + site + "docs/guides/locks.md#gone",
			want: "alerts.yaml:1: " + site + "docs/guides/locks.md#gone: no such heading"},

		{name: "page not in the index", file: "docs/guides/new.md", text: "# New",
			want: "docs/README.md has no link to docs/guides/new.md"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := fstest.MapFS{indexPage: {Data: []byte(index)}, "docs/guides/locks.md": {Data: []byte(locks)}}
			root[tt.file] = &fstest.MapFile{Data: []byte(tt.text)}

			dead := readTree(t, root).deadLinks()

			assert.Equal(t, strings.Join(dead, "\n"), tt.want)
		})
	}
}
