/** `cluster.deploy` with a third argument, which gives a node the application of another release. */
import { StateMachine } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as RaftTest from "../../src/RaftTest.ts"

/** A cluster needs a state machine, but these tests never call it. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

/** Each application of these tests provides only the name of its release. */
class Release extends Context.Service<Release, string>()("test/Release") {}

const release = (name: string) => Layer.succeed(Release, name)

/** The release that each node runs, in the order of the nodes' ids. */
const releasesOf = (cluster: RaftTest.Cluster<typeof Counter, Release, unknown>) =>
  cluster.nodeIds.map((nodeId) => Context.get(cluster.app(nodeId), Release))

it.effect("only the deployed node gets the app, and keeps it until a deploy names another", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { app: release("old") })
    yield* cluster.deploy("n2", Counter, release("new"))
    assert.deepEqual(releasesOf(cluster), ["old", "new", "old"])

    yield* cluster.restart("n2")
    yield* cluster.kill("n2")
    yield* cluster.start("n2")
    yield* cluster.deploy("n2", Counter)
    assert.deepEqual(releasesOf(cluster), ["old", "new", "old"])

    yield* cluster.deploy("n2", Counter, release("old"))
    assert.deepEqual(releasesOf(cluster), ["old", "old", "old"])
  })
)

it.effect("a spare runs the option `app` until it gets a deploy of its own", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { app: release("old"), size: 1, spares: 1 })
    yield* cluster.deploy("n1", Counter, release("new"))
    assert.deepEqual(releasesOf(cluster), ["new", "old"])
    yield* cluster.deploy("n2", Counter, release("new"))
    assert.deepEqual(releasesOf(cluster), ["new", "new"])
  })
)

it.effect("a cluster without an app gets its first one, and deploy waits until that is built", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    let isBuilt = false
    const buildSlowly = Effect.gen(function* () {
      yield* Effect.sleep("2 seconds")
      isBuilt = true
    })
    yield* cluster.deploy("n1", Counter, Layer.effectDiscard(buildSlowly))
    assert.isTrue(isBuilt)
    assert.throws(() => cluster.app("n2"), "n2 has no app")
  })
)

it.effect("the next app gets its requirements from the caller of `make`", () =>
  Effect.gen(function* () {
    class Region extends Context.Service<Region, string>()("test/Region") {}
    const regionalRelease = (name: string) =>
      Layer.effect(
        Release,
        Region.useSync((region) => `${name} in ${region}`)
      )
    const start = RaftTest.make(Counter, { app: regionalRelease("old"), size: 1 })
    const cluster = yield* Effect.provideService(start, Region, "Europe")
    yield* cluster.deploy("n1", Counter, regionalRelease("new"))
    assert.deepEqual(releasesOf(cluster), ["new in Europe"])
  })
)

it.effect("an app that can't be built fails the deploy, and a rollback starts the node again", () =>
  Effect.gen(function* () {
    const old: Layer.Layer<Release, "broken"> = release("old")
    const cluster = yield* RaftTest.make(Counter, { app: old })
    const broken = Layer.effect(Release, Effect.fail("broken" as const))
    assert.strictEqual(yield* Effect.flip(cluster.deploy("n1", Counter, broken)), "broken")

    yield* cluster.deploy("n1", Counter, old)
    assert.deepEqual(releasesOf(cluster), ["old", "old", "old"])
  })
)

it.effect("an app that is not a Layer is refused, and the node keeps running", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { app: release("old"), size: 1 })
    const deployWithOptions = cluster.deploy("n1", Counter, { app: release("new") } as never)
    const cause = yield* Effect.flip(Effect.sandbox(deployWithOptions))
    assert.include(Cause.pretty(cause), "invalid app: expected a Layer")
    assert.deepEqual(releasesOf(cluster), ["old"])
  })
)
