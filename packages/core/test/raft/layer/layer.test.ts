/**
 * `Raft.layer` in layers of one's own, while the `TestClock` stands still, and beside nodes with state
 * machines.
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as Raft from "../../../src/Raft.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import { bytes, describeMessage } from "../../support/RaftServices.ts"
import { withLog } from "../../support/Tasks.ts"

const members = { n1: "1", n2: "2", n3: "3" }
const alone = { nodeId: "n1", members: { n1: "1" } }
const inMemory = Effect.provide([RaftStorage.layerMemory, RaftTransport.layerMemory])

const start = Effect.fnUntraced(function* (options: Raft.Options) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const raft = Context.get(yield* Layer.buildWithScope(Raft.layer(options), scope), Raft.Raft)
  return { ...raft, stop: Scope.close(scope, Exit.void) }
})

const startThree = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) => start({ nodeId, members }))
  yield* nodes[0]!.readIndex
  const { leader } = yield* nodes[0]!.status
  const others = nodes.filter(({ nodeId }) => nodeId !== leader)
  return { leader: nodes.find(({ nodeId }) => nodeId === leader)!, others }
})

const read = ({ applyCh }: Raft.Raft["Service"], count: number) =>
  Effect.replicateEffect(Effect.map(Queue.take(applyCh), describeMessage), count)

it.effect(
  "three nodes elect a leader, replicate and close without a timer, and a leader that stops transfers leadership",
  withLog((lines) =>
    Effect.gen(function* () {
      const { leader, others } = yield* startThree
      yield* leader.start(bytes("a"))
      assert.deepEqual(yield* read(others[0]!, 2), ["1", "2 a"])
      yield* leader.stop
      assert.include(lines.join(), "it has transferred its leadership")
      assert.strictEqual(yield* others[0]!.readIndex, 3)
      assert.strictEqual((yield* Stream.runCollect(leader.statusChanges))[0]?.role, "Shutdown")
    }).pipe(Effect.scoped, inMemory)
  )
)

it.effect("status, members, leadership and metrics have the names that typed nodes use", () =>
  Effect.gen(function* () {
    const { leader, others } = yield* startThree
    const to = others[0]!.nodeId
    assert.strictEqual(yield* leader.transferLeadership({ to }), to)
    yield* others[0]!.readIndex
    yield* others[0]!.changeMembership({ _tag: "Remove", nodeId: leader.nodeId })
    const status = yield* others[0]!.status
    assert.deepInclude(status, { nodeId: to, role: "Leader", leader: to })
    assert(status.membership._tag === "Simple")
    assert.lengthOf(status.membership.voters, 2)
    const metrics = (yield* Metric.snapshot).filter(({ attributes }) => attributes?.["node"] === to)
    assert.deepEqual(metrics.find(({ id }) => id.endsWith("commit_index"))?.state, {
      value: status.commitIndex
    })
  }).pipe(Effect.scoped, inMemory, Effect.provideService(Metric.MetricRegistry, new Map()))
)

it.effect(
  "the metrics count each command that was started: as applied, as refused, or as lost from sight",
  () =>
    Effect.gen(function* () {
      const { leader, others } = yield* startThree
      const countOf = (id: string, outcome?: string) =>
        Effect.map(Metric.snapshot, (all) => {
          const { state } = all.find(
            ({ attributes, ...metric }) =>
              metric.id === id && attributes?.["node"] === leader.nodeId && attributes["outcome"] === outcome
          )!
          return "count" in state ? state.count : undefined
        })
      const outcomes = Effect.forEach(["applied", "none", "unknown"], (outcome) =>
        countOf("raft_proposals_total", outcome)
      )
      yield* Effect.forkChild(Effect.forever(Queue.take(leader.applyCh)))
      yield* Effect.replicateEffect(leader.start(bytes("a")), 5)
      yield* TestClock.adjust("1 second")
      assert.deepEqual(yield* outcomes, [5, 0, 0])
      assert.strictEqual(yield* countOf("raft_proposal_duration_seconds"), 5)

      for (const { stop } of others) yield* stop
      yield* leader.start(bytes("b"))
      yield* TestClock.adjust("5 seconds")
      yield* Effect.flip(leader.start(bytes("c")))
      assert.deepEqual(yield* outcomes, [5, 1, 1])
    }).pipe(Effect.scoped, inMemory, Effect.provideService(Metric.MetricRegistry, new Map()))
)

it.effect("a second cluster with the same node ids is told to set a groupId, and then runs", () =>
  Effect.gen(function* () {
    yield* start(alone)
    const onOwnStorage = Effect.provide(start(alone), RaftStorage.layerMemory, { local: true })
    for (const second of [start(alone), onOwnStorage])
      assert.include((yield* Effect.flip(second)).message, "give a second cluster its own groupId")
    assert.strictEqual(yield* (yield* start({ ...alone, groupId: "second" })).readIndex, 1)
  }).pipe(inMemory)
)

it.effect("a setting of state machines is refused instead of being ignored", () =>
  Effect.gen(function* () {
    const { message } = yield* Effect.flip(start({ ...alone, config: { snapshotEveryEntries: 10 } as never }))
    assert.match(message, /^config.snapshotEveryEntries: unknown option; .*xpected one of: electionTimeout, /)
    assert.match(
      (yield* Effect.flip(start({ nodeId: "n4", members }))).message,
      /^members: n4 is not one of them/
    )
  }).pipe(inMemory)
)

it.effect("the store of a node with state machines is refused, and keeps its data", () =>
  Effect.gen(function* () {
    const append = Effect.provide(
      Journal.use(({ Append }) => Append({ text: "a" })),
      Journal.layer(alone)
    )
    yield* append
    const error = yield* Effect.flip(start(alone))
    assert.strictEqual(error._tag, "InvalidOptions")
    assert.match(
      error.message,
      /^directory: it contains data from state machines \(.*Journal\).* The data is intact/
    )
    const running = yield* Effect.forkChild(append)
    yield* TestClock.adjust("2 seconds")
    assert.deepEqual(running.pollUnsafe(), Exit.succeed(1))
  }).pipe(inMemory)
)

it.effect("a node with state machines refuses the store of the service, which keeps its data", () =>
  Effect.gen(function* () {
    const first = yield* start(alone)
    yield* first.readIndex
    yield* first.start(bytes("a"))
    yield* read(first, 2)
    yield* first.stop
    const error = yield* Effect.flip(Layer.build(Journal.layer(alone)))
    assert.strictEqual(error._tag, "InvalidOptions")
    assert.match(error.message, /^directory: it has the log of a service on Raft\.layer.* The data is intact/)
    const again = yield* start(alone)
    yield* TestClock.adjust("2 seconds")
    assert.deepEqual(yield* read(again, 2), ["1", "2 a"])
  }).pipe(inMemory)
)

it.effect(
  "a peer with state machines is refused, both ends log that once, and both keep running",
  withLog((lines) =>
    Effect.gen(function* () {
      const { leader } = yield* startThree
      const typed = Context.get(yield* Layer.build(Journal.layer({ nodeId: "n4", join: true })), RaftNode)
      yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "4" })
      yield* TestClock.adjust("5 seconds")

      const reason = `node ${leader.nodeId} runs its own service on Raft.layer, but node n4 runs the state machine`
      assert.lengthOf(
        lines.filter((line) => line.includes(reason)),
        2
      )
      assert.include((yield* leader.status).refusals[0]?.reason, reason)
      assert.deepInclude(yield* typed.status, { role: "Follower", clusterId: null, lastIndex: 0 as never })
      const { index } = yield* leader.start(bytes("a"))
      assert.strictEqual((yield* read(leader, index)).at(-1), `${index} a`)
    }).pipe(inMemory)
  )
)
