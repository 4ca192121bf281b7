/**
 * Tests `Forwarding`, with which a follower sends a command to the leader, and the leader proposes it and
 * replies. Each test has one real forwarder, which plays one of these two parts. The test scripts the other
 * node's messages, the clock, and the application that would propose the command.
 *
 * Under load, a command waits in a queue at the leader until the log has capacity. The leader reports that
 * with `ForwardQueued`, and a follower whose caller has given up sends `ForwardAbandoned`.
 *
 * An error's `outcome` is "none" if the command definitely had no effect, and "unknown" if it may have had
 * one.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { describe, expect, it } from "vitest"
import {
  InvariantBroken,
  NotLeader,
  OutcomeUnknown,
  Overloaded,
  type SpecificReason,
  ShuttingDown,
  StorageFailure
} from "../../../src/RaftError.ts"
import { follower } from "../../support/consensus/Harness.ts"
import * as ForwardAdmission from "../../../src/internal/raft/calls/ForwardAdmission.ts"
import { ForwardDedup } from "../../../src/internal/raft/calls/ForwardDedup.ts"
import * as Forwarder from "../../../src/internal/raft/calls/Forwarding.ts"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { ForwardProposal, RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import { decodeReason, encodeReason } from "../../../src/internal/machines/errors/Forwarded.ts"

/** The forwarder needs a node's state for its `ForwardAdmission`, which limits the bytes on the link. */
const { state } = follower({ term: 2 })
const term = 2 as Term
const timeoutMillis = 3000

/** The other node: the follower when a leader is tested, and the leader when a follower is. */
const peer = NodeId.make("n4")
const thirdNode = NodeId.make("n5")

/** A forwarded command. Its payload is its request id, so that the application can tell commands apart. */
const request = (requestId: number): ForwardProposal => ({
  _tag: "ForwardProposal",
  term,
  requestId,
  kind: "Command",
  machine: 1,
  payload: Uint8Array.of(requestId)
})

const emptyCommand = { kind: "Command", machine: 1, payload: new Uint8Array() } as const

/** The outcome in the reply of a leader that has not accepted the command. */
const refused = { _tag: "Failed", reason: encodeReason(new NotLeader({ leader: null })) } as const

/**
 * A forwarder whose own commands get the request ids 1, 2 and so on. The messages that its transport accepts
 * are recorded in `sent`, and the others in `unsent`. The time stands still unless the test sets `clock`.
 */
const makeNode = ({
  serve = () => Effect.never,
  isMember = () => true,
  transportAccepts = () => true
}: {
  /** What the application does with a command that this node receives as the leader. */
  readonly serve?: Forwarder.ForwardingApplication["serve"]
  readonly isMember?: (id: NodeId) => boolean
  readonly transportAccepts?: (message: RaftMessage) => boolean
} = {}) => {
  const sent: Array<RaftMessage> = []
  const unsent: Array<RaftMessage> = []
  const clock = { nowMillis: 0 }
  const nowMillis = () => clock.nowMillis
  const ignoreRefusals = () => {}
  const forwarder = Forwarder.make({
    admission: ForwardAdmission.make(() => state, nowMillis, ignoreRefusals),
    nowMillis,
    timeoutMillis,
    firstRequestId: 1,
    // The process started in term 1, so it knows all commands that it has accepted in the current term.
    dedup: new ForwardDedup(1 as Term),
    currentTerm: () => term,
    isLeader: () => true,
    isLeaving: () => false,
    isMember,
    runFork: (effect) => {
      Effect.runFork(effect)
    },
    send: (_to, message) => {
      const isAccepted = transportAccepts(message)
      if (isAccepted) sent.push(message)
      else unsent.push(message)
      return isAccepted
    },
    explainWait: (reason) => reason
  })
  return {
    ...forwarder,
    sent,
    unsent,
    clock,
    onMessage: (from: NodeId, message: Forwarder.ForwardingMessage) =>
      forwarder.onMessage(from, message, { serve, encodeReason, decodeReason })
  }
}

/** A leader at which every command stays in the queue. `dropped` has the ids of those that it drops. */
const makeBusyLeader = () => {
  const dropped: Array<number> = []
  const leader = makeNode({
    serve: ({ onWait, payload }) =>
      Effect.suspend(() => {
        const drop = () => dropped.push(payload[0]!)
        onWait!(drop)
        return Effect.never
      })
  })
  return { leader, dropped }
}

describe("a leader that receives forwarded commands", () => {
  it("refuses a non-member's command, and does not propose a duplicate after the sender has become a member", () => {
    const members = new Set<NodeId>()
    const proposed: Array<Uint8Array> = []
    const leader = makeNode({
      serve: ({ payload }) =>
        Effect.suspend(() => {
          proposed.push(payload)
          return Effect.never
        }),
      isMember: (id) => members.has(id)
    })

    leader.onMessage(peer, request(7))
    expect(leader.sent).toEqual([{ _tag: "ForwardReply", term, requestId: 7, outcome: refused }])

    // After the refusal, the sender may retry the command under a new id. If the leader accepted a duplicate
    // of the old message too, the command would be applied twice.
    members.add(peer)
    leader.onMessage(peer, request(7))
    expect(proposed).toEqual([])
    leader.onMessage(peer, request(8))
    expect(proposed).toEqual([Uint8Array.of(8)])
  })

  it("refuses a command that was forwarded for another term, and does not propose it", () => {
    const leader = makeNode({ serve: () => expect.unreachable() })
    leader.onMessage(peer, { ...request(1), term: (term + 1) as Term })
    expect(leader.sent).toMatchObject([{ outcome: { reason: refused.reason } }])
  })

  it.each<{ readonly reason: SpecificReason; readonly answer: SpecificReason }>([
    {
      reason: new Overloaded({ bound: "maxUncommittedBytes", limit: 5 }),
      answer: new Overloaded({ bound: "maxUncommittedBytes", limit: 5 })
    },
    {
      reason: new OutcomeUnknown({ detail: "the leader stepped down" }),
      answer: new OutcomeUnknown({ detail: "the leader stepped down" })
    },
    // These faults are the leader's own, so the follower should try again with another leader.
    { reason: new ShuttingDown(), answer: new NotLeader({ leader: null }) },
    { reason: new StorageFailure({ detail: "no space" }), answer: new NotLeader({ leader: null }) }
  ])("answers $answer._tag if the command fails with $reason._tag", ({ reason, answer }) => {
    const leader = makeNode({ serve: () => Effect.fail(reason) })
    leader.onMessage(peer, request(1))
    expect(leader.sent).toMatchObject([
      { _tag: "ForwardReply", term, requestId: 1, outcome: { _tag: "Failed" } }
    ])
    const { outcome } = leader.sent[0] as { outcome: { reason: string } }
    expect(decodeReason(outcome.reason)).toEqual(answer)
  })

  it("answers OutcomeUnknown if the transport refuses the message with the command's result", () => {
    const entry = { index: 5 as LogIndex, term }
    const leader = makeNode({
      serve: () => Effect.succeed({ ...entry, reply: new Uint8Array(9) }),
      // The transport behaves as if the result were too large.
      transportAccepts: (message) => message._tag === "ForwardReply" && message.outcome._tag !== "Applied"
    })
    leader.onMessage(peer, request(1))
    const detail = "the leader applied the command, but could not send its reply of 9 bytes"
    const outcome = { _tag: "Failed", reason: encodeReason(new OutcomeUnknown({ ...entry, detail })) }
    expect(leader.sent).toEqual([{ _tag: "ForwardReply", term, requestId: 1, outcome }])
  })

  it("drops a queued command when its own sender abandons it or disconnects", () => {
    const { leader, dropped } = makeBusyLeader()
    for (const requestId of [1, 2, 3]) leader.onMessage(peer, request(requestId))
    leader.onMessage(thirdNode, { _tag: "ForwardAbandoned", term, requestId: 1 })
    leader.onMessage(peer, { _tag: "ForwardAbandoned", term, requestId: 2 })
    expect(dropped).toEqual([2])
    leader.onPeerLost(peer)
    expect(dropped).toEqual([2, 1, 3])
  })

  it("reports a follower's oldest queued command to it, three times per request timeout", () => {
    const { leader } = makeBusyLeader()
    for (const requestId of [1, 2]) leader.onMessage(peer, request(requestId))
    const report = { _tag: "ForwardQueued", term, requestId: 1 }
    const intervalMillis = timeoutMillis / 3
    leader.reportQueued(0)
    leader.reportQueued(intervalMillis - 1)
    expect(leader.sent).toEqual([report])
    leader.reportQueued(intervalMillis)
    expect(leader.sent).toEqual([report, report])
  })
})

describe("a follower decodes the leader's reason with an unknown outcome", () => {
  it("if the leader has stopped because of a bug, and so may have accepted the command", () => {
    expect(decodeReason(encodeReason(new InvariantBroken({ detail: "a bug" }))).outcome).toBe("unknown")
  })

  it("if the reason is from a newer release, and this one does not know it", () => {
    expect(decodeReason('{"_tag":"FromTheFuture"}')).toMatchObject({
      _tag: "OutcomeUnknown",
      outcome: "unknown"
    })
  })
})

it("a command is forwarded with the term that its leader led, even if a newer term has begun", () => {
  // The transport refuses the message, so that the call fails at once instead of waiting for a reply.
  const node = makeNode({ transportAccepts: () => false })
  const leadersTerm = (term - 1) as Term
  Effect.runSync(Effect.flip(node.forward(peer, leadersTerm, emptyCommand)))
  expect(node.unsent).toMatchObject([{ _tag: "ForwardProposal", term: leadersTerm }])
})

// `oldestMillis()` is when the timeout of the oldest pending command began, and `expire(millis)` fails the
// commands whose timeouts began at `millis` or earlier.
describe("the timeout of a forwarded command", () => {
  it("restarts when the leader answers an earlier command, but not when it answers a later one", () => {
    const node = makeNode()
    const [, second] = [1, 2, 3].map(() =>
      Effect.runFork(Effect.flip(node.forward(peer, term, emptyCommand)))
    )
    const answer = ({ requestId, atMillis }: { requestId: number; atMillis: number }) => {
      node.clock.nowMillis = atMillis
      node.onMessage(peer, { _tag: "ForwardReply", term, requestId, outcome: refused })
    }
    answer({ requestId: 1, atMillis: 2000 })
    answer({ requestId: 3, atMillis: 2500 })

    node.expire(1999)
    expect(node.oldestMillis()).toBe(2000)
    expect(second!.pollUnsafe()).toBeUndefined()
    node.expire(2000)
    expect(second!.pollUnsafe()).toMatchObject({ value: { _tag: "OutcomeUnknown", outcome: "unknown" } })
  })

  it("restarts when the leader reports that it is queued, but not for a later command or another node's report", () => {
    const node = makeNode()
    for (let count = 0; count < 2; count++) Effect.runFork(node.forward(peer, term, emptyCommand))
    const reportQueued = (from: NodeId, { requestId, atMillis }: { requestId: number; atMillis: number }) => {
      node.clock.nowMillis = atMillis
      node.onMessage(from, { _tag: "ForwardQueued", term, requestId })
    }
    reportQueued(peer, { requestId: 1, atMillis: 1000 })
    expect(node.oldestMillis()).toBe(1000)
    reportQueued(peer, { requestId: 2, atMillis: 2000 })
    expect(node.oldestMillis()).toBe(1000)
    reportQueued(thirdNode, { requestId: 1, atMillis: 2500 })
    expect(node.oldestMillis()).toBe(1000)
  })
})

describe("a node that has forwarded a command to n1, and one second later another to n2,", () => {
  /** `first` and `second` are the fibers of the two calls. Each succeeds with the error of its call. */
  const forwardTwo = () => {
    const node = makeNode()
    const forward = (to: NodeId) => Effect.runFork(Effect.flip(node.forward(to, term, request(0))))
    const first = forward("n1")
    node.clock.nowMillis = 1000
    const second = forward("n2")
    return { node, forward, first, second }
  }

  it.each<[string, (node: ReturnType<typeof makeNode>) => void]>([
    ["its timeout has passed", (node) => node.expire(0)],
    ["the connection to n1 breaks", (node) => node.onPeerLost("n1")],
    ["n2 has replaced n1", (node) => node.onFailover("n2")]
  ])("fails only the first, with an unknown outcome, when %s", (_, happen) => {
    const { first, node, second } = forwardTwo()
    happen(node)
    expect(first.pollUnsafe()).toMatchObject({ value: { outcome: "unknown" } })
    expect(second.pollUnsafe()).toBeUndefined()
  })

  it("tells the leader when a caller gives up, and forgets that command", () => {
    const { node, second } = forwardTwo()
    Effect.runSync(Fiber.interrupt(second))
    expect(node.sent.at(-1)).toEqual({ _tag: "ForwardAbandoned", term, requestId: 2 })
    expect(node.size()).toBe(1)
  })

  it("fails both with an unknown outcome when it stops, and refuses later commands", () => {
    const { first, forward, node, second } = forwardTwo()
    node.failAll()
    const later = forward("n2")
    expect(first.pollUnsafe()).toMatchObject({ value: { outcome: "unknown" } })
    expect(second.pollUnsafe()).toMatchObject({ value: { outcome: "unknown" } })
    expect(later.pollUnsafe()).toMatchObject({ value: { outcome: "none" } })
  })
})
