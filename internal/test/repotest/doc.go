// Package repotest enforces the repository's conventions, such as import rules, size limits, and valid names and links
// in the documentation. It contains only tests.
package repotest
