package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// findAll returns the first group of each match in a file of the repository.
func findAll(t *testing.T, file, pattern string) (found []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(run(t, nil, "cat", file), -1) {
		found = append(found, match[1])
	}
	if found == nil {
		t.Fatalf("%s has no match for %s", file, pattern)
	}
	return found
}

// checkPods imitates Kubernetes: it starts several schedulers in a container of the image, with the manifest's config
// file and command. Then it runs the manual's kubectl exec commands.
func checkPods(t *testing.T, buildah func(args ...string) *exec.Cmd, container string) {
	const manifest, page = "packaging/kubernetes/schedule.yaml", "docs/operations/install.md"
	const pods = 3
	config := t.TempDir()
	file := findAll(t, manifest, `(?s)tasks\.yaml: \|\n(.*?\n)---`)[0]
	require.NoError(t, os.WriteFile(filepath.Join(config, "tasks.yaml"), []byte(file), 0o644))
	mustRun(t, buildah("copy", container, config, findAll(t, manifest, `mountPath: (.*)`)[0]))

	server := redistest.Start(t)
	inPod := func(words ...string) *exec.Cmd {
		flags := []string{"run", "--env", "LOCKKEEPER_REDIS=" + server.URL(), container, "--"}
		return buildah(slices.Concat(flags, words)...)
	}

	command := strings.Join(findAll(t, manifest, `(?:command|args): \[(.*?)\]`), ", ")
	command = strings.Replace(command, `":7576"`, "127.0.0.1:0", 1) // unlike pods, these processes share a network
	for range pods {
		startPod(t, inPod(strings.Split(command, ", ")...))
	}
	redistest.WaitFor(t, "all pods have joined the schedule", func() bool {
		return server.Do(t, "HLEN", "lockkeeper:schedule:{tasks}:members") == int64(pods)
	})

	var history string
	for _, line := range findAll(t, page, `kubectl exec deploy/lockkeeper-tasks -- (.*)`) {
		history = mustRun(t, inPod(strings.Fields(line)...))
	}

	// The nightly scheduled time may pass during the test, so count only triggered runs.
	assert.Equal(t, strings.Count(history, "trigger"), 1, history)
	assert.Contains(t, history, " ok ")
}

// startPod runs a command until the test ends.
func startPod(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	cmd.Stderr = t.Output()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has ended it
}

func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	require.NoError(t, err, cmd, string(out))
	return strings.TrimSpace(string(out))
}
