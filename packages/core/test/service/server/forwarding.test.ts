/** A follower forwards the commands of a client that stays after a redirect. */
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import type { ClientAnswer, ClientRequest } from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { addressOf, clientTest } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

const command = encodeText("x")
const propose = (id: number) => ({ _tag: "Propose", id, command }) as const
const many = (count: number) => Array.from({ length: count }, (_, id) => propose(id))
/** A command takes four milliseconds, so a few are always in progress. */
const network = { ...LinkFaults.reliable, requestDelayMillis: [2, 2], replyDelayMillis: [2, 2] } as const
const three = { size: 3, trace: false }

/** Connects to a follower, and is redirected once. */
const connect = Effect.fnUntraced(function* (cluster: Nodes) {
  const leader = yield* cluster.awaitLeader()
  const [follower, other] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  const answers: Array<ClientAnswer> = []
  const answer = (given: ClientAnswer) => void answers.push(given)
  const connection = cluster.local(follower!).clientService.accept({ machineName: Tally.key, answer })
  const send = Effect.fnUntraced(function* (...requests: ReadonlyArray<ClientRequest>) {
    connection.take(requests)
    yield* cluster.advance(20)
    return answers.splice(0)
  })
  expect(yield* send(propose(1))).toMatchObject([
    { reason: { _tag: "NotLeader" }, leaderAt: addressOf(leader) }
  ])
  const hangDisks = Effect.forEach(cluster.nodeIds, (nodeId) => cluster.disk.hang(cluster.ownerOf(nodeId)))
  const repairDisks = Effect.forEach(cluster.nodeIds, (nodeId) =>
    cluster.disk.repair(cluster.ownerOf(nodeId))
  )
  return { leader, other: other!, send, hangDisks, repairDisks }
})

clientTest(
  "a client is redirected once in each term, and then its commands are forwarded",
  three,
  (cluster) =>
    Effect.gen(function* () {
      const { leader, other, send } = yield* connect(cluster)
      expect(yield* send(propose(2))).toMatchObject([{ _tag: "Done" }])
      yield* cluster.drive(cluster.node(leader).transferLeadership({ to: other }))
      yield* cluster.advance(100)
      expect(yield* send(propose(3))).toMatchObject([{ leaderAt: addressOf(other) }])
      expect(yield* send(propose(4))).toMatchObject([{ _tag: "Done" }])
    })
)

const traces: Array<string | undefined> = []

clientTest(
  "a forwarded command keeps its trace, although the follower has no tracer",
  {
    ...three,
    observeNetwork: ({ message }) => {
      if (message._tag === "ForwardProposal") traces.push(message.traceParent)
    }
  },
  (cluster) =>
    Effect.gen(function* () {
      const traceParent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`
      yield* (yield* connect(cluster)).send({ ...propose(2), traceParent })
      expect(traces).toContain(traceParent)
    })
)

clientTest(
  "forwarded clients can't take the sessions that are reserved for nodes",
  { ...three, config: { maxSessions: 8 } },
  (cluster) =>
    Effect.gen(function* () {
      const { send } = yield* connect(cluster)
      const answers = yield* send(...many(8).map(({ id }) => ({ _tag: "OpenSession", id }) as const))
      const last = answers.at(-1)!
      assert(last._tag === "Done")
      expect(SessionRecord.answerCodec.decode(last.bytes)).toMatchObject({ _tag: "Full", limit: 7 })
    })
)

clientTest(
  "an abandoned command is dropped if it waits at the leader, and answered if it is in the log",
  three,
  (cluster) =>
    Effect.gen(function* () {
      const { hangDisks, repairDisks, send } = yield* connect(cluster)
      yield* hangDisks
      yield* send(...many(20))
      const dropped = yield* send({ _tag: "Abandon", id: 0 }, { _tag: "Abandon", id: 19 })
      expect(dropped).toMatchObject([{ id: 19, reason: { outcome: "none" } }])
      yield* repairDisks
      expect((yield* send()).filter(({ _tag }) => _tag === "Done")).toHaveLength(19)
    })
)

clientTest(
  "a follower forwards a limited number of commands, whose outcome is unknown if the leader dies",
  three,
  (cluster) =>
    Effect.gen(function* () {
      const { leader, send } = yield* connect(cluster)
      cluster.network.pause(leader)
      expect(yield* send(...many(2049))).toMatchObject([
        { reason: { bound: "maxForwardedCommands", outcome: "none" } }
      ])
      yield* cluster.kill(leader)
      const outcomes = (yield* send()).map((answer) => answer._tag === "Failed" && answer.reason.outcome)
      expect(outcomes).toEqual(many(2048).map(() => "unknown"))
    })
)

for (const [silenceMillis, answer] of [
  [500, "is forwarded"],
  [1000, "is refused again"]
] as const)
  clientTest(
    `a command that is redirected after the leader has been silent for ${silenceMillis} ms ${answer}`,
    {
      ...three,
      config: { electionTimeoutMillis: 2000, heartbeatIntervalMillis: 100, requestTimeoutMillis: 6000 }
    },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        cluster.network.pause(leader)
        yield* cluster.advance(silenceMillis)
        const { send } = yield* connect(cluster)
        expect(yield* send(propose(2))).toMatchObject(
          answer === "is forwarded" ? [] : [{ reason: { _tag: "NotLeader" } }]
        )
        cluster.network.resume(leader)
        yield* cluster.advance(200)
        expect((yield* send(propose(3))).at(-1)).toMatchObject({ _tag: "Done", id: 3 })
      })
  )

clientTest(
  "commands with failFast outlast a transfer of the leadership",
  { ...three, network },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const calls = many(100).map(({ id }) =>
        Effect.delay(client.Append({ text: "x" }, { failFast: true }), id)
      )
      const transfer = Effect.delay(cluster.raftNode(leader).transferLeadership(), 50)
      yield* cluster.drive(Effect.all([transfer, ...calls], { concurrency: "unbounded" }))
      expect(cluster.leaders()).not.toEqual([leader])
    })
)
