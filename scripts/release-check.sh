#!/usr/bin/env bash
# Usage: release-check.sh TAG
# Verifies the checksums in dist/, and that the binary, debs and rpms have the tag's version. Needs Linux, dpkg and rpm.
set -euo pipefail

tag=${1:?usage: release-check.sh TAG}

# expect_version FILE GOT WANT
expect_version() {
	if [[ $2 != "$3" ]]; then
		echo "release-check: $1 has version \"$2\" instead of $3; run make dist in a clean checkout of $tag" >&2
		exit 1
	fi
	echo "$1: version $2"
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd dist
sha256sum --check --strict SHA256SUMS

tar -xzf lockkeeper-*-linux-"$(go env GOHOSTARCH)".tar.gz -C "$work" --strip-components 1
expect_version lockkeeper "$("$work/lockkeeper" version | awk -F '[ ,]' '{ print $2 }')" "$tag"

# In a package, v1.2.3-rc.1 becomes 1.2.3~rc.1, which sorts before 1.2.3.
package_version=$(sed 's/^v//; s/-/~/; s/-/./g' <<<"$tag")
for file in *.deb; do
	expect_version "$file" "$(dpkg-deb --field "$file" Version)" "$package_version"
done
for file in *.rpm; do
	expect_version "$file" "$(rpm --query --queryformat '%{VERSION}' --package "$file")" "$package_version"
done
