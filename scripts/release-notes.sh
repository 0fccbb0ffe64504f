#!/usr/bin/env bash
# Usage: release-notes.sh TAG
# Prints the tag's section of CHANGELOG.md, and fails if that is missing or empty. The heading is "## 1.2.3" for
# v1.2.3, and "## 1.2" for both v1.2.0 and v1.2.0-rc.1.
set -euo pipefail

tag=${1:-}
if [[ ! $tag =~ ^v([0-9]+\.[0-9]+\.[0-9]+)(-[0-9A-Za-z.-]+)?$ ]]; then
	echo "release-notes: invalid tag \"$tag\"; use the form v1.2.3 or v1.2.3-rc.1" >&2
	exit 1
fi
heading="## ${BASH_REMATCH[1]%.0}"

notes=$(awk -v heading="$heading" '/^## / { inside = ($0 == heading); next } inside' CHANGELOG.md)
if [[ -z $notes ]]; then
	echo "release-notes: CHANGELOG.md has no entries for $tag; list them under \"$heading\"" >&2
	exit 1
fi

echo "${notes#$'\n'}"
echo
echo "Before you upgrade, read the [upgrade notes](https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/upgrade.md)."
