/** Clusters of the `Raft` service whose `applyCh` the test reads itself. */
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import type * as TestNodes from "@effect-raft/testing/internal/cluster/TestNodes"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { ApplyMsg } from "../../src/Raft.ts"
import type { RaftError } from "../../src/RaftError.ts"

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

/** Such as "2 a" for a command, "1" for an entry of Raft's own, and "5 snapshot abc". */
export const describeMessage = (message: ApplyMsg): string => {
  const text = (of: Uint8Array) => new TextDecoder().decode(of)
  if (message._tag === "Internal") return `${message.index}`
  return `${message.index} ${message._tag === "Command" ? text(message.command) : `snapshot ${text(message.snapshot)}`}`
}

export const reasonOf = <A>(call: Effect.Effect<A, RaftError>) =>
  Effect.map(Effect.flip(call), ({ reason }) => reason)

/** Starts three nodes, and waits for their leader. All functions advance the time. */
export const startCluster = Effect.fnUntraced(function* (options: Partial<TestNodes.Options> = {}) {
  const cluster = yield* ServiceCluster.make({ size: 3, seed: "service", ...options })
  const { drive, local } = cluster
  const leader = yield* cluster.awaitLeader()
  const [follower, other] = cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [string, string]

  /** Reads a node's `applyCh` up to an index. */
  const takeUpTo = Effect.fnUntraced(
    function* (nodeId: string, index: number) {
      const messages: Array<ApplyMsg> = []
      while ((messages.at(-1)?.index ?? 0) < index) messages.push(yield* Queue.take(local(nodeId).applyCh))
      return messages
    },
    (take) => drive(take)
  )

  return {
    ...cluster,
    leader,
    follower,
    other,
    takeUpTo,
    readUpTo: (nodeId: string, index: number) =>
      Effect.map(takeUpTo(nodeId, index), (messages) => messages.map(describeMessage)),
    /** Starts commands at a node, and returns the position of the last one. */
    propose: (nodeId: string, ...commands: ReadonlyArray<string>) =>
      drive(Effect.forEach(commands, (command) => local(nodeId).start(bytes(command)))).pipe(
        Effect.map((positions) => positions.at(-1)!)
      ),
    /** Reads and drops everything, like a service that keeps up. */
    drain: (nodeId: string) => Effect.forkChild(Effect.forever(Queue.take(local(nodeId).applyCh)))
  }
})
