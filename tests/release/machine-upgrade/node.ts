/**
 * The program that `machine-upgrade.e2e.test.ts` starts for each node. It stands for two releases of one
 * application, with version 0 or version 1 of the state machine `Seats`.
 *
 * Its arguments are that version, and the node's options as JSON.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Seats, SeatsV0 } from "../../support/fixtures/SeatVersions.ts"

const version = process.argv[2]
const options = JSON.parse(process.argv[3]!) as NodeRaft.Options

NodeRuntime.runMain(
  version === "0"
    ? NodeRaft.launch(NodeRaft.layer(SeatsV0, options))
    : NodeRaft.launch(NodeRaft.layer(Seats, options))
)
