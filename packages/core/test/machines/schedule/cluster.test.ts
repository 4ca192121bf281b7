/**
 * Tests timers and jobs, together called _items_, while leaders fail and while a state machine gets a new
 * version. The nodes are real, and `RaftTest` simulates their network, disks and time.
 *
 * In the state machine `Orders`, `Plan` schedules a timer that records its name and time in the state, and
 * the query `Fired` lists those names. `Send` schedules a `Mail` job.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Orders } from "../../support/Orders.ts"
import { sample } from "../../../../../tools/vitest/Scale.ts"

/** `layerJobs` needs a handler for each job of `Orders`, but no test schedules this one. */
const Pay = () => Effect.void

/** A command that schedules `Ring` for an hour later. */
const planRing = {
  apply: (state: number, _: unknown, meta: StateMachine.CommandMeta<{ readonly _tag: "Ring" }>) => {
    meta.schedule("Ring", {}, { after: "1 hour" })
    return { state }
  }
}

/** Version 0 of a state machine, in which `Ring` adds 1 to the state. */
class Bell extends StateMachine.Service<Bell>()("test/Bell", {
  state: Schema.Int,
  initial: 0,
  commands: { Plan: planRing, Ring: { apply: (state) => ({ state: state + 1 }) } }
}) {}

/** A version 1 of `Bell` in which `Ring` has a new, optional field, and adds 100. */
class Louder extends StateMachine.Service<Louder>()("test/Bell", {
  previous: Bell,
  commands: {
    Ring: { payload: { times: Schema.optional(Schema.Int) }, apply: (state) => ({ state: state + 100 }) }
  }
}) {}

/** Another version 1 of `Bell`, which has no `Ring`, and so could not run a pending one. */
class Silent extends StateMachine.Service<Silent>()("test/Bell", {
  previous: Bell,
  without: ["Plan", "Ring"],
  commands: { Nothing: { apply: (state) => ({ state }) } }
}) {}

/** With few heartbeats, a long stretch of simulated time costs little. */
const longTimeouts = {
  electionTimeout: "20 seconds",
  heartbeatInterval: "10 seconds",
  requestTimeout: "2 minutes"
} as const

/** Version 0 of a state machine whose job has no `onFailure`. */
class Careless extends StateMachine.Service<Careless>()("test/Post", {
  state: Schema.Int,
  initial: 0,
  jobs: { Mail: {} },
  commands: {
    Send: {
      apply: (state, _, meta) => {
        meta.schedule("Mail", {})
        return { state }
      }
    }
  }
}) {}

/** Version 1 gives the job an `onFailure`. That is the command `Count`, which version 0 does not have. */
class Careful extends StateMachine.Service<Careful>()("test/Post", {
  previous: Careless,
  jobs: { Mail: { maxAttempts: 1, onFailure: "Count" } },
  commands: { Count: { apply: (state) => ({ state: state + 1 }) } }
}) {}

describe("when the leader is lost", () => {
  it.effect.each(sample([0, 1, 2, 3, 5, 8]))(
    "a timer runs exactly once if its leader is killed %i ms after it is due",
    (killDelayMillis) =>
      Effect.gen(function* () {
        // Each message takes 1 to 3 ms, so the cases kill the leader at different steps of committing the
        // timer.
        const cluster = yield* RaftTest.make(Orders, {
          network: { requestDelay: [1, 3], replyDelay: [1, 3] }
        })
        const orders = cluster.client(Orders)
        const dueMillis = yield* orders.Plan({ name: "a", after: 1_000 })
        const leader = yield* cluster.awaitLeader()
        const nowMillis = yield* Effect.clockWith((clock) => clock.currentTimeMillis)
        yield* cluster.advance(dueMillis + killDelayMillis - nowMillis)
        yield* cluster.kill(leader)
        yield* cluster.advance("3 seconds")
        yield* cluster.start(leader)
        yield* cluster.advance("3 seconds")
        const fired = yield* orders.state()
        assert.lengthOf(fired, 1)
        assert.isAtLeast(fired[0]!.atMillis, dueMillis)
      })
  )

  it.effect("timers that have become due during an outage run as soon as there is a leader", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Orders)
      const tenMinutesInMillis = 600_000
      yield* cluster.client(Orders).Plan({ name: "a", after: tenMinutesInMillis })
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
      yield* cluster.advance("1 hour")
      for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
      yield* cluster.awaitLeader()
      yield* cluster.advance("100 millis")
      assert.deepEqual(yield* cluster.client(Orders).Fired(), ["a"])
    })
  )

  it.effect(
    "a job whose leader is cut off is interrupted, and the next leader repeats it with the same id",
    () =>
      Effect.gen(function* () {
        const events: Array<string> = []
        // The first run lasts until it is interrupted. Any later one succeeds at once.
        const Mail = (_: unknown, { id }: { id: string }) => {
          const isFirstRun = events.length === 0
          events.push(`begun ${id}`)
          if (!isFirstRun) return Effect.void
          return Effect.onInterrupt(Effect.never, () => Effect.sync(() => events.push("interrupted")))
        }
        const cluster = yield* RaftTest.make(Orders, { app: Orders.layerJobs({ Pay, Mail }) })
        yield* cluster.client(Orders).Send({ to: ["ann"] })
        yield* cluster.until("the job has begun", () => events.length > 0)
        yield* cluster.isolate(yield* cluster.awaitLeader())
        yield* cluster.advance("5 seconds")
        yield* cluster.heal

        // The job has succeeded on the second leader, so a third one must not run it again.
        yield* cluster.kill(yield* cluster.awaitLeader())
        yield* cluster.advance("5 seconds")
        const begunWithFirstId = events[0]
        assert.sameMembers(events, [begunWithFirstId, "interrupted", begunWithFirstId])
        assert.isEmpty(yield* cluster.node(yield* cluster.awaitLeader()).scheduled())
      })
  )
})

describe("when the state machine gets a new version", () => {
  it.effect("a command that an earlier version has scheduled runs with the handler of the current one", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Louder, {
        size: 1,
        startWith: Bell,
        config: longTimeouts,
        trace: false
      })
      yield* cluster.remote(Bell, "n1").Plan()
      yield* cluster.deploy("n1", Louder)
      yield* cluster.advance("61 minutes")
      assert.strictEqual(cluster.stateOf(Louder, "n1"), 100)
    })
  )

  it.effect(
    "an upgrade to a version that could not run a pending timer waits until the timer is cancelled",
    () => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Silent, {
          size: 1,
          startWith: Bell,
          config: longTimeouts,
          trace: false
        })
        const readActiveVersion = Effect.suspend(() =>
          Effect.map(cluster.machineNode(Silent, "n1").status, (status) => status.version)
        )
        yield* cluster.remote(Bell, "n1").Plan()
        yield* cluster.deploy("n1", Silent)
        yield* cluster.advance("10 seconds")
        const [item] = yield* cluster.node("n1").scheduled()
        assert.strictEqual(yield* readActiveVersion, 0)
        assert.include(logs.lines.join("\n"), `the scheduled item ${item!.id} would be unable to run`)

        yield* cluster.drive(cluster.node("n1").cancelScheduled(item!.id))
        yield* cluster.advance("1 minute")
        assert.strictEqual(yield* readActiveVersion, 1)
      }).pipe(Effect.provide(logs.layer))
    }
  )

  it.effect(
    "an onFailure command that only the next version has waits for the upgrade, even if a node of the old release leads",
    () =>
      Effect.gen(function* () {
        const app = Careful.layerJobs({ Mail: () => Effect.fail("refused") })
        const cluster = yield* RaftTest.make(Careful, { startWith: Careless, app })
        const makeLeader = Effect.fnUntraced(function* (nodeId: string) {
          const leader = yield* cluster.awaitLeader()
          if (leader !== nodeId) yield* cluster.drive(cluster.node(leader).transferLeadership({ to: nodeId }))
          yield* cluster.advance("2 seconds")
        })

        // Only n1 has the new release, so version 0 stays active. The job fails on n1, which schedules
        // `Count`.
        yield* cluster.deploy("n1", Careful)
        yield* makeLeader("n1")
        yield* cluster.remote(Careless, "n1").Send()
        yield* cluster.advance("2 seconds")

        // n2 does not know `Count`, and must leave it pending instead of marking it as failed.
        yield* makeLeader("n2")
        const items = yield* cluster.node("n2").scheduled()
        assert.sameMembers(
          items.map(({ name, state }) => `${name} ${state}`),
          ["Mail Failed", "Count Pending"]
        )

        // Once all nodes have the new release, version 1 becomes active, and `Count` runs.
        for (const nodeId of ["n2", "n3"]) yield* cluster.deploy(nodeId, Careful)
        yield* cluster.advance("5 seconds")
        assert.strictEqual(cluster.stateOf(Careful, "n1"), 1)
      })
  )
})
