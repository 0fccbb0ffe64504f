# The deb and the rpm, for nfpm: https://nfpm.goreleaser.com/docs/configuration/
# packaging/dist sets the variables, and runs nfpm in a folder with the files of the archive.
name: lockkeeper
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: utils
priority: optional
maintainer: The Lockkeeper authors <lockkeeper@users.noreply.github.com>
homepage: https://github.com/lockkeeper/lockkeeper
license: Apache-2.0
description: |-
  Redis-based distributed locks, cron and write-behind to SQL
  Lockkeeper runs a command on one host at a time, runs cron jobs across
  several hosts, and flushes changes from Redis to a SQL database.
rpm:
  buildhost: localhost # the name of the machine would change the package
contents:
  - {src: lockkeeper, dst: /usr/bin/}
  - {src: man/man1/*, dst: /usr/share/man/man1/}
  - {src: packaging/systemd/*, dst: /usr/lib/systemd/system/}
  - {src: flush/lua/mark.lua, dst: /usr/share/lockkeeper/}
  - {src: packaging/schemas/*, dst: /usr/share/lockkeeper/schemas/}
  - {src: packaging/prometheus/*, dst: /usr/share/lockkeeper/prometheus/}
  - {src: completions/lockkeeper.bash, dst: /usr/share/bash-completion/completions/lockkeeper}
  - {src: completions/lockkeeper.fish, dst: /usr/share/fish/vendor_completions.d/}
  - {src: completions/_lockkeeper, dst: /usr/share/zsh/vendor-completions/, packager: deb}
  - {src: completions/_lockkeeper, dst: /usr/share/zsh/site-functions/, packager: rpm}
  - {src: README.md, dst: /usr/share/doc/lockkeeper/}
  - {src: CHANGELOG.md, dst: /usr/share/doc/lockkeeper/}
  - {src: CONTRIBUTING.md, dst: /usr/share/doc/lockkeeper/}
  - {src: SECURITY.md, dst: /usr/share/doc/lockkeeper/}
  - {src: docs, dst: /usr/share/doc/lockkeeper/docs} # with a slash at the end, nfpm would put all pages into one folder
  - {src: packaging/prometheus/*, dst: /usr/share/doc/lockkeeper/packaging/prometheus/} # for the manual's links
  - {src: packaging/copyright, dst: /usr/share/doc/lockkeeper/, packager: deb}
  - {src: THIRD-PARTY-LICENSES, dst: /usr/share/doc/lockkeeper/, packager: deb}
  - {src: LICENSE, dst: /usr/share/licenses/lockkeeper/LICENSE, packager: rpm, type: license}
  - {src: THIRD-PARTY-LICENSES, dst: /usr/share/licenses/lockkeeper/THIRD-PARTY-LICENSES, packager: rpm, type: license}
