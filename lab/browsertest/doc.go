// Package browsertest tests the dashboard in Chromium. It is in lab so that the browser driver doesn't become a
// dependency of the library.
package browsertest
