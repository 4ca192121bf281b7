/**
 * The program of one node in `slow-sql.faults.test.ts`, which bundles it and runs it as a process. The node
 * runs the SQL machine `Ledger`. Its arguments are:
 *
 * 1. The node's options, as JSON.
 * 2. The number of the application's release. Release 0 has only the ledger's initial schema, and each later
 *    release adds one migration.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { makeLedger } from "../../support/fixtures/Ledger.ts"

const options = JSON.parse(process.argv[2]!) as NodeRaft.Options
const release = Number(process.argv[3])
const queryTimeout = "2 seconds"

/** A migration that replaces the table `accounts` with a copy. Each one swaps the order of two columns. */
const rebuildAccounts = (migrationIndex: number) => {
  const columns = migrationIndex % 2 === 0 ? "moves INT, sum INT" : "sum INT, moves INT"
  return `CREATE TABLE next (id INTEGER PRIMARY KEY, ${columns});
    INSERT INTO next (id, sum, moves) SELECT id, sum, moves FROM accounts;
    DROP TABLE accounts; ALTER TABLE next RENAME TO accounts`
}
const migrations = Array.from({ length: release }, (_, index) => rebuildAccounts(index))

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(makeLedger(queryTimeout, migrations), options)))
