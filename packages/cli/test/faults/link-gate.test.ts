/** The gate between a node of `effect-raft up` and its transport. */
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
const notice: RaftMessage = { _tag: "CommitNotice", term: Term.zero, leaderCommit: LogIndex.zero }
const question: RaftMessage = {
  _tag: "PreVote",
  term: Term.zero,
  wallMillis: 0,
  lastLogIndex: LogIndex.zero,
  lastLogTerm: Term.zero
}

/** A transport that keeps what is sent, and is connected with n2 and n3. */
const keeping = (sent: Array<NodeId>) =>
  Layer.succeed(RaftTransport, {
    open: () =>
      Effect.succeed({
        send: (to) => to !== n1 && sent.push(to) > 0,
        setPeers: () => Effect.void,
        validateAddress: () => undefined,
        attributesOf: () => ({}),
        reintroduce: Effect.void
      })
  })

const open = Effect.flatMap(RaftTransport, (transport) =>
  transport.open({
    clusterName: ClusterName.make("c"),
    groupId: defaultGroup,
    nodeId: n1,
    peers: new Map(),
    handler: { onMessage: constVoid, onPeerLost: constVoid }
  })
)

describe("the gate of a node", () => {
  it.effect(
    "loses the messages to the nodes of the last line, and counts those that were sent and that the dashboard shows",
    () =>
      Effect.gen(function* () {
        const gate = yield* LinkGate.make([Host.hostPortFromStringUnsafe("127.0.0.1:7001")])
        const sent: Array<NodeId> = []
        const { send } = yield* open.pipe(
          Effect.updateService(RaftTransport, gate.mapTransport),
          Effect.provide(keeping(sent))
        )
        const read = (lines: string) =>
          gate.follow.pipe(
            Effect.provide(Stdio.layerTest({ stdin: Stream.make(new TextEncoder().encode(lines)) }))
          )
        assert.isTrue(send(n2, question))
        yield* read('[]\n["n3"]\n["n2"]\n')
        assert.isTrue(send(n2, question), "the node cannot see that the message is lost")
        assert.isTrue(send(n3, question))
        assert.isFalse(send(n1, question))
        yield* read("[]\n")
        assert.isTrue(send(n2, question))
        assert.isTrue(send(n2, notice))
        assert.deepStrictEqual(sent, [n2, n3, n2, n2])
        const counts = yield* Effect.provide(Dashboard.SentMessages, gate.counts)
        assert.deepStrictEqual(counts(), { n2: { PreVote: 2 }, n3: { PreVote: 1 } })
      })
  )

  it.effect.each(["0.0.0.0:7001", "10.0.0.1:7001", "[::]:7001", "db-1.internal:7001"])(
    "is refused at %s, which can be reached from other machines",
    (address) =>
      Effect.gen(function* () {
        const listeners = ["127.0.0.1:7101", address].map((text) => Host.hostPortFromStringUnsafe(text))
        const { exitCode, message } = yield* Effect.flip(LinkGate.make(listeners))
        assert.include(message, address)
        assert.strictEqual(exitCode, 2)
      })
  )
})
