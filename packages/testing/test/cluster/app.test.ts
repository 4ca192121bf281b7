/**
 * Tests a cluster of `RaftTest.make` that runs an application, or several state machines. The _app_ is the
 * user's Layer, which each node builds whenever it starts.
 *
 * The nodes are real. Their network and disks are simulated, and time is virtual. `cluster.client` calls a
 * state machine through any node and retries, while `cluster.at` makes one attempt at one node.
 */
import { StateMachine } from "@effect-raft/core"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as RaftTest from "../../src/RaftTest.ts"

/**
 * Counts holds, such as reservations of seats. `Hold` schedules the timer `Release`, which ends the hold
 * after ten minutes, and the job `Tell`, which the app runs after a second.
 */
class Holds extends StateMachine.Service<Holds>()("test/Holds", {
  state: Schema.Int,
  initial: 0,
  jobs: { Tell: { payload: { text: Schema.String } } },
  commands: {
    Hold: {
      apply: (held, _, meta) => {
        meta.schedule("Release", {}, { after: "10 minutes" })
        meta.schedule("Tell", { text: "held" }, { after: "1 second" })
        return { state: held + 1 }
      }
    },
    Release: { apply: (held) => ({ state: held - 1 }) }
  }
}) {}

/** A list of texts, in which the apps of these tests record what they have done. */
class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Add: { payload: { text: Schema.String }, apply: (notes, { text }) => ({ state: [...notes, text] }) }
  }
}) {}

/** A trivial service, to show that an app can require services from the test, and provide its own. */
class Signature extends Context.Service<Signature, string>()("test/Signature") {}

const machines = [Holds, Notes] as const
const addNote = (text: string) => Notes.use((notes) => notes.Add({ text }))

/** Each heartbeat costs real time, so the tests that advance the clock by minutes send fewer of them. */
const slowHeartbeats = { heartbeatInterval: "1 second", electionTimeout: "5 seconds" } as const

describe("a cluster with an app", () => {
  it.effect(
    "after the leader is killed, the next leader runs the pending job, and the timer fires on time",
    () =>
      Effect.gen(function* () {
        const app = Holds.layerJobs({
          Tell: Effect.fnUntraced(function* ({ text }) {
            yield* addNote(`${text} ${yield* Signature} ${(yield* RaftNode).nodeId}`)
          })
        })
        const cluster = yield* Effect.provideService(
          RaftTest.make(machines, { app, config: slowHeartbeats }),
          Signature,
          "by"
        )

        // The leader dies before the job and the timer are due.
        const firstLeader = yield* cluster.awaitLeader({ within: "1 minute" })
        yield* cluster.client(Holds).Hold()
        yield* cluster.kill(firstLeader)
        const nextLeader = yield* cluster.awaitLeader({ within: "1 minute" })

        // After nine minutes, the job has run, but the timer has not fired.
        yield* cluster.advance("9 minutes")
        assert.deepStrictEqual(cluster.stateOf(Notes, nextLeader), [`held by ${nextLeader}`])
        assert.strictEqual(cluster.stateOf(Holds, nextLeader), 1)

        yield* cluster.advance("1 minute")
        assert.strictEqual(cluster.stateOf(Holds, nextLeader), 0)
      })
  )

  it.effect(
    "the app is built at each start, and can send commands while it is built and while it stops gracefully",
    () =>
      Effect.gen(function* () {
        // The app of n1 notes "+n1" when it is built, for which it needs a leader, and "-n1" when it closes.
        const app = Layer.effect(
          Signature,
          Effect.gen(function* () {
            const { nodeId } = yield* RaftNode
            yield* Effect.acquireRelease(addNote(`+${nodeId}`), () => Effect.orDie(addNote(`-${nodeId}`)))
            return nodeId
          })
        )
        const cluster = yield* RaftTest.make(machines, { app })
        const afterStart = yield* cluster.client(Notes).state()
        assert.sameMembers([...afterStart], ["+n1", "+n2", "+n3"])

        // A graceful restart adds two notes to the first three.
        yield* cluster.restart("n2")
        const afterRestart = yield* cluster.client(Notes).state()
        assert.deepStrictEqual(afterRestart.slice(afterStart.length), ["-n2", "+n2"])
        assert.strictEqual(Context.get(cluster.app("n2"), Signature), "n2")

        // The finalizers of killed apps add nothing to those five, but the new apps do.
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        const afterKills = yield* cluster.client(Notes).state()
        assert.sameMembers(afterKills.slice(afterRestart.length), ["+n1", "+n2", "+n3"])
      })
  )

  it.effect("a killed app has no further effect, and `kill` does not wait for its finalizers", () =>
    Effect.gen(function* () {
      // The app counts a tick every 10 ms. Its finalizer tries to add a note, and then never ends.
      let ticks = 0
      let finalizerRuns = 0
      const countTick = Effect.sync(() => {
        ticks += 1
      })
      const finalizer = Effect.andThen(Effect.ignore(addNote("bye")), () => {
        finalizerRuns += 1
        return Effect.never
      })
      const app = Layer.effectDiscard(
        Effect.gen(function* () {
          yield* Effect.forkScoped(Effect.forever(Effect.delay(countTick, "10 millis")))
          yield* Effect.addFinalizer(() => finalizer)
        })
      )
      const cluster = yield* RaftTest.make(machines, { app, size: 1 })
      yield* cluster.client(Notes).Add({ text: "hello" })

      yield* cluster.kill("n1")
      const ticksAtKill = ticks
      yield* cluster.advance("1 minute")
      assert.strictEqual(ticks, ticksAtKill)
      assert.strictEqual(finalizerRuns, 1)

      // The note of the finalizer has not reached the log.
      yield* cluster.start("n1")
      assert.deepStrictEqual(yield* cluster.client(Notes).state(), ["hello"])
    })
  )

  it.effect("if the app cannot be built, `restart` and `make` fail with its error, and the node stops", () =>
    Effect.gen(function* () {
      let isBroken = false
      const app = Layer.effectDiscard(Effect.suspend(() => (isBroken ? Effect.fail("broken") : Effect.void)))
      const cluster = yield* RaftTest.make(Notes, { app })
      isBroken = true
      assert.strictEqual(yield* Effect.flip(cluster.restart("n1")), "broken")
      assert.strictEqual((yield* cluster.node("n1").status).role, "Shutdown")
      assert.strictEqual(yield* Effect.flip(RaftTest.make(Notes, { app })), "broken")
    })
  )
})

describe("a cluster with a list of state machines", () => {
  it.effect("a rolling upgrade adds a state machine, and the existing one keeps its state", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(machines, { startWith: Holds })
      yield* cluster.client(Holds).Hold()
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, machines)
      // Give the cluster time to notice that all nodes have the new state machine.
      yield* cluster.advance("2 seconds")
      yield* cluster.client(Notes).Add({ text: "new" })
      assert.deepStrictEqual(yield* cluster.client(Notes).state(), ["new"])
      assert.strictEqual(yield* cluster.client(Holds).state(), 1)
    })
  )
})

describe("an invariant", () => {
  it.effect("of the second state machine is checked, even after the command of a timer", () =>
    Effect.gen(function* () {
      // This holds after `Hold`, and is broken by `Release` ten minutes later.
      const invariants = [RaftTest.invariant(Holds, (held) => held > 0)]
      const exit = yield* Effect.gen(function* () {
        const cluster = yield* RaftTest.make([Notes, Holds], { invariants, config: slowHeartbeats, size: 1 })
        yield* cluster.client(Holds).Hold()
        yield* cluster.advance("11 minutes")
      }).pipe(Effect.scoped, Effect.exit)
      assert.match(
        Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "",
        /invariant of test\/Holds .*"Release"/
      )
    })
  )

  it.effect("that is broken stops the node, whose log line states the violation only once", () =>
    Effect.gen(function* () {
      const logged: Array<string> = []
      const logger = Logger.map(Logger.formatSimple, (line) => logged.push(line))
      const invariants = [RaftTest.invariant(Holds, (held) => held === 0)]
      yield* RaftTest.make(Holds, { invariants, size: 1 }).pipe(
        Effect.flatMap((cluster) => cluster.at(Holds, "n1").Hold()),
        Effect.scoped,
        Effect.exit,
        Effect.provide(Logger.layer([logger]))
      )
      const stopLine = logged.find((line) => line.includes("Node n1 stops")) ?? ""
      assert.lengthOf(stopLine.match(/does not hold/g) ?? [], 1)
    })
  )
})

describe("a call while there is no leader", () => {
  it.effect("with a large timeoutScale waits for an election that takes longer than a minute", () =>
    Effect.gen(function* () {
      // This scale makes the election timeout 20 minutes. Without a scale, `client` gives up after one
      // minute.
      const cluster = yield* RaftTest.make(Notes, { size: 1, timeoutScale: 2400 })
      const beforeMillis = yield* Clock.currentTimeMillis
      yield* cluster.client(Notes).Add({ text: "late" })
      assert.isAbove((yield* Clock.currentTimeMillis) - beforeMillis, 60_000)
      assert.deepStrictEqual(yield* cluster.client(Notes).state(), ["late"])
    })
  )

  it.effect("with failFast fails at once at a node that has lost the other voters", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Notes)
      const leader = yield* cluster.awaitLeader()
      for (const other of cluster.nodeIds) if (other !== leader) yield* cluster.kill(other)
      // The leader steps down, because no majority answers it.
      yield* cluster.advance("5 seconds")

      const beforeMillis = yield* Clock.currentTimeMillis
      const { reason } = yield* Effect.flip(cluster.at(Notes, leader).Add({ text: "a" }, { failFast: true }))
      assert.strictEqual(reason._tag, "NoLeader")
      assert.strictEqual(yield* Clock.currentTimeMillis, beforeMillis)
    })
  )
})
