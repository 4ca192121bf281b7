/** An application inside the nodes of a test cluster, with two machines. */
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

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Add: { payload: { text: Schema.String }, apply: (notes, { text }) => ({ state: [...notes, text] }) }
  }
}) {}

class Signature extends Context.Service<Signature, string>()("test/Signature") {}

const machines = [Holds, Notes] as const
const note = (text: string) => Notes.use((notes) => notes.Add({ text }))

describe("an app", () => {
  it.effect("runs a job on the next leader, and ten virtual minutes release a hold", () =>
    Effect.gen(function* () {
      const app = Holds.layerJobs({
        Tell: Effect.fnUntraced(function* ({ text }) {
          yield* note(`${text} ${yield* Signature} ${(yield* RaftNode).nodeId}`)
        })
      })
      const config = { heartbeatInterval: "1 second", electionTimeout: "5 seconds" } as const
      const cluster = yield* Effect.provideService(RaftTest.make(machines, { app, config }), Signature, "by")
      const first = yield* cluster.awaitLeader({ within: "1 minute" })
      yield* cluster.client(Holds).Hold()
      yield* cluster.kill(first)
      const next = yield* cluster.awaitLeader({ within: "1 minute" })
      yield* cluster.advance("9 minutes")
      assert.deepStrictEqual(cluster.stateOf(Notes, next), [`held by ${next}`])
      assert.strictEqual(cluster.stateOf(Holds, next), 1)
      yield* cluster.advance("1 minute")
      assert.strictEqual(cluster.stateOf(Holds, next), 0)
    })
  )

  it.effect(
    "is built at each start, and may wait for a leader; stop lets its finalizers reach the cluster",
    () =>
      Effect.gen(function* () {
        const app = Layer.effect(
          Signature,
          Effect.gen(function* () {
            const { nodeId } = yield* RaftNode
            yield* Effect.acquireRelease(note(`+${nodeId}`), () => Effect.orDie(note(`-${nodeId}`)))
            return nodeId
          })
        )
        const cluster = yield* RaftTest.make(machines, { app })
        assert.sameMembers([...(yield* cluster.client(Notes).state())], ["+n1", "+n2", "+n3"])
        yield* cluster.restart("n2")
        assert.deepStrictEqual((yield* cluster.client(Notes).state()).slice(3), ["-n2", "+n2"])
        assert.strictEqual(Context.get(cluster.app("n2"), Signature), "n2")
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        assert.sameMembers((yield* cluster.client(Notes).state()).slice(5), ["+n1", "+n2", "+n3"])
      })
  )

  it.effect("that is killed has no further effect, and kill does not wait for its finalizers", () =>
    Effect.gen(function* () {
      let [ticks, finalizers] = [0, 0]
      const farewell = Effect.andThen(Effect.ignore(note("bye")), () => (finalizers++, Effect.never))
      const app = Layer.effectDiscard(
        Effect.gen(function* () {
          yield* Effect.forkScoped(
            Effect.forever(
              Effect.delay(
                Effect.sync(() => ticks++),
                10
              )
            )
          )
          yield* Effect.addFinalizer(() => farewell)
        })
      )
      const cluster = yield* RaftTest.make(machines, { app, size: 1 })
      yield* cluster.client(Notes).Add({ text: "hello" })
      yield* cluster.kill("n1")
      const before = ticks
      yield* cluster.advance("1 minute")
      assert.deepStrictEqual([ticks, finalizers], [before, 1])
      yield* cluster.start("n1")
      assert.deepStrictEqual(yield* cluster.client(Notes).state(), ["hello"])
    })
  )

  it.effect("that fails, fails the start and stops its node", () =>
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

describe("a list of machines", () => {
  it.effect("gains one in a rolling upgrade", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(machines, { startWith: Holds })
      yield* cluster.client(Holds).Hold()
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, machines)
      yield* cluster.advance("2 seconds")
      yield* cluster.client(Notes).Add({ text: "new" })
      assert.deepStrictEqual(yield* cluster.client(Notes).state(), ["new"])
      assert.strictEqual(yield* cluster.client(Holds).state(), 1)
    })
  )

  it.effect("has its invariants checked in any machine, also after a scheduled command", () =>
    Effect.gen(function* () {
      const invariants = [RaftTest.invariant(Holds, (held) => held > 0)]
      const config = { heartbeatInterval: "1 second", electionTimeout: "5 seconds" } as const
      const exit = yield* Effect.gen(function* () {
        const cluster = yield* RaftTest.make([Notes, Holds], { invariants, config, size: 1 })
        yield* cluster.client(Holds).Hold()
        yield* cluster.advance("11 minutes")
      }).pipe(Effect.scoped, Effect.exit)
      assert.match(
        Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "",
        /invariant of test\/Holds .*"Release"/
      )
    })
  )

  it.effect("that breaks an invariant stops its node with an error that says so once", () =>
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
      const stop = logged.find((line) => line.includes("Node n1 stops")) ?? ""
      assert.lengthOf(stop.match(/does not hold/g) ?? [], 1)
    })
  )
})

it.effect("with a large timeoutScale, a call waits for an election that takes longer than a minute", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Notes, { size: 1, timeoutScale: 2400 })
    const beforeMillis = yield* Clock.currentTimeMillis
    yield* cluster.client(Notes).Add({ text: "late" })
    assert.isAbove((yield* Clock.currentTimeMillis) - beforeMillis, 60_000)
    assert.deepStrictEqual(yield* cluster.client(Notes).state(), ["late"])
  })
)

it.effect("a command with failFast fails at once at a node that has lost the other voters", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Notes)
    const leader = yield* cluster.awaitLeader()
    for (const other of cluster.nodeIds) if (other !== leader) yield* cluster.kill(other)
    yield* cluster.advance("5 seconds")
    const beforeMillis = yield* Clock.currentTimeMillis
    const { reason } = yield* Effect.flip(cluster.at(Notes, leader).Add({ text: "a" }, { failFast: true }))
    assert.strictEqual(reason._tag, "NoLeader")
    assert.strictEqual(yield* Clock.currentTimeMillis, beforeMillis)
  })
)
