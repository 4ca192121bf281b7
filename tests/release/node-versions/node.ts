/**
 * The program that `node-versions.e2e.test.ts` starts with different versions of Node.js: a node of `Seats`
 * that uploads to an archive.
 *
 * Its arguments are the archive's URL, and the node's options as JSON.
 */
import * as Archive from "@effect-raft/archive/Archive"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Seats } from "./Seats.ts"

const options = JSON.parse(process.argv[3]!) as NodeRaft.Options
const archive = Archive.make({ url: process.argv[2]! })
NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(Seats, { ...options, archive })))
