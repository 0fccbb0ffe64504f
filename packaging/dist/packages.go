package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// packages makes the deb and the rpm from the files of an archive. packaging/nfpm.yaml says where each goes.
func (r *release) packages(ctx context.Context, name, arch string, files map[string][]byte) error {
	const copyright = "packaging/copyright"
	files = maps.Clone(files)
	var err error
	if files[copyright], err = os.ReadFile(copyright); err != nil {
		return err
	}

	folder, err := os.MkdirTemp("", "lockkeeper-package-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder)

	if err := unpack(folder, files); err != nil {
		return err
	}

	config, err := filepath.Abs("packaging/nfpm.yaml")
	if err != nil {
		return err
	}

	// go tool ignores -trimpath, so it would compile the standard library again.
	nfpm := filepath.Join(folder, "nfpm")
	_, err = command(ctx, []string{"CGO_ENABLED=0"}, "go", "build", "-C", "packaging/tools", "-trimpath", "-buildvcs=false",
		"-ldflags=-s -w", "-o", nfpm, "github.com/goreleaser/nfpm/v2/cmd/nfpm")
	if err != nil {
		return err
	}

	env := []string{
		"ARCH=" + arch, "VERSION=" + packageVersion(r.version, r.date), "SOURCE_DATE_EPOCH=" + strconv.FormatInt(r.date.Unix(), 10),
	}
	for _, format := range []string{"deb", "rpm"} {
		target := filepath.Join(folder, "package")
		cmd := exec.CommandContext(ctx, nfpm, "package", "--config", config, "--packager", format, "--target", target)
		cmd.Dir, cmd.Env = folder, append(os.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("nfpm: %w\n%s", err, out)
		}

		data, err := os.ReadFile(target)
		if err != nil {
			return err
		}

		if err := r.write(name+"."+format, data); err != nil {
			return err
		}
	}

	return nil
}

// unpack writes the files of an archive into a folder, with the manual pages compressed as Debian wants
// them: https://www.debian.org/doc/debian-policy/ch-docs.html#manual-pages
func unpack(folder string, files map[string][]byte) error {
	for name, text := range files {
		path := filepath.Join(folder, filepath.FromSlash(name))
		if strings.HasPrefix(name, "man/") {
			var packed bytes.Buffer
			w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
			if err != nil {
				return err
			}

			w.Write(text) // into memory, like Close
			w.Close()
			path, text = path+".gz", packed.Bytes()
		}

		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}

		if err := os.WriteFile(path, text, modeOf(name)); err != nil {
			return err
		}

		if err := os.Chmod(path, modeOf(name)); err != nil { // whatever the umask is
			return err
		}
	}

	return nil
}

var afterTag = regexp.MustCompile(`^v(.+)-(\d+)-(g[0-9a-f]+)$`)

// packageVersion converts the output of git describe to a version that dpkg and rpm sort correctly. The
// output is a tag, a number of commits after a tag, or a commit without an earlier tag, which counts as
// older than any tag. In both programs 1~a is older than 1, and 1+a is newer.
func packageVersion(described string, date time.Time) string {
	described, changed := strings.CutSuffix(described, "-dirty")
	tag, suffix := described, ""
	if m := afterTag.FindStringSubmatch(described); m != nil {
		tag, suffix = "v"+m[1], "+"+m[2]+"."+m[3]
	}

	version, tagged := strings.CutPrefix(tag, "v")
	if tagged {
		version = strings.ReplaceAll(strings.Replace(version, "-", "~", 1), "-", ".") // v1.0.0-rc.1 is before v1.0.0
	} else {
		version = "0~" + date.Format("20060102150405") + ".g" + version
	}

	if changed {
		suffix += "+dirty"
	}

	return version + suffix
}

// notices is the file with the licenses of the modules in the binary. Most licenses require it.
const notices = "THIRD-PARTY-LICENSES"

// licenses returns the text of notices for a platform.
func (r *release) licenses(ctx context.Context, system, arch string) ([]byte, error) {
	const format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}{{end}}{{end}}"
	list, err := command(ctx, goEnv(system, arch), "go", "list", "-deps", "-f", format, r.program)
	if err != nil {
		return nil, err
	}

	var text bytes.Buffer
	text.WriteString("The lockkeeper program contains these Go modules. It also contains the runtime and the standard\n" +
		"library of Go, which have the license of golang.org/x/sys.\n")
	for _, module := range slices.Compact(slices.Sorted(strings.Lines(list + "\n"))) {
		name, folder, ok := strings.Cut(strings.TrimSpace(module), "\t")
		if !ok {
			continue // the program has no dependencies
		}

		for _, pattern := range []string{"LICEN[CS]E*", "NOTICE*", "COPYING*"} {
			paths, err := filepath.Glob(filepath.Join(folder, pattern))
			if err != nil {
				return nil, err
			}

			for _, path := range paths {
				license, err := os.ReadFile(path)
				if err != nil {
					return nil, err
				}

				fmt.Fprintf(&text, "\n---- %s: %s\n\n%s\n", name, filepath.Base(path), bytes.TrimSpace(license))
			}
		}
	}

	return text.Bytes(), nil
}
