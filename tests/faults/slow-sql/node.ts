/**
 * A node of `Ledger`. Its arguments are the options as JSON, and the number of its release, each of which
 * adds a migration.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { makeLedger } from "../../support/fixtures/Ledger.ts"

const migrations = Array.from(
  { length: Number(process.argv[3]) },
  (
    _,
    at
  ) => `CREATE TABLE next (id INTEGER PRIMARY KEY, ${at % 2 === 0 ? "moves INT, sum INT" : "sum INT, moves INT"});
    INSERT INTO next (id, sum, moves) SELECT id, sum, moves FROM accounts;
    DROP TABLE accounts; ALTER TABLE next RENAME TO accounts`
)
const options = JSON.parse(process.argv[2]!) as NodeRaft.Options

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(makeLedger("2 seconds", migrations), options)))
