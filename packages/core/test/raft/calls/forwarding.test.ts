/** Forwarded commands at the leader, and at the node that sends them. */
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

const { state } = follower({ term: 2 })
const [sender, term] = [NodeId.make("n4"), 2 as Term]

const request = (requestId: number): ForwardProposal => ({
  _tag: "ForwardProposal",
  term,
  requestId,
  kind: "Command",
  machine: 1,
  payload: Uint8Array.of(requestId)
})

/** A leader that sends its replies to `sent`. */
const makeLeader = (
  serve: Forwarder.ForwardingApplication["serve"],
  {
    isMember,
    sent,
    nowMillis = () => 0
  }: {
    readonly isMember: (id: NodeId) => boolean
    readonly sent: Array<RaftMessage>
    readonly nowMillis?: () => number
  },
  send: (message: RaftMessage) => boolean = (message) => sent.push(message) > 0
) => {
  const forwarder = Forwarder.make({
    admission: ForwardAdmission.make(
      () => state,
      nowMillis,
      () => {}
    ),
    nowMillis,
    timeoutMillis: 3000,
    firstRequestId: 1,
    dedup: new ForwardDedup(1 as Term),
    currentTerm: () => term,
    isLeader: () => true,
    isLeaving: () => false,
    isMember,
    runFork: (effect) => void Effect.runFork(effect),
    send: (_to, message) => send(message),
    explainWait: (reason) => reason
  })
  return {
    ...forwarder,
    onMessage: (from: NodeId, message: Forwarder.ForwardingMessage) =>
      forwarder.onMessage(from, message, { serve, encodeReason, decodeReason })
  }
}

it("a command that was refused because its sender was not a member stays refused when the sender becomes a member", () => {
  const members = new Set<NodeId>()
  const sent: Array<RaftMessage> = []
  const proposed: Array<Uint8Array> = []
  const leader = makeLeader(
    ({ payload }) =>
      Effect.andThen(
        Effect.sync(() => proposed.push(payload)),
        Effect.never
      ),
    {
      isMember: (id) => members.has(id),
      sent
    }
  )

  leader.onMessage(sender, request(7))
  const outcome = { _tag: "Failed", reason: encodeReason(new NotLeader({ leader: null })) }
  expect(sent).toEqual([{ _tag: "ForwardReply", term, requestId: 7, outcome }])

  members.add(sender)
  leader.onMessage(sender, request(7))
  expect(proposed).toEqual([])
  leader.onMessage(sender, request(8))
  expect(proposed).toEqual([Uint8Array.of(8)])
})

it.each<{ readonly reason: SpecificReason; readonly sent: SpecificReason }>([
  {
    reason: new Overloaded({ bound: "maxUncommittedBytes", limit: 5 }),
    sent: new Overloaded({ bound: "maxUncommittedBytes", limit: 5 })
  },
  {
    reason: new OutcomeUnknown({ detail: "the leader stepped down" }),
    sent: new OutcomeUnknown({ detail: "the leader stepped down" })
  },
  { reason: new ShuttingDown(), sent: new NotLeader({ leader: null }) },
  { reason: new StorageFailure({ detail: "no space" }), sent: new NotLeader({ leader: null }) }
])("a leader that fails with $reason._tag answers $sent._tag", ({ reason, sent: expected }) => {
  const sent: Array<RaftMessage> = []
  const leader = makeLeader(() => Effect.fail(reason), { isMember: () => true, sent })
  leader.onMessage(sender, request(1))
  expect(sent).toMatchObject([{ _tag: "ForwardReply", term, requestId: 1, outcome: { _tag: "Failed" } }])
  expect(decodeReason((sent[0] as { outcome: { reason: string } }).outcome.reason)).toEqual(expected)
})

it("a leader that stops after it may have accepted a command does not invite a retry", () => {
  expect(decodeReason(encodeReason(new InvariantBroken({ detail: "a bug" }))).outcome).toBe("unknown")
})

it("a reason of a newer leader that this version does not know has an unknown outcome", () => {
  expect(decodeReason('{"_tag":"FromTheFuture"}')).toMatchObject({
    _tag: "OutcomeUnknown",
    outcome: "unknown"
  })
})

it("a reply that the transport does not take is replaced by one without it", () => {
  const sent: Array<RaftMessage> = []
  const isSmall = (message: RaftMessage) =>
    message._tag === "ForwardReply" && message.outcome._tag !== "Applied" && sent.push(message) > 0
  const entry = { index: 5 as LogIndex, term }
  const leader = makeLeader(
    () => Effect.succeed({ ...entry, reply: new Uint8Array(9) }),
    { isMember: () => true, sent },
    isSmall
  )
  leader.onMessage(sender, request(1))
  const detail = "the leader applied the command, but could not send its reply of 9 bytes"
  const outcome = { _tag: "Failed", reason: encodeReason(new OutcomeUnknown({ ...entry, detail })) }
  expect(sent).toEqual([{ _tag: "ForwardReply", term, requestId: 1, outcome }])
})

it("a forwarded command has the term that its leader led, although a newer one has begun", () => {
  const sent: Array<RaftMessage> = []
  const node = makeLeader(
    () => Effect.never,
    { isMember: () => true, sent },
    (message) => sent.push(message) === 0
  )
  const led = (term - 1) as Term
  Effect.runSync(
    Effect.flip(node.forward(sender, led, { kind: "Command", machine: 1, payload: new Uint8Array() }))
  )
  expect(sent).toMatchObject([{ _tag: "ForwardProposal", term: led }])
})

it("a waiting command is dropped when its own sender abandons it or is lost", () => {
  const dropped: Array<number> = []
  const leader = makeLeader(
    ({ onWait, payload }) => Effect.suspend(() => (onWait!(() => dropped.push(payload[0]!)), Effect.never)),
    { isMember: () => true, sent: [] }
  )
  for (const requestId of [1, 2, 3]) leader.onMessage(sender, request(requestId))
  leader.onMessage(NodeId.make("n5"), { _tag: "ForwardAbandoned", term, requestId: 1 })
  leader.onMessage(sender, { _tag: "ForwardAbandoned", term, requestId: 2 })
  expect(dropped).toEqual([2])
  leader.onPeerLost(sender)
  expect(dropped).toEqual([2, 1, 3])
})

it("a forwarded command does not time out while earlier ones are answered, but does behind later ones", () => {
  let nowMillis = 0
  const node = makeLeader(() => Effect.never, { isMember: () => true, sent: [], nowMillis: () => nowMillis })
  const proposal = { kind: "Command", machine: 1, payload: new Uint8Array() } as const
  const [, second] = [1, 2, 3].map(() => Effect.runFork(Effect.flip(node.forward(sender, term, proposal))))
  const answer = (requestId: number, atMillis: number) => {
    nowMillis = atMillis
    const outcome = { _tag: "Failed", reason: encodeReason(new NotLeader({ leader: null })) } as const
    node.onMessage(sender, { _tag: "ForwardReply", term, requestId, outcome })
  }
  answer(1, 2000)
  answer(3, 2500)
  node.expire(1999)
  expect([node.oldestMillis(), second!.pollUnsafe()]).toEqual([2000, undefined])
  node.expire(2000)
  expect(second!.pollUnsafe()).toMatchObject({ value: { _tag: "OutcomeUnknown", outcome: "unknown" } })
})

it("a leader names the oldest waiting command of a follower, three times in each timeout", () => {
  const sent: Array<RaftMessage> = []
  const leader = makeLeader(({ onWait }) => Effect.suspend(() => (onWait!(() => {}), Effect.never)), {
    isMember: () => true,
    sent
  })
  for (const requestId of [1, 2]) leader.onMessage(sender, request(requestId))
  for (const nowMillis of [0, 999, 1000]) leader.reportQueued(nowMillis)
  expect(sent).toEqual([0, 1000].map(() => ({ _tag: "ForwardQueued", term, requestId: 1 })))
})

it("a forwarded command does not time out while it waits at the leader, but does if only later ones wait there", () => {
  let nowMillis = 0
  const node = makeLeader(() => Effect.never, { isMember: () => true, sent: [], nowMillis: () => nowMillis })
  const proposal = { kind: "Command", machine: 1, payload: new Uint8Array() } as const
  for (let i = 0; i < 2; i++) Effect.runFork(node.forward(sender, term, proposal))
  const report = (from: NodeId, requestId: number, atMillis: number) => {
    nowMillis = atMillis
    node.onMessage(from, { _tag: "ForwardQueued", term, requestId })
    return node.oldestMillis()
  }
  expect([report(sender, 1, 1000), report(sender, 2, 2000), report(NodeId.make("n5"), 1, 2500)]).toEqual([
    1000, 1000, 1000
  ])
})

it("a leader refuses a command that was forwarded for another term, and does not serve it", () => {
  const sent: Array<RaftMessage> = []
  const leader = makeLeader(() => expect.unreachable(), { isMember: () => true, sent })
  leader.onMessage(sender, { ...request(1), term: (term + 1) as Term })
  expect(sent).toMatchObject([{ outcome: { reason: encodeReason(new NotLeader({ leader: null })) } }])
})

describe("a node that has forwarded a command to n1, and a second later one to n2,", () => {
  const forwardTwo = () => {
    let nowMillis = 0
    const sent: Array<RaftMessage> = []
    const node = makeLeader(() => Effect.never, { isMember: () => true, sent, nowMillis: () => nowMillis })
    const forward = (to: NodeId) => Effect.runFork(Effect.flip(node.forward(to, term, request(0))))
    const first = forward("n1")
    nowMillis = 1000
    return { node, sent, forward, first, second: forward("n2") }
  }

  it.each<[string, (node: ReturnType<typeof makeLeader>) => void]>([
    ["its timeout has passed", (node) => node.expire(0)],
    ["the connection to n1 breaks", (node) => node.onPeerLost("n1")],
    ["n2 has replaced n1", (node) => node.onFailover("n2")]
  ])("gives up only the first when %s", (_, happen) => {
    const { first, node, second } = forwardTwo()
    happen(node)
    expect(first.pollUnsafe()).toMatchObject({ value: { outcome: "unknown" } })
    expect(second.pollUnsafe()).toBeUndefined()
  })

  it("tells the leader when a caller gives up, and forgets that command", () => {
    const { node, second, sent } = forwardTwo()
    Effect.runSync(Fiber.interrupt(second))
    expect([sent.at(-1), node.size()]).toEqual([{ _tag: "ForwardAbandoned", term, requestId: 2 }, 1])
  })

  it("ends both when it stops, and refuses later ones", () => {
    const { first, forward, node, second } = forwardTwo()
    node.failAll()
    expect([first, second, forward("n2")].map((call) => call.pollUnsafe())).toMatchObject(
      ["unknown", "unknown", "none"].map((outcome) => ({ value: { outcome } }))
    )
  })
})
