/**
 * Tests `Raft.layer` as an application builds it: with the public in-memory storage and transport, and
 * without the test kit's clusters. The `TestClock` stands still unless a test adjusts it.
 *
 * `Raft.layer` gives the user's own _service_ a replicated log of bytes. The last tests mix such nodes with
 * nodes that run a state machine, for which they use `Journal`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as Raft from "../../../src/Raft.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import { bytes, describeMessage } from "../../support/RaftServices.ts"

/** The address of each node. On the in-memory transport, any text will do. */
const members = { n1: "1", n2: "2", n3: "3" }
const singleNode = { nodeId: "n1", members: { n1: "1" } }
const inMemory = Effect.provide([RaftStorage.layerMemory, RaftTransport.layerMemory])

/** Starts a node in a Scope of its own. Returns its `Raft` service, and `stop`, which closes that Scope. */
const startNode = Effect.fnUntraced(function* (options: Raft.Options) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const raft = Context.get(yield* Layer.buildWithScope(Raft.layer(options), scope), Raft.Raft)
  return { ...raft, stop: Scope.close(scope, Exit.void) }
})

/** Starts the three `members`, and returns them by role once they have elected a leader. */
const startThreeNodes = Effect.gen(function* () {
  const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) => startNode({ nodeId, members }))
  // `readIndex` waits until there is a leader.
  yield* nodes[0]!.readIndex
  const { leader } = yield* nodes[0]!.status
  const followers = nodes.filter(({ nodeId }) => nodeId !== leader)
  return { leader: nodes.find(({ nodeId }) => nodeId === leader)!, followers }
})

/**
 * Takes `count` messages from a node's `applyCh`, as texts: "2 a" is the command "a" at index 2, and "1" is a
 * leader's no-op at index 1.
 */
const readMessages = ({ applyCh }: Raft.Raft["Service"], count: number) =>
  Effect.replicateEffect(Effect.map(Queue.take(applyCh), describeMessage), count)

/** Keeps the metrics of other tests, whose nodes have the same ids, out of this one. */
const withOwnMetrics = <A, E, R>(test: Effect.Effect<A, E, R>) =>
  Effect.provideService(test, Metric.MetricRegistry, new Map())

/** The count of a node's counter or histogram. `outcome` selects a series by the attribute of that name. */
const countOf = (nodeId: string, metricId: string, outcome?: string) =>
  Effect.map(Metric.snapshot, (metrics) => {
    const { state } = metrics.find(
      ({ attributes, id }) =>
        id === metricId && attributes?.["node"] === nodeId && attributes["outcome"] === outcome
    )!
    return "count" in state ? state.count : undefined
  })

describe("a cluster of three nodes", () => {
  it.effect(
    "while no time passes, three nodes elect a leader, replicate a command, and replace a leader that stops",
    () => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        const { leader, followers } = yield* startThreeNodes
        yield* leader.start(bytes("a"))
        assert.deepEqual(yield* readMessages(followers[0]!, 2), ["1", "2 a"])

        yield* leader.stop
        assert.include(logs.lines.join(), "it has transferred its leadership")
        // Index 3 is the no-op of the new leader.
        assert.strictEqual(yield* followers[0]!.readIndex, 3)
        const [statusAfterStop] = yield* Stream.runCollect(leader.statusChanges)
        assert.strictEqual(statusAfterStop?.role, "Shutdown")
      }).pipe(Effect.scoped, inMemory, Effect.provide(logs.layer))
    }
  )

  it.effect(
    "after a transfer of leadership and the removal of a member, the status and the metrics are up to date",
    () =>
      Effect.gen(function* () {
        const { leader, followers } = yield* startThreeNodes
        const successor = followers[0]!
        const { nodeId } = successor
        assert.strictEqual(yield* leader.transferLeadership({ to: nodeId }), nodeId)
        // A new leader must commit an entry of its term before it may change the membership.
        yield* successor.readIndex
        yield* successor.changeMembership({ _tag: "Remove", nodeId: leader.nodeId })

        const status = yield* successor.status
        assert.deepInclude(status, { nodeId, role: "Leader", leader: nodeId })
        assert(status.membership._tag === "Simple")
        assert.lengthOf(status.membership.voters, 2)

        const metrics = (yield* Metric.snapshot).filter(({ attributes }) => attributes?.["node"] === nodeId)
        const commitIndexGauge = metrics.find(({ id }) => id.endsWith("commit_index"))
        assert.deepEqual(commitIndexGauge?.state, { value: status.commitIndex })
      }).pipe(Effect.scoped, inMemory, withOwnMetrics)
  )

  it.effect("the metrics count each call of start by its outcome: applied, none or unknown", () =>
    Effect.gen(function* () {
      const { leader, followers } = yield* startThreeNodes
      const countWith = (outcome: string) => countOf(leader.nodeId, "raft_proposals_total", outcome)
      const outcomes = Effect.all({
        applied: countWith("applied"),
        none: countWith("none"),
        unknown: countWith("unknown")
      })

      // Five commands are committed, and the leader's service reads them.
      yield* Effect.forkChild(Effect.forever(Queue.take(leader.applyCh)))
      yield* Effect.replicateEffect(leader.start(bytes("a")), 5)
      yield* TestClock.adjust("1 second")
      assert.deepEqual(yield* outcomes, { applied: 5, none: 0, unknown: 0 })
      assert.strictEqual(yield* countOf(leader.nodeId, "raft_proposal_duration_seconds"), 5)

      // Without followers, the leader appends "b", but steps down before it knows the outcome. It then
      // refuses "c".
      for (const { stop } of followers) yield* stop
      yield* leader.start(bytes("b"))
      yield* TestClock.adjust("5 seconds")
      yield* Effect.flip(leader.start(bytes("c")))
      assert.deepEqual(yield* outcomes, { applied: 5, none: 1, unknown: 1 })
    }).pipe(Effect.scoped, inMemory, withOwnMetrics)
  )
})

describe("invalid options", () => {
  it.effect(
    "a second cluster with the same node ids is told to set a groupId, and runs once it has one",
    () =>
      Effect.gen(function* () {
        yield* startNode(singleNode)

        // With a storage of its own, the second node still shares the transport with the first.
        const onSameStorage = startNode(singleNode)
        const onOwnStorage = Effect.provide(startNode(singleNode), RaftStorage.layerMemory, { local: true })
        for (const startSecond of [onSameStorage, onOwnStorage]) {
          const error = yield* Effect.flip(startSecond)
          assert.include(error.message, "give a second cluster its own groupId")
        }

        const second = yield* startNode({ ...singleNode, groupId: "second" })
        assert.strictEqual(yield* second.readIndex, 1)
      }).pipe(inMemory)
  )

  it.effect("an option that applies only to state machines is refused instead of being ignored", () =>
    Effect.gen(function* () {
      // @ts-expect-error The types forbid this option, but a JavaScript caller could pass it.
      const options: Raft.Options = { ...singleNode, config: { snapshotEveryEntries: 10 } }
      const { message } = yield* Effect.flip(startNode(options))
      assert.match(
        message,
        /^config.snapshotEveryEntries: unknown option; .*xpected one of: electionTimeout, /
      )
    }).pipe(inMemory)
  )

  it.effect("a node whose id is not among the members is refused", () =>
    Effect.gen(function* () {
      const { message } = yield* Effect.flip(startNode({ nodeId: "n4", members }))
      assert.match(message, /^members: n4 is not one of them/)
    }).pipe(inMemory)
  )
})

describe("a mix of Raft.layer and nodes with state machines", () => {
  it.effect(
    "Raft.layer refuses a store that a node with state machines has written, and leaves its data intact",
    () =>
      Effect.gen(function* () {
        // Starts a node with a state machine, sends it one command, and stops it.
        const appendToJournal = Effect.provide(
          Journal.use(({ Append }) => Append({ text: "a" })),
          Journal.layer(singleNode)
        )
        yield* appendToJournal

        const error = yield* Effect.flip(startNode(singleNode))
        assert.strictEqual(error._tag, "InvalidOptions")
        assert.match(
          error.message,
          /^directory: it contains data from state machines \(.*Journal\).* The data is intact/
        )

        // `Append` returns the number of earlier commands, so 1 shows that the first one is still there.
        const running = yield* Effect.forkChild(appendToJournal)
        yield* TestClock.adjust("2 seconds")
        assert.strictEqual(yield* Fiber.join(running), 1)
      }).pipe(inMemory)
  )

  it.effect(
    "a node with state machines refuses a store that Raft.layer has written, and leaves its data intact",
    () =>
      Effect.gen(function* () {
        const first = yield* startNode(singleNode)
        yield* first.readIndex
        yield* first.start(bytes("a"))
        yield* readMessages(first, 2)
        yield* first.stop

        const error = yield* Effect.flip(Layer.build(Journal.layer(singleNode)))
        assert.strictEqual(error._tag, "InvalidOptions")
        assert.match(
          error.message,
          /^directory: it has the log of a service on Raft\.layer.* The data is intact/
        )

        const restarted = yield* startNode(singleNode)
        yield* TestClock.adjust("2 seconds")
        assert.deepEqual(yield* readMessages(restarted, 2), ["1", "2 a"])
      }).pipe(inMemory)
  )

  it.effect(
    "if a node with state machines is added to the cluster, it and the leader each log one refusal, and keep running",
    () => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        const { leader } = yield* startThreeNodes
        const journalNode = Context.get(
          yield* Layer.build(Journal.layer({ nodeId: "n4", join: true })),
          RaftNode
        )
        yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "4" })
        yield* TestClock.adjust("5 seconds")

        const reason = `node ${leader.nodeId} runs its own service on Raft.layer, but node n4 runs the state machine`
        const refusals = logs.entries.filter(({ text }) => text.includes(reason))
        assert.lengthOf(refusals, 2)
        assert.sameMembers(
          refusals.map(({ annotations }) => annotations["nodeId"]),
          [leader.nodeId, "n4"]
        )
        assert.include((yield* leader.status).refusals[0]?.reason, reason)

        // n4 has received nothing, and the cluster still commits commands.
        const journalStatus = yield* journalNode.status
        assert.deepInclude(journalStatus, { role: "Follower", clusterId: null })
        assert.strictEqual(journalStatus.lastIndex, 0)
        const { index } = yield* leader.start(bytes("a"))
        const messages = yield* readMessages(leader, index)
        assert.strictEqual(messages.at(-1), `${index} a`)
      }).pipe(inMemory, Effect.provide(logs.layer))
    }
  )
})
