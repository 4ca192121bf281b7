/** A node of either version. Arguments: the version, and the options as JSON. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Seats, SeatsV0 } from "../../support/fixtures/SeatVersions.ts"

const options = JSON.parse(process.argv[3]!) as NodeRaft.Options

NodeRuntime.runMain(
  process.argv[2] === "0"
    ? NodeRaft.launch(NodeRaft.layer(SeatsV0, options))
    : NodeRaft.launch(NodeRaft.layer(Seats, options))
)
