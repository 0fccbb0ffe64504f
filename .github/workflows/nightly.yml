name: Nightly

on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Each suite has its own runner, because the soak and chaos tests check recovery times and need idle cores.
  suite:
    name: make ${{ matrix.target }} ${{ matrix.args }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - target: histories
          - target: soak
          - target: soak
            args: -topology sentinel
          - target: soak
            args: -topology cluster
          - target: chaos-flush
          - target: chaos-flush
            args: -take server
          - target: chaos-flush
            args: -take sentinel
          - target: chaos-flush
            args: -take cluster
          - target: chaos-flush
            args: -follow server
          - target: chaos-flush
            args: -follow cluster
          - target: fuzz
          - target: test-lab
          - target: test-versions-oldest
          - target: test-versions-newest
    # The runner's own MySQL conflicts with MariaDB's package. --init reaps the orphans of killed processes.
    container:
      image: golang:1.27-bookworm
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Let git use the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory '*'
      - name: Install micromamba, which installs MySQL and other server versions
        if: startsWith(matrix.target, 'test-')
        uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the browser and the other programs that lab tests use
        if: matrix.target == 'test-lab'
        run: make deps-all
      - run: make ${{ matrix.target }} ARGS='${{ matrix.args }}'
      - name: Save the inputs that made a fuzz test fail
        if: failure() && matrix.target == 'fuzz'
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-inputs
          path: '**/testdata/fuzz/'
      - name: Save the logs of a failed chaos test
        if: failure() && matrix.target == 'chaos-flush'
        uses: actions/upload-artifact@v7
        with:
          name: chaos-logs-${{ strategy.job-index }}
          path: /tmp/flushchaos-*/**/*.log

  full:
    uses: ./.github/workflows/ci.yml

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - run: go install golang.org/x/vuln/cmd/govulncheck@latest
      - run: govulncheck ./...
