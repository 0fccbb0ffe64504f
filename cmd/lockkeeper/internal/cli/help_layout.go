package cli

import (
	"regexp"
	"strings"
)

// Help texts are written for 100 columns, which is how pipes and man pages get them. This file refills them for a
// narrower terminal.

// fullLineWidth is the width from which a line of help prose is assumed to continue on the next line.
const fullLineWidth = 72

var (
	// listLabel matches what precedes the text of a list item: a bullet, an exit code, or a term and its padding.
	listLabel = regexp.MustCompile(`^ +(?:- |\d+ +|\S+(?: \S+)*  +)`)

	// codeLine matches a command, or a line of YAML, with an optional comment.
	codeLine = regexp.MustCompile(`^ +(?:lockkeeper .*|(?:- )?[a-z_]+:(?: \S+)*(?: +# .*)?)$`)
)

// Refill fits text that already has line breaks, such as a help page. It never wraps examples or YAML.
func (l Layout) Refill(page string) string {
	sections := strings.Split(page, "\n\n")
	for i, section := range sections {
		if lines := strings.Split(section, "\n"); !l.fits(lines...) {
			sections[i] = strings.Join(l.refillSection(lines), "\n")
		}
	}

	return strings.Join(sections, "\n\n")
}

func (l Layout) refillSection(lines []string) (filled []string) {
	heading := lines[0]
	for len(lines) > 0 {
		line := lines[0]
		used := 1
		switch isCode := codeLine.MatchString(line); {
		case heading == "Usage:" && isCode:
			const program = "  lockkeeper "
			filled = append(filled, l.labeled(program, strings.TrimPrefix(line, program), Wrap)...)
		case heading == "Examples:", isCode && !l.fits(line):
			filled = append(filled, l.liftComment(line)...)
		case isCode:
			filled = append(filled, line)
		default:
			label, parts := firstItem(lines)
			filled = append(filled, l.labeled(label, strings.Join(parts, " "), Wrap)...)
			used = len(parts)
		}

		lines = lines[used:]
	}

	return filled
}

// firstItem returns the label of the list item or paragraph that lines start with, and the text on each of its lines.
// A paragraph's label is its indentation.
func firstItem(lines []string) (label string, parts []string) {
	label = listLabel.FindString(lines[0])
	isParagraph := label == ""
	if isParagraph {
		label, _ = cutIndent(lines[0])
	}

	parts = []string{lines[0][len(label):]}
	for i, line := range lines[1:] {
		indent, body := cutIndent(line)
		endsParagraph := TextWidth(lines[i]) < fullLineWidth || listLabel.MatchString(line)
		if body == "" || len(indent) != TextWidth(label) || isParagraph && endsParagraph {
			break
		}

		parts = append(parts, body)
	}

	return label, parts
}

// liftComment moves a trailing comment above its line of code.
func (l Layout) liftComment(line string) (lines []string) {
	code, comment, found := strings.Cut(line, " # ")
	if !found {
		return []string{line}
	}

	indent, _ := cutIndent(line)
	marker := indent + "# "
	for _, part := range Wrap(comment, l.Width-len(marker)) {
		lines = append(lines, marker+part)
	}

	code = strings.TrimRight(code, " ")
	if code != "" {
		lines = append(lines, code)
	}

	return lines
}
