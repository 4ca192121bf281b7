/**
 * How a follower handles the commands of a remote client (`ClientCommands.ts` and `Redirects.ts`).
 *
 * In each term, the follower first _redirects_ the client: it refuses a command with `NotLeader`, and names
 * the leader. If the client keeps sending to the follower, it evidently cannot reach the leader, so the
 * follower _forwards_ its commands.
 *
 * Three real nodes run on virtual time, with a network and disks in memory. Only the last test has a real
 * client. The others hand requests straight to a follower, and examine its answers.
 */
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
/** The request ids 0, 1, and so on. */
const firstIds = (count: number) => Array.from({ length: count }, (_, id) => id)
const threeNodes = { size: 3, trace: false }

/**
 * Opens a client connection to a follower, and sends it one command, which it must redirect. Returns `send`,
 * which hands further requests to that follower, lets 20 ms pass, and returns the answers that have arrived
 * since the previous call.
 */
const connectAndGetRedirected = Effect.fnUntraced(function* (cluster: Nodes) {
  const leader = yield* cluster.awaitLeader()
  const [follower, otherFollower] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  const answers: Array<ClientAnswer> = []
  const connection = cluster.local(follower!).clientService.accept({
    machineName: Tally.key,
    answer: (answer) => {
      answers.push(answer)
    }
  })
  const send = Effect.fnUntraced(function* (...requests: ReadonlyArray<ClientRequest>) {
    connection.take(requests)
    yield* cluster.advance(20)
    return answers.splice(0)
  })
  expect(yield* send(propose(1))).toMatchObject([
    { reason: { _tag: "NotLeader" }, leaderAt: addressOf(leader) }
  ])
  /** Like `send`, but it only waits for the answers to earlier requests. */
  const collectAnswers = () => send()
  return { leader, otherFollower: otherFollower!, send, collectAnswers }
})

clientTest(
  "a client is redirected once in each term, and then its commands are forwarded",
  threeNodes,
  (cluster) =>
    Effect.gen(function* () {
      const { leader, otherFollower, send } = yield* connectAndGetRedirected(cluster)
      expect(yield* send(propose(2))).toMatchObject([{ _tag: "Done" }])

      // A new term begins, in which the client's node is still a follower.
      yield* cluster.drive(cluster.node(leader).transferLeadership({ to: otherFollower }))
      yield* cluster.advance(100)
      expect(yield* send(propose(3))).toMatchObject([{ leaderAt: addressOf(otherFollower) }])
      expect(yield* send(propose(4))).toMatchObject([{ _tag: "Done" }])
    })
)

/** The `traceParent` of each command that is forwarded in the next test. */
const forwardedTraceParents: Array<string | undefined> = []

clientTest(
  "a forwarded command keeps its trace, although the follower has no tracer",
  {
    ...threeNodes,
    observeNetwork: ({ message }) => {
      if (message._tag === "ForwardProposal") forwardedTraceParents.push(message.traceParent)
    }
  },
  (cluster) =>
    Effect.gen(function* () {
      // The W3C format: a version, the trace's id, the span's id, and the flag "sampled".
      const traceParent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`
      const { send } = yield* connectAndGetRedirected(cluster)
      yield* send({ ...propose(2), traceParent })
      expect(forwardedTraceParents).toContain(traceParent)
    })
)

clientTest(
  "forwarded clients can't take the sessions that are reserved for nodes",
  { ...threeNodes, config: { maxSessions: 8 } },
  (cluster) =>
    Effect.gen(function* () {
      const { send } = yield* connectAndGetRedirected(cluster)
      const answers = yield* send(...firstIds(8).map((id) => ({ _tag: "OpenSession", id }) as const))
      // An eighth of `maxSessions` is reserved for the nodes, so clients get only seven sessions.
      const eighthAnswer = answers.at(-1)!
      assert(eighthAnswer._tag === "Done")
      expect(SessionRecord.answerCodec.decode(eighthAnswer.bytes)).toMatchObject({ _tag: "Full", limit: 7 })
    })
)

clientTest(
  "an abandoned command is dropped if it waits at the leader, and answered if it is in the log",
  threeNodes,
  (cluster) =>
    Effect.gen(function* () {
      const { collectAnswers, send } = yield* connectAndGetRedirected(cluster)
      const disks = cluster.nodeIds.map((nodeId) => cluster.ownerOf(nodeId))

      // While all disks hang, nothing is committed. The leader limits the unapplied work in its log, so it
      // appends only the first few of 20 commands, and the others wait in its queue.
      yield* Effect.forEach(disks, (disk) => cluster.disk.hang(disk))
      yield* send(...firstIds(20).map(propose))

      // The client gives up on the first command and on the last. Only the last can still be dropped.
      const dropped = yield* send({ _tag: "Abandon", id: 0 }, { _tag: "Abandon", id: 19 })
      expect(dropped).toMatchObject([{ id: 19, reason: { outcome: "none" } }])

      // All other commands succeed, including the first.
      yield* Effect.forEach(disks, (disk) => cluster.disk.repair(disk))
      const answers = yield* collectAnswers()
      expect(answers.filter(({ _tag }) => _tag === "Done")).toHaveLength(19)
    })
)

clientTest(
  "a follower forwards a limited number of commands, whose outcome is unknown if the leader dies",
  threeNodes,
  (cluster) =>
    Effect.gen(function* () {
      /** The constant of the same name in `ClientCommands.ts`. */
      const maxForwardedCommands = 2048
      const { collectAnswers, leader, send } = yield* connectAndGetRedirected(cluster)

      // A paused leader answers nothing. So the only answer is the refusal of the one command too many.
      cluster.network.pause(leader)
      expect(yield* send(...firstIds(maxForwardedCommands + 1).map(propose))).toMatchObject([
        { reason: { bound: "maxForwardedCommands", outcome: "none" } }
      ])

      // The follower cannot know whether the leader has appended the forwarded commands before it died.
      yield* cluster.kill(leader)
      const answers = yield* collectAnswers()
      const outcomes = answers.map((answer) => answer._tag === "Failed" && answer.reason.outcome)
      expect(outcomes).toEqual(Array.from({ length: maxForwardedCommands }, () => "unknown"))
    })
)

// A client may also come back because the leader is dead, and a forwarded command would then have an unknown
// outcome. So a follower does not begin to forward if, at the redirect, the leader had been silent for more
// than 750 ms (`minSilenceMillis` in `Redirects.ts`). The two cases lie on either side of that limit.
for (const { isForwarded, silenceMillis } of [
  { silenceMillis: 500, isForwarded: true },
  { silenceMillis: 1000, isForwarded: false }
]) {
  const result = isForwarded ? "is forwarded" : "is refused again"
  clientTest(
    `a command that is redirected after the leader has been silent for ${silenceMillis} ms ${result}`,
    {
      ...threeNodes,
      // The election timeout is longer than the silence, so the leader stays in office.
      config: { electionTimeoutMillis: 2000, heartbeatIntervalMillis: 100, requestTimeoutMillis: 6000 }
    },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        cluster.network.pause(leader)
        yield* cluster.advance(silenceMillis)

        // The client is redirected, and comes back. A forwarded command gets no answer during the pause.
        const { send } = yield* connectAndGetRedirected(cluster)
        const duringPause = yield* send(propose(2))
        expect(duringPause).toMatchObject(isForwarded ? [] : [{ reason: { _tag: "NotLeader" } }])

        // Once the follower has heard from the leader again, it forwards new commands in both cases.
        cluster.network.resume(leader)
        yield* cluster.advance(200)
        const afterPause = yield* send(propose(3))
        expect(afterPause.at(-1)).toMatchObject({ _tag: "Done", id: 3 })
        if (isForwarded) expect(afterPause[0]).toMatchObject({ _tag: "Done", id: 2 })
      })
  )
}

/** A round trip between two nodes, and therefore a command, takes 4 ms. */
const slowNetwork = { ...LinkFaults.reliable, requestDelayMillis: [2, 2], replyDelayMillis: [2, 2] } as const

// With `failFast`, a client tries each node only once. So a leader that is handing over must hold a command
// back until it can name its successor. Otherwise the client could find that no node leads, and give up.
clientTest(
  "commands with failFast outlast a transfer of the leadership",
  { ...threeNodes, network: slowNetwork },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client()
      // One command starts in each millisecond, so a few are always in progress. The transfer begins halfway.
      const calls = Array.from({ length: 100 }, (_, delayMillis) =>
        Effect.delay(client.Append({ text: "x" }, { failFast: true }), delayMillis)
      )
      const transfer = Effect.delay(cluster.raftNode(leader).transferLeadership(), 50)
      // If any command fails, so does this step, and with it the test.
      yield* cluster.drive(Effect.all([transfer, ...calls], { concurrency: "unbounded" }))
      expect(cluster.leaders()).not.toEqual([leader])
    })
)
