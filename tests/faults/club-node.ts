/**
 * A program that runs a cluster of one node with the SQL machine `Club`, so that
 * `migration-kills.faults.test.ts` can kill it during a migration. It exits when all migrations are applied,
 * or when the node fails.
 *
 * Usage: `club-node.ts DIRECTORY [SCRIPT...]`. Each script is a migration, which follows those of `Club`
 * itself.
 */
import { Caller, RaftNode, RaftTransport, StateMachine } from "@effect-raft/core"
import { FileStorage } from "@effect-raft/storage-file"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { makeClub } from "../../packages/sqlite/test/support/Club.ts"

const [directory, ...scripts] = process.argv.slice(2)
const Club = makeClub(...scripts)
const node = StateMachine.layer(Club, {
  nodeId: "n1",
  members: { n1: "n1" },
  config: { requestTimeout: "1 minute" }
}).pipe(Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory: directory! })]))

// The node answers a query only after it has applied the migrations.
await Effect.raceFirst(
  Club.use(({ Look }) => Caller.asServer(Look())),
  RaftNode.RaftNode.use(({ failure }) => failure)
).pipe(Effect.provide(node), Effect.runPromise)
