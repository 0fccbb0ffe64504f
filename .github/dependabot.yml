# Go modules are left out, because go.mod lists the minimum supported versions.
# See CONTRIBUTING.md#dependency-versions.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ['*']
    commit-message:
      prefix: ci
