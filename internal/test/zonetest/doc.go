// Package zonetest loads time zones from the data that package time/tzdata embeds, which is all that the container
// image has.
//
// [time.LoadLocation] prefers the host's database, which often lists every clock change until 2037. The embedded data
// has a rule for future years instead, and package time evaluates rules with different code.
package zonetest
