/** Timers and jobs while leaders fail, clocks are wrong, and the machine gets a new version. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Orders } from "../../support/Orders.ts"
import { sample } from "../../../../../tools/vitest/Scale.ts"

const Pay = () => Effect.void

it.effect.each(sample([0, 1, 2, 3, 5, 8]))(
  "a timer runs exactly once if its leader is killed %i ms after it is due",
  (delay) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Orders, {
        network: { requestDelay: [1, 3], replyDelay: [1, 3] }
      })
      const orders = cluster.client(Orders)
      const dueMillis = yield* orders.Plan({ name: "a", after: 1_000 })
      const leader = yield* cluster.awaitLeader()
      yield* cluster.advance(
        dueMillis + delay - (yield* Effect.clockWith((clock) => clock.currentTimeMillis))
      )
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
    yield* cluster.client(Orders).Plan({ name: "a", after: 600_000 })
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    yield* cluster.advance("1 hour")
    for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
    yield* cluster.awaitLeader()
    yield* cluster.advance(100)
    assert.deepEqual(yield* cluster.client(Orders).Fired(), ["a"])
  })
)

it.effect(
  "a job whose leader is cut off is interrupted, and the next leader repeats it with the same id",
  () =>
    Effect.gen(function* () {
      const events: Array<string> = []
      const Mail = (_: unknown, { id }: { id: string }) =>
        events.push(`begun ${id}`) === 1
          ? Effect.onInterrupt(Effect.never, () => Effect.sync(() => events.push("interrupted")))
          : Effect.void
      const cluster = yield* RaftTest.make(Orders, { app: Orders.layerJobs({ Pay, Mail }) })
      yield* cluster.client(Orders).Send({ to: ["ann"] })
      yield* cluster.until("the job has begun", () => events.length > 0)
      yield* cluster.isolate(yield* cluster.awaitLeader())
      yield* cluster.advance("5 seconds")
      yield* cluster.heal
      // A later leader does not run it again.
      yield* cluster.kill(yield* cluster.awaitLeader())
      yield* cluster.advance("5 seconds")
      assert.sameMembers(events, [events[0], "interrupted", events[0]])
      assert.isEmpty(yield* cluster.node(yield* cluster.awaitLeader()).scheduled())
    })
)

const plan = {
  apply: (state: number, _: unknown, meta: StateMachine.CommandMeta<{ readonly _tag: "Ring" }>) => {
    meta.schedule("Ring", {}, { after: "1 hour" })
    return { state }
  }
}

class V0 extends StateMachine.Service<V0>()("test/Bell", {
  state: Schema.Int,
  initial: 0,
  commands: { Plan: plan, Ring: { apply: (state) => ({ state: state + 1 }) } }
}) {}

class Louder extends StateMachine.Service<Louder>()("test/Bell", {
  previous: V0,
  commands: {
    Ring: { payload: { times: Schema.optional(Schema.Int) }, apply: (state) => ({ state: state + 100 }) }
  }
}) {}

class Silent extends StateMachine.Service<Silent>()("test/Bell", {
  previous: V0,
  without: ["Plan", "Ring"],
  commands: { Nothing: { apply: (state) => ({ state }) } }
}) {}

const slow = {
  electionTimeout: "20 seconds",
  heartbeatInterval: "10 seconds",
  requestTimeout: "2 minutes"
} as const

it.effect("a command that an earlier version has scheduled runs with the handler of the current one", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Louder, { size: 1, startWith: V0, config: slow, trace: false })
    yield* cluster.remote(V0, "n1").Plan()
    yield* cluster.deploy("n1", Louder)
    yield* cluster.advance("61 minutes")
    assert.strictEqual(cluster.stateOf(Louder, "n1"), 100)
  })
)

it.effect("a version that could not run a scheduled item waits until that is cancelled", () => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Silent, { size: 1, startWith: V0, config: slow, trace: false })
    const version = Effect.suspend(() =>
      Effect.map(cluster.machineNode(Silent, "n1").status, (status) => status.version)
    )
    yield* cluster.remote(V0, "n1").Plan()
    yield* cluster.deploy("n1", Silent)
    yield* cluster.advance("10 seconds")
    const [item] = yield* cluster.node("n1").scheduled()
    assert.strictEqual(yield* version, 0)
    assert.include(lines.join("\n"), `the scheduled item ${item!.id} would be unable to run`)
    yield* cluster.drive(cluster.node("n1").cancelScheduled(item!.id))
    yield* cluster.advance("1 minute")
    assert.strictEqual(yield* version, 1)
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
})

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

class Careful extends StateMachine.Service<Careful>()("test/Post", {
  previous: Careless,
  jobs: { Mail: { maxAttempts: 1, onFailure: "Count" } },
  commands: { Count: { apply: (state) => ({ state: state + 1 }) } }
}) {}

it.effect(
  "an onFailure of a version that is not active waits for the upgrade, also under an old leader",
  () =>
    Effect.gen(function* () {
      const app = Careful.layerJobs({ Mail: () => Effect.fail("refused") })
      const cluster = yield* RaftTest.make(Careful, { startWith: Careless, app })
      const lead = Effect.fnUntraced(function* (nodeId: string) {
        const leader = yield* cluster.awaitLeader()
        if (leader !== nodeId) yield* cluster.drive(cluster.node(leader).transferLeadership({ to: nodeId }))
        yield* cluster.advance("2 seconds")
      })
      yield* cluster.deploy("n1", Careful)
      yield* lead("n1")
      yield* cluster.remote(Careless, "n1").Send()
      yield* cluster.advance("2 seconds")
      yield* lead("n2")
      const items = yield* cluster.node("n2").scheduled()
      assert.sameMembers(
        items.map(({ name, state }) => `${name} ${state}`),
        ["Mail Failed", "Count Pending"]
      )
      for (const nodeId of ["n2", "n3"]) yield* cluster.deploy(nodeId, Careful)
      yield* cluster.advance("5 seconds")
      assert.strictEqual(cluster.stateOf(Careful, "n1"), 1)
    })
)
