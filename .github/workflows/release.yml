name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # make dist gets the version from git describe
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.27'
          check-latest: true # the binaries include the standard library, so they need its security fixes
          cache: false # don't ship code that another workflow compiled
      - name: Keep git describe from choosing a release candidate on the same commit
        run: |
          for other in $(git tag --points-at HEAD); do
            if [ "$other" != "$TAG" ]; then git tag --delete "$other"; fi
          done
      - run: scripts/release-notes.sh "$TAG" >release-notes.txt
      - name: Update the time zone data, which the image gets
        run: sudo apt-get update && sudo apt-get install -y tzdata tzdata-legacy
      - run: make dist
      - run: scripts/release-check.sh "$TAG"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            dist/
            release-notes.txt
          if-no-files-found: error
          retention-days: 7

  # This is the only job with write access, so it runs no code from the repository or its Go dependencies.
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # create the release
      id-token: write # sign the provenance
      attestations: write # store the provenance
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: cd dist && sha256sum --check --strict SHA256SUMS
      - name: Attest the build provenance
        uses: actions/attest@v4
        with:
          subject-checksums: dist/SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: gh release create "$TAG" dist/* --verify-tag --title "$TAG" --notes-file release-notes.txt --prerelease="$PRERELEASE"
