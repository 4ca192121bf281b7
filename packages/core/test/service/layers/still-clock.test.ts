/**
 * Tests nodes and clients while the `TestClock` stands still, as it does in a user's `it.effect` test.
 * Starting a cluster, the first call and closing must all work without a timer. A wait for a timer never ends
 * here, so such a bug shows as a test that times out. That is why many tests need no assertion.
 *
 * Nodes and clients are real, and are composed from layers by hand, as in the README. Their storage and
 * networks are in memory. In a new cluster n1 becomes the leader, so the first node in each list is the
 * leader.
 */
import { assert, describe, it } from "@effect/vitest"
import { Context, Deferred, Effect, Exit, Fiber, Layer, Logger, Schema, Scope, Stream } from "effect"
import { TestClock } from "effect/testing"
import { includesSlow, sample } from "../../../../../tools/vitest/Scale.ts"
import {
  Leadership,
  RaftClientTransport,
  type RaftConfig,
  RaftNode,
  RaftStorage,
  RaftTransport,
  StateMachine
} from "../../../src/index.ts"
import { specificOf } from "../../../src/RaftError.ts"
import { RaftClientListener } from "../../../src/internal/service/ports/RaftClientTransport.ts"

/**
 * Version 0 of the state machine: a counter, with a command that sets a timer and one that schedules a job.
 */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  jobs: { Report: { payload: {} } },
  commands: {
    Increment: { success: Schema.Int, apply: (total) => ({ state: total + 1, success: total + 1 }) },
    IncrementLater: {
      apply: (total, _, meta) => {
        meta.schedule("Increment", {}, { after: "2 seconds" })
        return { state: total }
      }
    },
    ScheduleReport: {
      apply: (total, _, meta) => {
        meta.schedule("Report", {})
        return { state: total }
      }
    }
  },
  queries: { Total: { success: Schema.Int, read: (total) => total } }
}) {}

/**
 * Version 1, which all nodes run. A new cluster starts in version 0, and must switch before it accepts
 * `Double`.
 */
class CounterV1 extends StateMachine.Service<CounterV1>()("test/Counter", {
  previous: Counter,
  commands: { Double: { success: Schema.Int, apply: (total) => ({ state: 2 * total, success: 2 * total }) } }
}) {}

const memory = Layer.mergeAll(
  RaftTransport.layerMemory,
  RaftStorage.layerMemory,
  RaftClientTransport.layerMemory,
  Logger.layer([])
)
type Memory = Layer.Success<typeof memory>

/** Declares a test with its own in-memory networks and storage. It times out after a minute of real time. */
const test = <E>(name: string, body: () => Effect.Effect<void, E, Memory | Scope.Scope>) =>
  it.effect(name, () => Effect.provide(Effect.scoped(body()), memory), 60_000)

const idsOf = (size: number) => Array.from({ length: size }, (_, at) => `n${at + 1}`)

/** The members of a cluster of `size` nodes, each with its id as its address. */
const membersOf = (size: number) => Object.fromEntries(idsOf(size).map((id) => [id, id]))

/** Lets other fibers run for `count` turns. That varies the timing of a race without moving the clock. */
const yieldTimes = (count: number) => Effect.replicateEffect(Effect.yieldNow, count)

/** One member of a cluster of `size` nodes. Its id is also its address, for peers and for clients. */
const layerNode = (nodeId: string, size: number, config?: RaftConfig.RaftConfig) =>
  CounterV1.layer({ nodeId, members: membersOf(size), config }).pipe(
    Layer.provide(RaftClientTransport.layerMemoryServer({ listen: nodeId }))
  )

/**
 * Builds a layer that the test can close before its end. `close` closes its Scope normally, and `crash` with
 * a defect, as a failed assertion does.
 */
const start = Effect.fnUntraced(function* <A, E, R>(layer: Layer.Layer<A | CounterV1, E, R>) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const context = yield* Layer.buildWithScope(layer, scope)
  return {
    context,
    counter: Context.get(context, CounterV1),
    close: Scope.close(scope, Exit.void),
    crash: Scope.close(scope, Exit.die("a failed assertion"))
  }
})

const startNodes = (size: number, config?: RaftConfig.RaftConfig) =>
  Effect.forEach(idsOf(size), (nodeId) =>
    Effect.map(start(layerNode(nodeId, size, config)), (started) => ({
      ...started,
      node: Context.get(started.context, RaftNode.RaftNode)
    }))
  )

const startClient = (endpoints: ReadonlyArray<string>) => start(CounterV1.layerClient({ endpoints }))

/** Waits until `counter` has reached a cluster that has a leader. It uses a query, which opens no session. */
const awaitReady = (counter: CounterV1["Service"]) => counter.Total()

const permutations = <A>(items: ReadonlyArray<A>): ReadonlyArray<ReadonlyArray<A>> =>
  items.length <= 1
    ? [items]
    : items.flatMap((item, at) => permutations(items.toSpliced(at, 1)).map((rest) => [item, ...rest]))

describe("the first call", () => {
  for (const size of [1, 2, 3, 5])
    for (const leaseReads of [false, true])
      test(`succeeds on each of ${size} new nodes, with leaseReads: ${leaseReads}`, () =>
        Effect.gen(function* () {
          const nodes = yield* startNodes(size, { leaseReads })
          for (const { counter } of nodes.toReversed()) yield* counter.Increment()
          for (const { counter } of nodes) assert.strictEqual(yield* counter.Total(), size)
          // One election was enough.
          const { role, term } = yield* nodes[0]!.node.status
          assert.deepStrictEqual({ role, term }, { role: "Leader", term: 1 })
        }))

  for (const endpoints of [["n1"], ["n3"], ["n3", "n2", "n1"]])
    test(`of a client with the endpoints ${endpoints.join()} succeeds`, () =>
      Effect.gen(function* () {
        yield* startNodes(3)
        const { counter } = yield* startClient(endpoints)
        assert.strictEqual(yield* counter.Increment(), 1)
        assert.strictEqual(yield* counter.Total(), 1)
      }))

  for (const caller of ["leader", "follower", "client"] as const)
    test(`of a ${caller} succeeds even if it needs the newest version of the state machine`, () =>
      Effect.gen(function* () {
        const [leader, follower] = yield* startNodes(3)
        const client = yield* startClient(["n1"])
        const { counter } = { leader, follower, client }[caller]!
        // Without a session, this command is the very first request.
        assert.strictEqual(yield* counter.Double({}, { exactlyOnce: false }), 0)
      }))

  test("fails at once if it needs a version to which the group may not switch", () =>
    Effect.gen(function* () {
      yield* startNodes(3, { maxMachineVersion: 0 })
      const { counter } = yield* startClient(["n1"])
      const error = yield* Effect.flip(counter.Double())
      assert.strictEqual(specificOf(error.reason)._tag, "VersionNotActive")
    }))

  test("succeeds with layers that are merged, and built at the same time", () =>
    CounterV1.use((counter) => counter.Increment()).pipe(
      Effect.map((total) => assert.strictEqual(total, 1)),
      Effect.provide(Layer.mergeAll(layerNode("n1", 3), layerNode("n2", 3), layerNode("n3", 3)))
    ))
})

if (includesSlow)
  describe("closing", () => {
    /**
     * Starts `size` nodes and a client. Each has sent one command, and so has a session, which it tries to
     * close when it is closed itself. `named` finds one of them by its node id, or as "the client".
     */
    const startWithSessions = Effect.fnUntraced(function* (size: number, config?: RaftConfig.RaftConfig) {
      const nodes = yield* startNodes(size, config)
      const client = yield* startClient(idsOf(size))
      const all = [...nodes, client]
      for (const { counter } of all) yield* counter.Increment()
      const named = (name: string) => (name === "the client" ? client : nodes[idsOf(size).indexOf(name)]!)
      const closeTogether = (names: ReadonlyArray<string>) =>
        Effect.forEach(names, (name) => named(name).close, { concurrency: "unbounded", discard: true })
      return { all, client, closeTogether, named, nodes }
    })

    for (const order of permutations(["n1", "n2", "n3", "the client"])) {
      const names = order.join(", ")
      test(`completes for ${names}, one after the other`, () =>
        Effect.gen(function* () {
          const { named } = yield* startWithSessions(3)
          for (const name of order) yield* named(name).close
        }))

      test(`completes for ${names}, all at once`, () =>
        Effect.flatMap(startWithSessions(3), ({ closeTogether }) => closeTogether(order)))

      test(`completes for ${names}, two at a time`, () =>
        Effect.gen(function* () {
          const { closeTogether } = yield* startWithSessions(3)
          yield* closeTogether(order.slice(0, 2))
          yield* closeTogether(order.slice(2))
        }))
    }

    const fiveNodeIds = idsOf(5)
    for (const order of sample(permutations(fiveNodeIds)))
      test(`completes for five nodes that begin to close a moment apart, in the order ${order.join()}`, () =>
        Effect.gen(function* () {
          const { client, named } = yield* startWithSessions(5)
          for (const nodeId of order) {
            yield* Effect.forkScoped(named(nodeId).close, { uninterruptible: true })
            // The gap depends on the node, so that the closings overlap differently in each order.
            yield* yieldTimes(3 * fiveNodeIds.indexOf(nodeId))
          }
          yield* client.close
        }))

    for (const { firstToCrash, leaseReads, size } of [
      { size: 3, leaseReads: true, firstToCrash: ["n1", "n2", "n3", "the client"] },
      { size: 5, leaseReads: false, firstToCrash: ["n1", "n2", "n3", "n4"] }
    ])
      for (const order of sample(permutations(firstToCrash)))
        test(`completes after a failed assertion, with ${size} nodes and leaseReads: ${leaseReads}, in the order ${order.join()}`, () =>
          Effect.gen(function* () {
            const { all, named } = yield* startWithSessions(size, { leaseReads })
            for (const name of order) yield* named(name).crash
            // Crash whatever is left. Closing a Scope again does nothing.
            for (const { crash } of all.toReversed()) yield* crash
          }))

    test("the leader hands over its leadership, so the other nodes and the client continue", () =>
      Effect.gen(function* () {
        const { all } = yield* startWithSessions(3)
        const [leader, ...others] = all
        yield* leader!.close
        for (const { counter } of others) yield* counter.Increment()
        // Four increments at the start, and three now.
        assert.strictEqual(yield* others[0]!.counter.Total(), 7)
      }))

    for (let yields = 0; yields < 8; yields++)
      test(`completes for each node, ${yields} yields after a client has sent a command`, () =>
        Effect.gen(function* () {
          const { client, nodes } = yield* startWithSessions(3)
          for (const { close } of nodes) {
            yield* Effect.forkChild(Effect.exit(client.counter.Increment({}, { exactlyOnce: false })))
            yield* yieldTimes(yields)
            yield* close
          }
        }))

    /**
     * A listener for clients that takes a while to close, like one with sockets. Meanwhile its node still
     * gets messages from its peers, such as a request to take over the leadership.
     */
    const slowListener = Layer.succeed(RaftClientListener, {
      address: null,
      serve: () => Effect.addFinalizer(() => yieldTimes(3))
    })

    for (let yields = 0; yields < 12; yields++)
      test(`the leader and, ${yields} yields later, its successor leaves the other three nodes with a leader`, () =>
        Effect.gen(function* () {
          // No node sends a command before it closes. It would then have a session, and closing that would
          // wait for the end of the transfer of leadership.
          const members = membersOf(5)
          const [leader, successor, survivor] = yield* Effect.forEach(idsOf(5), (nodeId) =>
            start(Layer.provide(CounterV1.layer({ nodeId, members }), slowListener))
          )
          yield* awaitReady(survivor!.counter)
          yield* TestClock.adjust("1 second")
          const leaving = yield* Effect.forkChild(leader!.close, { startImmediately: true })
          yield* yieldTimes(yields)
          yield* successor!.close
          yield* Fiber.join(leaving)
          assert.strictEqual(yield* survivor!.counter.Increment(), 1)
        }))

    test("completes for a client that is pausing between two attempts to connect", () =>
      Effect.gen(function* () {
        const { client, closeTogether } = yield* startWithSessions(3)
        yield* closeTogether(["n1", "n2", "n3"])
        yield* Effect.forkChild(client.counter.Total())
        yield* TestClock.adjust("1 second")
        yield* client.close
      }))

    /** Work that takes an hour. `running` counts the runs that have begun, and have not been interrupted. */
    const makeLongWork = Effect.gen(function* () {
      const begun = yield* Deferred.make<void>()
      let running = 0
      const countInterruption = Effect.sync(() => {
        running -= 1
      })
      const run = () =>
        Effect.gen(function* () {
          running += 1
          yield* Deferred.succeed(begun, undefined)
          yield* Effect.sleep("1 hour")
        }).pipe(Effect.onInterrupt(() => countInterruption))
      return { run, awaitBegun: Deferred.await(begun), running: () => running }
    })

    test("a node interrupts its running job and its leader task", () =>
      Effect.gen(function* () {
        const job = yield* makeLongWork
        const task = yield* makeLongWork
        const app = Layer.merge(
          CounterV1.layerJobs({ Report: job.run }),
          Layer.effectDiscard(Effect.forkScoped(Leadership.run(task.run)))
        )
        const all = yield* Effect.forEach(idsOf(3), (id) =>
          start(Layer.provideMerge(Layer.fresh(app), layerNode(id, 3)))
        )
        yield* all[0]!.counter.ScheduleReport()
        yield* Effect.all([job.awaitBegun, task.awaitBegun])
        for (const { close } of all) yield* close
        assert.strictEqual(job.running(), 0)
        assert.strictEqual(task.running(), 0)
      }))
  })

// `failFast` is meant for commands in finalizers, which must not wait for a cluster that is gone.
describe("a command with failFast", () => {
  const failFast = { failFast: true }

  test("is applied while a majority runs", () =>
    Effect.gen(function* () {
      const [leader, follower, other] = yield* startNodes(3)
      const client = yield* startClient(["n3", "n2", "n1"])
      yield* awaitReady(client.counter)
      yield* other!.close
      for (const { counter } of [leader!, follower!, client]) yield* counter.Increment({}, failFast)
      assert.strictEqual(yield* client.counter.Total(), 3)
    }))

  test("fails without effect when the majority is gone", () =>
    Effect.gen(function* () {
      const [leader, ...followers] = yield* startNodes(3)
      const client = yield* startClient(idsOf(3))
      yield* awaitReady(client.counter)
      for (const { close } of followers) yield* close
      const local = yield* Effect.flip(leader!.counter.Increment({}, failFast))
      assert.deepStrictEqual([local.reason._tag, local.outcome], ["NoLeader", "none"])
      assert.include(local.message, "not connected to a majority")
      const remote = yield* Effect.flip(client.counter.Increment({}, failFast))
      assert.deepStrictEqual([remote.reason._tag, remote.outcome], ["Unreachable", "none"])
    }))

  test("has an unknown outcome if the majority goes while the command is under way", () =>
    Effect.gen(function* () {
      const [leader, ...followers] = yield* startNodes(3)
      yield* awaitReady(leader!.counter)
      const call = yield* Effect.forkChild(leader!.counter.Increment({}, failFast), {
        startImmediately: true
      })
      for (const { crash } of followers) yield* crash
      assert.strictEqual((yield* Effect.flip(Fiber.join(call))).outcome, "unknown")
    }))

  test("is refused if it also has a fencing token", () =>
    Effect.gen(function* () {
      const [only] = yield* startNodes(1)
      const { message } = yield* Effect.flip(only!.counter.Increment({}, { ...failFast, token: 1 }))
      assert.include(message, "failFast sends a command without a session")
    }))
})

describe("when TestClock.adjust returns, a subscriber has seen what a timer has changed", () => {
  /** Subscribes to the total, sets a timer that increments it, and moves the clock exactly to that timer. */
  const expectSeen = Effect.fnUntraced(function* (counter: CounterV1["Service"]) {
    const seen: Array<number> = []
    const record = (total: number) => Effect.sync(() => seen.push(total))
    yield* Effect.forkScoped(Stream.runForEach(counter.Total.changes(), record))
    yield* TestClock.adjust("1 second")
    yield* counter.IncrementLater()
    yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(seen, [0, 1])
  })

  test("on layerMemory", () =>
    Effect.flatMap(start(CounterV1.layerMemory), ({ counter }) => expectSeen(counter)))

  test("on a follower", () => Effect.flatMap(startNodes(3), (nodes) => expectSeen(nodes[2]!.counter)))

  test("in a client", () =>
    Effect.andThen(
      startNodes(3),
      Effect.flatMap(startClient(["n2"]), ({ counter }) => expectSeen(counter))
    ))
})
