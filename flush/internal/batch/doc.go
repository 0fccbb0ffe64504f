// Package batch builds table rows from Redis values. [Fill] reads the values for a page of dirty keys, and each key
// then yields rows or is parked, deferred or skipped. The worker, plan, verify and load all build their rows here.
package batch
