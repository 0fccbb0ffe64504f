#!/usr/bin/env bash
# Usage: [BASE=COMMIT] api-check.sh MODULE...
# Fails if the working tree breaks the Go API that these modules had at BASE, which defaults to the last release.
# A break is accepted if the newest upgrade steps in CHANGELOG.md name what it changes.
set -euo pipefail

# These methods are exported only for Lockkeeper's own packages. Their results are internal types, which may move.
exempt='^- \(\*(Client\)\.Replicas|Conn\)\.Gate): changed from .*/internal/.* to .*/internal/'

base=${BASE:-$(scripts/last-release.sh)}
apidiff=$(go -C packaging/tools tool -n apidiff)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/base"
git archive "$base" | tar -x -C "$work/base"

# importable_packages DIR lists a module's packages, except internal ones, commands and those with only tests.
importable_packages() {
	go list -C "$1" -find -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}' ./... | grep -Ev '/internal(/|$)'
}

upgrade_steps=$(awk '/^## / { release++ } /^##/ { is_upgrade = /^### Upgrade/ } release == 1 && is_upgrade' CHANGELOG.md)

# unannounced filters the lines of apidiff, such as "- (*Client).Break: removed", by the names in upgrade_steps.
unannounced() {
	local change name
	while IFS= read -r change; do
		name=${change%%:*}
		name=${name//[-(*) ]/}
		[[ $upgrade_steps == *[\`.]"$name"\`* ]] || echo "$change"
	done
}

checked=0
broken=0
for module; do
	old=$work/base/$module
	if [[ ! -f $old/go.mod ]]; then
		echo "api-check: skipping module $module, which is newer than $base"
		continue
	fi

	packages=$(importable_packages "$old")
	for package in $packages; do
		(cd "$old" && "$apidiff" -w "$work/api" "$package")

		# apidiff exits with 0 even if it finds changes. It fails if the package is missing or doesn't compile.
		changes=$(cd "$module" && "$apidiff" -incompatible "$work/api" "$package") || changes="- can't be loaded"
		changes=$(grep -Ev "$exempt" <<<"$changes" | unannounced || true)
		if [[ -n $changes ]]; then
			printf '%s\n%s\n' "$package" "$changes"
			broken=$((broken + 1))
		fi
		checked=$((checked + 1))
	done
done

if ((broken > 0)); then
	echo "api-check: incompatible changes since $base in $broken of $checked packages; restore the API, or for an intended break, name it in an upgrade step in CHANGELOG.md" >&2
	exit 1
fi
echo "api-check: $checked packages have no unannounced break since $base"
