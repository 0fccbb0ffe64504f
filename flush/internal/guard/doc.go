// Package guard detects data loss in Redis and in the database, and keeps a job from writing to the wrong database.
//
// Redis and the database each store a record of the other, so a loss on one side shows up as a disagreement. This package
// collects the evidence, [flushstate.JudgeLoss] returns the verdict on a loss, and package ledger stores it.
//
// # Terms
//
//   - The control hash ([ledger.Control]) is the job's state in Redis.
//   - A job is bound once its control hash names its database.
//   - The claim is the job's row in lockkeeper_fence. A worker writes it after it has set control.database.
//   - The position is an increasing timestamp that the worker advances in Redis after reading a batch.
//   - The checkpoint ([dialect.Checkpoint]) is a row with the position and the number of the last transaction.
//   - A staging log lists the batches consumed from one hash slot. lockkeeper_taken names the last one written.
//   - On Redis Cluster, each hash slot has a canary key, and each primary keeps its position in an anchor key.
//   - A database's identity is stored in it, so copies share it. Its location says where it runs.
//   - A rollback means that Redis or the database has returned to an earlier state, as after restoring a backup.
//   - A load repopulates Redis from the database.
//   - A take mapping consumes entries from Redis instead of copying them. A take-only job has no other mappings.
//   - A job's setup is its recorded mappings, its pauses, and any halt after a restore.
//
// # Events
//
// GoOn continues silently, Report continues and shows the loss in the status, HaltTakes halts the take mappings, and
// HaltJob halts all mappings. An error in the Verdict column means that the worker refuses the database.
//
//	Event             Evidence                  Stored field          Verdict           Test
//	----------------  ------------------------  --------------------  ----------------  ---------------------------------------
//	Redis is emptied  There is a claim, but     control.database,     HaltJob (1)       TestEmptiedRedisHaltsJobUntilAccepted
//	                  Redis names no database   the claim
//
//	One primary is    A canary key is missing   control.witnesses,    HaltJob (1)       TestKeysOnCluster
//	emptied                                     canary keys
//
//	FLUSHDB,          Same run_id, but new      Checkpoint.Server,    Report (2)        TestFlushDBDoesNotHaltAJobThatOnlyTakes
//	take-only job     FLUSHDB statistics        control.flushes
//
//	Empty restart,    New run_id, and no data   Checkpoint.Server,    Report (2)        TestRestartHaltsTakeOnlyJobUnlessRedisStartsEmpty
//	take-only job     was loaded                the claim
//
//	The job's keys    INFO shows evictions,     control.flushes       GoOn (3)          TestEvictedControlHashHaltsJobUnlessLossIsRuledOut
//	are evicted       and no new FLUSHDB
//
//	Redis fails over  A promoted replica is     control.position,     Report (4)        TestFailoverIsReported
//	                  slightly behind           Checkpoint.Position
//
//	The same, during  A staging log lacks an    staging log           Report            TestFailoverThatLosesAStagedBatchIsReported
//	a take            unconfirmed batch
//
//	The same, after   The old primary can't     none                  Report            TestFormerPrimaryWithUnseenEntriesIsReported
//	the worker left   continue as a replica
//
//	Redis loses       It started from its AOF,  control.position,     Report (4)        TestPowerCutIsReported
//	power             slightly behind           Checkpoint.Position
//
//	Redis loads an    Its position is behind    control.position,     HaltJob (1, 5)    TestRestoredSnapshotHaltsJobBeforeRevertingRows
//	old snapshot      for any other reason      Checkpoint.Position
//
//	One primary       Its anchor is behind      control.anchor:SLOT,  HaltJob (1, 5)    TestRollbackOfOnePrimaryHaltsJobUntilLoad
//	loads one                                   the anchor
//
//	Written entries   A staging log is behind   staging log,          HaltTakes (6)     TestLoadAfterRestoredSnapshotDuplicatesNoEntry
//	are back          the database              lockkeeper_taken
//
//	Database loses    Its commit number is      control.commit,       Report (7)        TestRestoredDatabaseGetsAllKeysAgain
//	commits           below the known one       Checkpoint.Commit
//
//	Database loses    It is behind a staging    staging log,          HaltTakes (6)     TestRestoredDatabaseHaltsTakes
//	entries           log                       lockkeeper_taken
//
//	The same, in a    A promoted replica lacks  as above, and         Report            TestFailoverOfTheDatabaseIsReported
//	failover          at most 60 s of activity  control.locations
//
//	Wrong database    Different identity        control.database,     ErrOtherDatabase  TestOtherDatabaseIsRejectedUnlessAdopted
//	                                            the identity row      (8)
//
//	Copy of the       Same identity at an       control.locations     ErrOtherDatabase  TestCopyIsNotTheJobsDatabase
//	database          unrelated location                              (8)
//
//	A standby uses a  The active worker's       control.challenge,    ErrOtherDatabase  TestStandbyDetectsCopyOfDatabase
//	copy              answer doesn't arrive     Checkpoint.Proof      (8)
//
//	Own tables are    Known location; missing   control.locations,    DroppedError      TestDroppedTablesAreNamed
//	dropped           tables or a new identity  control.database
//
// Notes:
//
//  1. With AcceptEmpty, the worker logs a warning and ends the halt itself.
//  2. HaltJob if the setup is unknown: the process doesn't remember it, and the stored hash doesn't match.
//  3. A process restores an evicted control hash only if it has read it before and Redis is nearly full.
//  4. A larger loss is treated like a snapshot. See [flushstate.Server.HasLostOnlyLastWrites].
//  5. Report if stale keys can neither overwrite newer rows nor hide a config change.
//  6. Report with AcceptRestored.
//  7. All keys are written again. GoOn for a take-only job, whose lost entries show in the staging logs.
//  8. With AdoptDatabase, the job moves to that database.
//
// On MariaDB and MySQL, a worker also notices when a dump that is being restored later replaces a mapped table. It then
// writes all Redis keys again, or reports the loss of consumed entries.
//
// One incident can match several rows. For the stored formats, see dialect.Checkpoint and the ledger package's
// control_fields.go.
package guard
