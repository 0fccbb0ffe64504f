package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// The binary embeds the time zone data of its Go release, which can be a year old. A job then runs an hour off in each
// zone whose rules have changed since. Go prefers the files in zoneDir, so the image gets those of the build host.

const zoneDir = "/usr/share/zoneinfo"

// zoneFiles returns the time zone files in dir, under their names in the image. It returns none, with a warning, if Go's
// own data is newer.
func zoneFiles(ctx context.Context, dir string) (map[string][]byte, error) {
	goRoot, err := command(ctx, nil, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}

	ofGo := zoneVersion(filepath.Join(goRoot, "lib", "time", "update.bash"))
	ofHost := max(zoneVersion(filepath.Join(dir, "tzdata.zi")), zoneVersion(filepath.Join(dir, "+VERSION")))
	if ofHost == "" || ofHost < ofGo {
		fmt.Fprintf(os.Stderr, "dist: %s is missing or outdated, so the image has only Go's time zone data;\n"+
			"update the tzdata package, and build again\n", dir)
		return nil, nil
	}

	files := make(map[string][]byte)
	zones := os.DirFS(dir)
	err = fs.WalkDir(zones, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == "posix" || name == "right"): // variants of all zones
			return fs.SkipDir
		case name == "localtime": // the build host's own zone
			return nil
		}

		info, err := fs.Stat(zones, name) // follows links, such as US/Eastern
		if errors.Is(err, fs.ErrNotExist) || err == nil && info.IsDir() {
			return nil
		}

		data, err := fs.ReadFile(zones, name)
		if bytes.HasPrefix(data, []byte("TZif")) {
			files[zoneDir[1:]+"/"+name] = data
		}

		return err
	})
	return files, err
}

// zoneRelease matches a release of the time zone database, such as 2026a, as Linux, macOS and Go record it.
var zoneRelease = regexp.MustCompile(`(?m)^(?:# version |DATA=)?(\d{4}[a-z]+)`)

// zoneVersion returns the release that a file names, or "".
func zoneVersion(path string) string {
	text, _ := os.ReadFile(path) // an unreadable file names none
	match := zoneRelease.FindSubmatch(text)
	if match == nil {
		return ""
	}

	return string(match[1])
}
