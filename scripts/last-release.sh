#!/usr/bin/env bash
# Usage: last-release.sh
# Prints the tag or commit of the latest release that precedes the working tree. Prereleases don't count.
set -euo pipefail

last_untagged_release=cb3c3ff6ba4a # 0.17

if ! git cat-file -e "$last_untagged_release^{commit}" 2>/dev/null; then
	echo "last-release: the git history is incomplete; use a full clone, or run git fetch --unshallow --tags" >&2
	exit 1
fi

filters=(--merged HEAD --contains "$last_untagged_release")

# An unmodified checkout of a tag is that release, so it is preceded by the one before.
if git diff --quiet HEAD; then
	filters+=(--no-contains HEAD)
fi

tags=$(git tag --list --no-column --sort=-version:refname "${filters[@]}")
grep -E -m 1 '^v[0-9]+\.[0-9]+\.[0-9]+$' <<<"$tags" || echo "$last_untagged_release"
