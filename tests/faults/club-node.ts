/**
 * A node in the directory of its first argument, with the others as further migrations. It exits when they
 * are applied.
 */
import { RaftNode, RaftTransport, StateMachine } from "@effect-raft/core"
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

await Effect.raceFirst(
  Club.use(({ Look }) => Look()),
  RaftNode.RaftNode.use(({ failure }) => failure)
).pipe(Effect.provide(node), Effect.runPromise)
