package cli

import (
	_ "embed"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// stamp is "VERSION COMMIT DATE". The linker sets it in make dist.
var stamp string

// archived is "COMMIT DATE TAG" in a source archive, where git archive inserts it, see .gitattributes. In
// a clone, and in a module that Go has downloaded, it is a placeholder.
//
//go:embed commit.txt
var archived string

// pseudoVersion matches Go's version of a commit without a tag: https://go.dev/ref/mod#pseudo-versions
var pseudoVersion = regexp.MustCompile(`[.-](\d{14})-([0-9a-f]{12})(\+dirty)?$`)

// A build describes how this program was built; its JSON is part of the program's interface.
type build struct {
	Version  string `json:"version"` // a tag or a commit; devel if unknown
	Commit   string `json:"commit"`  // "" if unknown
	Date     string `json:"date"`    // of the commit
	Changed  bool   `json:"changed"` // the tree had uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func (a *App) versionCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "version",
		Short: "Print version and build information",
		Long:  "Print the Lockkeeper version, commit, commit date, Go version and platform.",
		Example: `  lockkeeper version
  lockkeeper version --json | jq -r .commit`,
		Args: NoArgs,
		RunE: func(*cobra.Command, []string) error {
			b := thisBuild()
			if asJSON {
				return PrintJSON(a.Stdout, b)
			}

			_, err := fmt.Fprintln(a.Stdout, "lockkeeper "+b.String())
			return err
		},
	}

	AddJSONFlag(c, &asJSON)
	return c
}

// thisBuild returns the build information recorded by the linker, the Go toolchain or git archive.
func thisBuild() build {
	info, _ := debug.ReadBuildInfo()
	b := buildOf(stamp, info, archived)
	b.Go, b.Platform = runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH
	return b
}

func buildOf(stamp string, info *debug.BuildInfo, archived string) build {
	b := build{Version: "devel"}
	if facts := strings.Fields(stamp); len(facts) == 3 {
		b.Version, b.Commit, b.Date = facts[0], facts[1], facts[2]
		b.Changed = strings.HasSuffix(b.Version, "-dirty")
		return b
	}

	if info != nil {
		b.read(info)
	}

	if facts := strings.Fields(archived); b.Version == "devel" && len(facts) >= 2 && facts[0] != "$Format:%H" {
		b.Version, b.Commit, b.Date = facts[0][:12], facts[0], facts[1]
		if len(facts) == 3 { // there is a tag
			b.Version = facts[2]
		}
	}

	return b
}

// read fills in b from Go's build information, which has the commit of a clone or the version of a downloaded module.
func (b *build) read(info *debug.BuildInfo) {
	if v := info.Main.Version; v != "" && v != "(devel)" {
		b.Version = v
	}

	if match := pseudoVersion.FindStringSubmatch(b.Version); match != nil {
		b.Commit = match[2]
		if at, err := time.Parse("20060102150405", match[1]); err == nil {
			b.Date = at.Format(time.RFC3339)
		}
	}

	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Date = s.Value
		case "vcs.modified":
			b.Changed = s.Value == "true"
		}
	}
}

// String returns the build in one line.
func (b build) String() string {
	text := b.Version
	if b.Commit != "" {
		text += fmt.Sprintf(", commit %.12s of %.10s", b.Commit, b.Date)
	}

	if b.Changed {
		text += " with changes"
	}

	return fmt.Sprintf("%s (%s %s)", text, b.Go, b.Platform)
}
