/**
 * Clusters for the tests of the low-level `Raft` service, on virtual time. The nodes have no state machine.
 * Each delivers its committed entries and its snapshots to the queue `applyCh`, which the test reads itself.
 */
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import type * as TestNodes from "@effect-raft/testing/internal/cluster/TestNodes"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { ApplyMsg } from "../../src/Raft.ts"
import type { RaftError } from "../../src/RaftError.ts"

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

const textOf = (encoded: Uint8Array): string => new TextDecoder().decode(encoded)

/**
 * Describes a message by its index and its contents: "2 a" for the command "a", "5 snapshot abc" for a
 * snapshot, and just "1" for an entry that Raft has added itself, like a leader's no-op.
 */
export const describeMessage = (message: ApplyMsg): string => {
  switch (message._tag) {
    case "Internal":
      return `${message.index}`
    case "Command":
      return `${message.index} ${textOf(message.command)}`
    case "Snapshot":
      return `${message.index} snapshot ${textOf(message.snapshot)}`
  }
}

/** Runs a call that must fail, and returns the reason of its error. */
export const reasonOf = <A>(call: Effect.Effect<A, RaftError>) =>
  Effect.map(Effect.flip(call), ({ reason }) => reason)

/**
 * Starts a cluster, by default of three nodes, and waits for its leader. In the result, `takeUpTo`,
 * `takeDescribedUpTo` and `propose` advance the virtual time until they have finished.
 */
export const startCluster = Effect.fnUntraced(function* (options: Partial<TestNodes.Options> = {}) {
  const cluster = yield* ServiceCluster.make({ size: 3, seed: "service", ...options })
  const { drive, local } = cluster
  const leader = yield* cluster.awaitLeader()
  const [follower, other] = cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [string, string]

  /** Takes messages from a node's `applyCh` until one has reached `index`, and returns them all. */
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
    /** The second follower. */
    other,
    takeUpTo,
    /** Like `takeUpTo`, but it returns the messages as `describeMessage` writes them. */
    takeDescribedUpTo: (nodeId: string, index: number) =>
      Effect.map(takeUpTo(nodeId, index), (messages) => messages.map(describeMessage)),
    /**
     * Appends commands to a leader's log, and returns the last one's index and term. It waits for no commit.
     */
    propose: (nodeId: string, ...commands: ReadonlyArray<string>) =>
      drive(Effect.forEach(commands, (command) => local(nodeId).start(bytes(command)))).pipe(
        Effect.map((positions) => positions.at(-1)!)
      ),
    /** Forks a fiber that discards all messages of a node's `applyCh`, like an application that keeps up. */
    drain: (nodeId: string) => Effect.forkChild(Effect.forever(Queue.take(local(nodeId).applyCh)))
  }
})
