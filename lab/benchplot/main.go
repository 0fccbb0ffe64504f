package main

import (
	"fmt"
	"os"
	"path/filepath"
)

// The plots are stored next to the page. pageDir is relative to the repository root.
const (
	pageDir  = "docs/reference"
	pageName = "benchmarks.md"
)

func main() {
	if err := writePlots(pageDir, pageDir); err != nil {
		fmt.Fprintln(os.Stderr, "benchplot:", err)
		os.Exit(1)
	}
}

// writePlots reads the page in srcDir, and writes its plots to dstDir.
func writePlots(srcDir, dstDir string) error {
	page, err := os.ReadFile(filepath.Join(srcDir, pageName))
	if err != nil {
		return err
	}

	tables := parseTables(string(page))
	for _, p := range plots {
		svg, err := p.render(tables)
		if err != nil {
			return fmt.Errorf("%s doesn't match lab/benchplot/plots.go: %w", pageName, err)
		}

		if err := os.WriteFile(filepath.Join(dstDir, p.file), svg, 0o644); err != nil {
			return err
		}
	}

	return nil
}
