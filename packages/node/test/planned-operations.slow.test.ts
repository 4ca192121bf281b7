/**
 * Tests that a _planned operation_, such as a restart or the removal of a member, fails no call on a
 * simulated cluster under load.
 *
 * Each `Matrix.test` declares one test. Its case names the operation, the kind of replicated state, and the
 * distance between the nodes. The kinds are an in-memory state machine ("memory"), a SQL machine ("sql"), the
 * key-value store ("store"), and a storage engine under `OnDiskRaft` ("engine").
 *
 * These few cases are chosen so that one of them fails if a fix for planned operations is undone.
 * `tests/faults/planned-operations.faults.test.ts` runs every operation.
 */
import * as Matrix from "../../../tests/support/planned/Matrix.ts"

Matrix.test(["a restart of the follower", "store", "between regions"])
Matrix.test(["the release of the leader's layer", "sql", "between regions"])
Matrix.test(["a restart of the leader", "engine", "with a far follower"])
Matrix.test(["the removal of the leader", "memory", "between regions"])
Matrix.test(["the removal of the follower", "store", "between regions"])
Matrix.test(["a restart of the leader", "sql", "in one zone", "with one voter"])
