// Command dist builds the release artifacts and their SHA256SUMS. Each platform gets an archive with the static binary,
// manual, shell completions, documentation, deployment examples and licenses. Linux also gets a deb, an rpm and the
// container image's files. Run it from the repository root:
//
//	go run ./packaging/dist [-o dist] [-platforms linux/amd64,darwin/arm64]
//
// Builds are reproducible: the same commit and Go version produce identical bytes on any host. The image's
// files also depend on the host's time zone data.
package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

const platforms = "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64,windows/arm64"

func main() {
	out := flag.String("o", "dist", "the `folder` for the release; that of another version is deleted")
	list := flag.String("platforms", platforms, "`OS/ARCH` of each binary, with commas in between")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	r := release{program: "./cmd/lockkeeper", stamp: "github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli.stamp", out: *out, platforms: strings.Split(*list, ",")}
	if err := r.make(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

// A release has the data and the files of one commit.
type release struct {
	program   string // the package of the binary
	stamp     string // the variable there that gets the version, the commit and its date
	out       string
	platforms []string

	version string
	commit  string
	date    time.Time
	sums    strings.Builder // the lines of SHA256SUMS
}

// completions are the scripts of the shells, under the names that the shells expect.
var completions = map[string]string{
	"bash": "lockkeeper.bash", "zsh": "_lockkeeper", "fish": "lockkeeper.fish", "powershell": "lockkeeper.ps1",
}

func (r *release) make(ctx context.Context) error {
	if err := r.identify(ctx); err != nil {
		return err
	}

	work, err := os.MkdirTemp("", "lockkeeper-dist-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	common, err := r.common(ctx, work)
	if err != nil {
		return err
	}

	if err := r.clear(); err != nil {
		return err
	}

	for _, platform := range slices.Sorted(slices.Values(r.platforms)) {
		if err := r.platform(ctx, platform, maps.Clone(common), work); err != nil {
			return err
		}
	}

	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), []byte(r.sums.String()), 0o644)
}

// platform makes all files of the release for one platform.
func (r *release) platform(ctx context.Context, platform string, files map[string][]byte, work string) error {
	system, arch, ok := strings.Cut(platform, "/")
	if !ok {
		return fmt.Errorf("platform %q: write OS/ARCH, as linux/amd64", platform)
	}

	program, pack, extension := "lockkeeper", r.tarball, ".tar.gz"
	if system == "windows" {
		program, pack, extension = "lockkeeper.exe", r.zip, ".zip"
	}

	binary, err := r.build(ctx, system, arch, work)
	if err != nil {
		return err
	}

	if files[program], err = os.ReadFile(binary); err != nil {
		return err
	}

	if files[notices], err = r.licenses(ctx, system, arch); err != nil {
		return err
	}

	name := "lockkeeper-" + r.version + "-" + system + "-" + arch
	data, err := pack(name+"/", files)
	if err != nil {
		return err
	}

	if err := r.write(name+extension, data); err != nil || system != "linux" {
		return err
	}

	if err := r.packages(ctx, name, arch, files); err != nil {
		return err
	}

	return r.image(ctx, arch, files)
}

// write adds a file to the release.
func (r *release) write(name string, data []byte) error {
	fmt.Fprintf(&r.sums, "%x  %s\n", sha256.Sum256(data), name)
	fmt.Printf("%s  %.1f MB\n", filepath.Join(r.out, name), float64(len(data))/1e6)
	return os.WriteFile(filepath.Join(r.out, name), data, 0o644)
}

// clear makes the folder for the release, and deletes the files of an earlier run.
func (r *release) clear() error {
	old, err := filepath.Glob(filepath.Join(r.out, "lockkeeper-*"))
	if err != nil {
		return err
	}

	for _, name := range append(old, filepath.Join(r.out, "SHA256SUMS")) {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	return os.MkdirAll(r.out, 0o755)
}

// identify asks git which version this is.
func (r *release) identify(ctx context.Context) error {
	version, err := command(ctx, nil, "git", "describe", "--tags", "--match=v[0-9]*", "--always", "--abbrev=12", "--dirty")
	if err != nil {
		return fmt.Errorf("a release is made from a clone of the repository: %w", err)
	}

	head, err := command(ctx, nil, "git", "log", "-1", "--format=%H %ct")
	if err != nil {
		return err
	}

	commit, seconds, _ := strings.Cut(head, " ")
	unix, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return fmt.Errorf("git log: %w", err)
	}

	r.version, r.commit, r.date = version, commit, time.Unix(unix, 0).UTC()
	return nil
}

// build builds the binary for a platform, and returns its path. The second time, go build finds it there.
func (r *release) build(ctx context.Context, system, arch, work string) (binary string, err error) {
	binary = filepath.Join(work, system+"-"+arch)
	flags := fmt.Sprintf("-s -w -X '%s=%s %s %s'", r.stamp, r.version, r.commit, r.date.Format(time.RFC3339))
	_, err = command(ctx, goEnv(system, arch), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", flags, "-o", binary, r.program)
	return binary, err
}

// goEnv makes the go command build for a platform.
func goEnv(system, arch string) []string {
	return []string{"CGO_ENABLED=0", "GOOS=" + system, "GOARCH=" + arch, "GOAMD64=v1", "GOARM64=v8.0"}
}

// common returns the files that are the same in all archives, by their paths there. The program itself
// writes its manual and its completions.
func (r *release) common(ctx context.Context, work string) (map[string][]byte, error) {
	files := make(map[string][]byte)
	add := func(folder, in string) error {
		return filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}

			text, err := os.ReadFile(path)
			rel, _ := filepath.Rel(folder, path) // path is below the folder
			files[filepath.ToSlash(filepath.Join(in, rel))] = text
			return err
		})
	}
	man := filepath.Join(work, "man1")
	binary, err := r.build(ctx, runtime.GOOS, runtime.GOARCH, work)
	if err != nil {
		return nil, err
	}

	if _, err := command(ctx, nil, binary, "man", man); err != nil {
		return nil, err
	}

	for shell, name := range completions {
		script, err := command(ctx, nil, binary, "completion", shell)
		if err != nil {
			return nil, err
		}

		files["completions/"+name] = []byte(script + "\n")
	}

	err = add(man, "man/man1")
	for _, path := range []string{
		"docs", "packaging/systemd", "packaging/kubernetes", "packaging/schemas", "flush/lua/mark.lua",
		"packaging/prometheus/alerts.yaml", "packaging/prometheus/dashboard.json",
		"LICENSE", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md",
	} {
		err = errors.Join(err, add(path, path))
	}

	return files, err
}

// command runs a program and returns its output, without space around it.
func command(ctx context.Context, env []string, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}

	return strings.TrimSpace(string(out)), nil
}
