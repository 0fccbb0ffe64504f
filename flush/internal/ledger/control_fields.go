package ledger

// The fields of the control hash. A name that ends in a colon is a prefix, and "+ mapping" in its comment means that the
// name of a mapping follows it. A load repopulates Redis from the database.
const (
	fieldPause        = "pause"      // the pause of the whole job
	fieldMappingPause = "pause:"     // + mapping: its pause
	fieldPassRequest  = "now"        // changes to request an immediate pass
	fieldStepDown     = "step-down"  // the epoch that should end
	fieldDatabase     = "database"   // the identity of the job's database
	fieldHalt         = "emptied"    // the job is halted because Redis has lost data; encoded like fieldPause
	fieldAccepted     = "accepted"   // an operator has accepted a loss before any worker noticed it
	fieldCanaries     = "witnesses"  // a random token, set once every slot has a canary key
	fieldEvicts       = "evicts"     // a server has evicted canary keys
	fieldFlushes      = "flushes"    // the FLUSHALL and FLUSHDB counts from before the canary keys were written
	fieldLoad         = "load"       // the ID of the current load, and the end of its lease
	fieldLoadEpoch    = "load-epoch" // the epoch that the last load has claimed
	fieldLoaded       = "loaded"     // the mappings that were loaded during this halt
	fieldScan         = "scan"       // the number of the last request for a scan
	fieldMappings     = "mappings"   // the Mappings of the latest epoch
	fieldDigests      = "digests:"   // + mapping: its keys have digests
	fieldTakes        = "takes"      // the job may have staged batches, or entries that are parked in the database
	fieldMatched      = "fits:"      // + mapping: its patterns, once it has consumed entries with them
	fieldFound        = "found:"     // + mapping: the hash of its settings when it found a row to update
	fieldProved       = "proved:"    // + mapping: the hash of its settings when it wrote its rows
	fieldEntries      = "entries"    // the EntryCount
	fieldRestored     = "restored"   // when a worker detected that Redis or the database was restored
	fieldGeneration   = "generation" // when a loss or a restore was last accepted
	fieldRequests     = "requests"   // changes when there are new requests for parked entries
	fieldRewrite      = "rewrite"    // changes to make the worker forget which items it has written

	fieldPosition    = "position"         // the position of the server that has this hash
	fieldAnchor      = "anchor:"          // + slot: the position that the slot's primary must have in its anchor key
	fieldAcceptedAt  = "accepted-at"      // when a loss of Redis writes was last accepted
	fieldCommit      = "commit"           // the number of a committed transaction
	fieldRewriteDue  = "rewrite-due"      // all keys must be written again
	fieldLoss        = "loss:"            // + kind: the time and text of a Loss
	fieldLocations   = "locations"        // where the job's database and its copies run
	fieldChallenge   = "challenge"        // the number that a standby wants written to the database
	fieldAnswer      = "answer"           // the last such number that the active worker wrote
	fieldGap         = "gap"              // the mismatch between the staging logs and the database
	fieldLostEntries = "lost-entries"     // the total of lost entries, and the last incident
	fieldMeanings    = "meanings"         // how the mappings interpret their keys
	fieldAcceptance  = "accepted-change:" // + mapping: the config change that an operator has accepted
	fieldStranded    = "stranded"         // other jobs that left consumed entries behind
)
