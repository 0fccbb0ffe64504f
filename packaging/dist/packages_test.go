package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// skipUnless skips the test under -short, or if one of the commands fails. In CI, that failure is fatal.
func skipUnless(t *testing.T, commands ...string) {
	t.Helper()
	testcost.Long(t, "the build of the packages")
	for _, command := range commands {
		if out, err := exec.Command("bash", "-c", command).CombinedOutput(); err != nil {
			giveUp := t.Skipf
			if os.Getenv("CI") == "true" {
				giveUp = t.Fatalf
			}
			giveUp("this test needs a clone and make deps-all: %s: %v %s", command, err, out)
		}
	}
}

// inClone fails without git or a repository.
const inClone = "git cat-file -e HEAD:packaging/nfpm.yaml"

// run runs a program and returns its output.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	out, err := command(t.Context(), env, name, args...)
	require.NoError(t, err)
	return out
}

// The packages and the image install and run the real binary.
func TestPackages(t *testing.T) {
	skipUnless(t, inClone)
	if runtime.GOOS != "linux" || os.Getuid() != 0 {
		t.Skip("optional: packages are installed on Linux, by root")
	}
	t.Chdir("../..")
	dist := t.TempDir()

	// In another process, because the race detector makes compression ten times slower.
	run(t, nil, "go", "run", "./packaging/dist", "-o", dist, "-platforms", "linux/"+runtime.GOARCH)

	t.Run("deb", func(t *testing.T) { checkDeb(t, globOne(t, dist, "*.deb")) })
	t.Run("rpm", func(t *testing.T) { checkRPM(t, globOne(t, dist, "*.rpm")) })
	t.Run("image", func(t *testing.T) { checkImage(t, dist) })
}

// globOne returns the single file of a directory that matches a pattern.
func globOne(t *testing.T, dir, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err, pattern)
	require.Len(t, files, 1, pattern)
	return files[0]
}

// checkDeb installs a deb below a directory, uses its files, and removes it. The machine stays unchanged.
func checkDeb(t *testing.T, deb string) {
	skipUnless(t, "hash dpkg man systemd-analyze", "ls /usr/share/bash-completion/bash_completion")
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(root, "var/lib/dpkg"), 0o755))
	// Minimal containers may configure dpkg to exclude man pages.
	dpkg := []string{"--root=" + root, "--path-include=/*"}
	run(t, nil, "dpkg", append(dpkg, "--install", deb)...)

	version := run(t, nil, filepath.Join(root, "usr/bin/lockkeeper"), "version")
	assert.True(t, strings.HasPrefix(version, "lockkeeper "), "unexpected version line", version)
	out := run(t, []string{"MANPAGER=cat"}, "man", "-M", filepath.Join(root, "usr/share/man"), "lockkeeper-flush-run")
	assert.Contains(t, out, "lockkeeper flush run")
	checkBashCompletion(t, root)
	checkUnits(t, root)
	for _, path := range []string{
		"share/lockkeeper/mark.lua", "share/lockkeeper/schemas/flush.schema.json",
		"share/lockkeeper/prometheus/alerts.yaml", "share/doc/lockkeeper/packaging/prometheus/alerts.yaml",
		"share/doc/lockkeeper/packaging/prometheus/dashboard.json",
		"share/doc/lockkeeper/copyright", "share/doc/lockkeeper/docs/guides/flush.md",
		"share/doc/lockkeeper/docs/operations/flush.md",
		"share/doc/lockkeeper/docs/reference/benchmarks-locks.svg",
		"share/doc/lockkeeper/docs/reference/benchmarks-flush.svg", "share/zsh/vendor-completions/_lockkeeper",
		"share/fish/vendor_completions.d/lockkeeper.fish",
	} {
		_, err := os.Stat(filepath.Join(root, "usr", path))
		assert.NoError(t, err)
	}

	run(t, nil, "dpkg", append(dpkg, "--purge", "lockkeeper")...)

	remaining, err := filepath.Glob(filepath.Join(root, "*"))
	assert.NoError(t, err)
	assert.Len(t, remaining, 1, "only dpkg's own var directory may remain")
}

// checkBashCompletion checks that bash autoloads the completion script, and that it works.
func checkBashCompletion(t *testing.T, root string) {
	t.Helper()
	const script = `. /usr/share/bash-completion/bash_completion
		_completion_loader lockkeeper
		COMP_WORDS=(lockkeeper doct) COMP_CWORD=1 COMP_LINE='lockkeeper doct' COMP_POINT=15 COMP_TYPE=9
		compopt() { :; } # works only while somebody presses Tab
		$(complete -p lockkeeper | sed 's/.*-F \([^ ]*\).*/\1/')
		echo "${COMPREPLY[@]}"`
	env := []string{
		"PATH=" + filepath.Join(root, "usr/bin") + ":" + os.Getenv("PATH"),
		"XDG_DATA_DIRS=" + filepath.Join(root, "usr/share"),
	}

	assert.Equal(t, run(t, env, "bash", "--norc", "-c", script), "doctor")
}

var commentedOut = regexp.MustCompile(`(?m)^#(\w)`)

// checkUnits makes systemd read the units, including the settings that are commented out, and look for
// their program. Without a path, systemd finds it in /usr/bin and in /usr/local/bin: see COMMAND LINES
// in man systemd.service.
func checkUnits(t *testing.T, root string) {
	t.Helper()
	others := filepath.Join(root, "run/systemd")
	require.NoError(t, os.MkdirAll(others, 0o755))
	defer os.RemoveAll(filepath.Join(root, "run"))
	run(t, nil, "cp", "-r", "/lib/systemd/system", others) // our units depend on some of them

	for _, command := range []string{"flush", "schedule"} {
		unit := filepath.Join(root, "usr/lib/systemd/system/lockkeeper-"+command+"@.service")
		text, err := os.ReadFile(unit)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(unit, commentedOut.ReplaceAll(text, []byte("$1")), 0o644))

		instance := "lockkeeper-" + command + "@players.service"
		out, err := exec.Command("systemd-analyze", "verify", "--man=no", "--root="+root, instance).CombinedOutput()

		assert.NoError(t, err, unit)
		assert.Equal(t, string(out), "", unit)
	}
}

// A password reaches the service unchanged if the environment file quotes it as install.md shows. The generator
// parses such files as EnvironmentFile= does: see man systemd.exec and man environment.d.
func TestDocumentedQuotingPreservesPasswords(t *testing.T) {
	const generator = "/usr/lib/systemd/user-environment-generators/30-systemd-environment-d-generator"
	skipUnless(t, "ls "+generator)
	page, err := os.ReadFile("../../docs/operations/install.md")
	require.NoError(t, err)
	variables := regexp.MustCompile("(?s)```ini\n(LOCKKEEPER_REDIS=.*?)```").FindSubmatch(page)
	require.Len(t, variables, 2, "install.md must show an environment file")

	dir := filepath.Join(t.TempDir(), "environment.d")
	require.NoError(t, os.Mkdir(dir, 0o755))
	text := strings.ReplaceAll(string(variables[1]), "...", `a\b"c #d;e`) + `IN_DOUBLE_QUOTES="a'b\\c\"d"` + "\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "players.conf"), []byte(text), 0o600))

	got := run(t, []string{"XDG_CONFIG_HOME=" + filepath.Dir(dir)}, generator)

	// The generator quotes its output.
	for _, want := range []string{
		`LOCKKEEPER_REDIS_PASSWORD="a\\b\"c #d;e"`, `LOCKKEEPER_DATABASE_PASSWORD="a\\b\"c #d;e"`,
		`IN_DOUBLE_QUOTES="a'b\\c\"d"`,
	} {
		assert.Contains(t, got, want)
	}
}

func checkRPM(t *testing.T, rpm string) {
	skipUnless(t, "hash rpm")
	files := run(t, nil, "rpm", "--query", "--list", "--package", rpm) + "\n"
	for _, want := range []string{
		"/usr/bin/lockkeeper", "/usr/lib/systemd/system/lockkeeper-flush@.service",
		"/usr/share/man/man1/lockkeeper.1.gz", "/usr/share/lockkeeper/mark.lua",
		"/usr/share/lockkeeper/schemas/schedule.schema.json", "/usr/share/bash-completion/completions/lockkeeper",
		"/usr/share/zsh/site-functions/_lockkeeper", "/usr/share/licenses/lockkeeper/LICENSE",
		"/usr/share/doc/lockkeeper/README.md", "/usr/share/doc/lockkeeper/CHANGELOG.md",
		"/usr/share/doc/lockkeeper/docs/guides/flush.md", "/usr/share/lockkeeper/prometheus/alerts.yaml",
		"/usr/share/doc/lockkeeper/packaging/prometheus/alerts.yaml",
	} {
		assert.Contains(t, files, want+"\n")
	}
}

func TestPackageVersionsSortInCommitOrder(t *testing.T) {
	date := time.Date(2026, 12, 21, 20, 3, 1, 0, time.UTC)
	var versions []string
	for i, described := range []string{
		"fedcba987654", "0123456789ab", "v0.1.0-rc.2", "v0.1.0-rc.2-1-gfedcba987654", "v0.1.0-rc.10", "v0.1.0",
		"v0.1.0-9-gfedcba987654", "v0.1.0-10-g0123456789ab", "v0.1.0-10-g0123456789ab-dirty", "v0.1.1", "v0.10.0",
	} {
		versions = append(versions, packageVersion(described, date.Add(time.Duration(i)*time.Hour)))
	}

	assert.Equal(t, versions[0], "0~20261221200301.gfedcba987654")
	assert.Equal(t, versions[3], "0.1.0~rc.2+1.gfedcba987654")

	skipUnless(t, "hash dpkg rpm")
	for i, newer := range versions[1:] {
		older := versions[i]
		assert.NoError(t, exec.Command("dpkg", "--compare-versions", older, "lt", newer).Run(), older, newer)

		// https://rpm.org/docs/4.18.x/manual/lua.html
		order := run(t, nil, "rpm", "--eval", `%{lua: print(rpm.vercmp("`+older+`", "`+newer+`"))}`)
		assert.Equal(t, order, "-1", older, newer)
	}
}
