/**
 * Tests the _link gate_, which wraps the transport of a node of `effect-raft up` to simulate network faults.
 * Each line of the node's standard input is a JSON array of the peers to which the gate now drops all
 * messages. The gate also counts the messages that pass, for the dashboard's animation.
 *
 * The gate under test is n1's. The transport behind it and standard input are fakes.
 */
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as Term from "@effect-raft/core/internal/raft/model/Term"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Layer from "effect/Layer"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Host from "effect/net/Host"
import * as LinkGate from "../../src/faults/LinkGate.ts"

const [n1, n2, n3] = ["n1", "n2", "n3"].map((id) => NodeId.make(id)) as [NodeId, NodeId, NodeId]

/** A kind of message that the dashboard does not animate, so the gate does not count it. */
const commitNotice: RaftMessage = { _tag: "CommitNotice", term: Term.zero, leaderCommit: LogIndex.zero }

/** A kind of message that the gate counts. */
const preVote: RaftMessage = {
  _tag: "PreVote",
  term: Term.zero,
  wallMillis: 0,
  lastLogIndex: LogIndex.zero,
  lastLogTerm: Term.zero
}

/** A transport that records the recipient of each message. It cannot send to n1, which is the node itself. */
const layerRecordingTransport = (recipients: Array<NodeId>) =>
  Layer.succeed(RaftTransport, {
    open: () =>
      Effect.succeed({
        send: (to) => {
          if (to === n1) return false
          recipients.push(to)
          return true
        },
        setPeers: () => Effect.void,
        validateAddress: () => undefined,
        attributesOf: () => ({}),
        reintroduce: Effect.void
      })
  })

const openAsN1 = Effect.flatMap(RaftTransport, (transport) =>
  transport.open({
    clusterName: ClusterName.make("c"),
    groupId: defaultGroup,
    nodeId: n1,
    peers: new Map(),
    handler: { onMessage: constVoid, onPeerLost: constVoid }
  })
)

describe("a link gate", () => {
  it.effect(
    "drops messages to the peers in the latest line of input, and counts the animated ones that pass",
    () =>
      Effect.gen(function* () {
        const gate = yield* LinkGate.make([Host.hostPortFromStringUnsafe("127.0.0.1:7001")])
        const recipients: Array<NodeId> = []
        const { send } = yield* openAsN1.pipe(
          Effect.updateService(RaftTransport, gate.mapTransport),
          Effect.provide(layerRecordingTransport(recipients))
        )
        /** Gives the gate these lines as standard input, and waits until it has applied them. */
        const feedInput = (lines: string) =>
          gate.follow.pipe(
            Effect.provide(Stdio.layerTest({ stdin: Stream.make(new TextEncoder().encode(lines)) }))
          )

        // At first, nothing is dropped.
        assert.isTrue(send(n2, preVote))

        // Each line replaces the one before it, so only n2 is cut off.
        yield* feedInput('[]\n["n3"]\n["n2"]\n')
        assert.isTrue(send(n2, preVote), "the node cannot see that the message is lost")
        assert.isTrue(send(n3, preVote))
        assert.isFalse(send(n1, preVote), "the node does see that the transport refuses a message")

        // An empty array heals the link.
        yield* feedInput("[]\n")
        assert.isTrue(send(n2, preVote))
        assert.isTrue(send(n2, commitNotice))

        // The dropped and the refused message were neither sent nor counted. The CommitNotice was only sent.
        assert.deepStrictEqual(recipients, [n2, n3, n2, n2])
        const getCounts = yield* Effect.provide(Dashboard.SentMessages, gate.counts)
        assert.deepStrictEqual(getCounts(), { n2: { PreVote: 2 }, n3: { PreVote: 1 } })
      })
  )

  it.effect.each(["0.0.0.0:7001", "10.0.0.1:7001", "[::]:7001", "db-1.internal:7001"])(
    "is refused for a node that listens at %s, which other hosts can reach",
    (address) =>
      Effect.gen(function* () {
        const listeners = ["127.0.0.1:7101", address].map((text) => Host.hostPortFromStringUnsafe(text))
        const { exitCode, message } = yield* Effect.flip(LinkGate.make(listeners))
        assert.include(message, address)
        assert.strictEqual(exitCode, 2, "the exit code for wrong usage")
      })
  )
})
