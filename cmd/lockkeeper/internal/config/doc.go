// Package config parses and validates flush config files, schedule files and crontabs.
//
// A flush config file looks like this:
//
//	job: players                  # the same for all of the job's workers
//	database: sqlite:players.db   # or set LOCKKEEPER_DATABASE
//	interval: 1s                  # how long the worker sleeps when nothing is pending
//	batch: 500                    # maximum number of Redis keys per transaction
//	ttl: 10s                      # lock TTL: the failover delay after a crash
//	max_parked: 5%                # share of keys that a new or edited mapping may park before pausing
//	mappings:
//	  - keys: "player:{id}"
//	    source: hash              # or string, json, set, list, zset, stream
//	    table: player
//	    create: true              # create the table if it doesn't exist
//	    missing: keep             # when a Redis key vanishes: keep, park or delete
//	    limit: 10000              # maximum number of elements in a set, list or sorted set
//	    follow: true              # capture changes that the application doesn't mark as dirty
//	    scan:                     # periodically compare all keys to detect unmarked changes
//	      every: 1m
//	      deletes: 5%             # maximum share of rows that a scan may delete (default: none)
//	    key:
//	      id: int64               # column and type for a placeholder in the pattern
//	    columns:
//	      name: text              # column and type for a hash field
//	      score: {type: int64, field: points, required: true}
//	      price:
//	        type: decimal(12,2)   # must be quoted inside braces, because of the comma
//	        default: 0.00         # used instead of NULL when the field is missing
//	        nulls: ["-", "n/a"]   # strings to treat as NULL
//	        empty: null           # for an empty string: value, null or park
//	        scale: round          # for too many fractional digits: error or round
//	      note: {type: text, invalid: replace} # for invalid UTF-8: park or replace
//
// See docs/reference/flush-file.md for counters, queues and existing tables, and docs/reference/schedule.md for
// schedule files.
//
// Column types are defined by package flush. The values of default and nulls are used exactly as written, without
// YAML's type conversion, so 007 is not the same as 7.
//
// Parsing is strict: unknown and duplicate keys are errors. Errors are reported together, each with its line and
// column, except that a syntax error stops the parser. Environment variables are not expanded. Database passwords
// belong in LOCKKEEPER_DATABASE or LOCKKEEPER_DATABASE_PASSWORD rather than in the file.
package config
