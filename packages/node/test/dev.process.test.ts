/** What `layerDev` does with its directory. tests/docs/dev-loop.e2e.test.ts runs it under `node --watch`. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as HashSet from "effect/HashSet"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { mkdirSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as NodeRaft from "../src/NodeRaft.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import { Seats, SeatsV0 } from "../../../tests/support/fixtures/SeatVersions.ts"

const named = (name: string) =>
  StateMachine.Service<object>()(name, {
    state: Schema.Int,
    initial: 0,
    commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
  })

const config = LongTimeouts.soleConfig

const setUp = Effect.map(temporaryDirectory, (directory) => {
  const resets: Array<string> = []
  const logger = Logger.make(({ message }) => {
    if (String(message).startsWith("Starting empty")) resets.push(String(message))
  })
  const dev = <const M extends StateMachine.Machines>(machines: M, options?: NodeRaft.DevOptions) =>
    NodeRaft.layerDev(machines, { directory, http: "127.0.0.1:0", config, ...options }).pipe(
      Layer.provide(Logger.layer([logger]))
    )
  return { dev, directory, list: () => readdirSync(directory).toSorted(), resets }
})

const startAndStop = <A, E>(layer: Layer.Layer<A, E>) => Effect.provide(Effect.void, layer)

const refusal = <A, E extends Error>(layer: Layer.Layer<A, E>) =>
  Effect.map(Effect.flip(startAndStop(layer)), ({ message }) => message)

it.live("a new version keeps the data, and without that version the node starts empty", () =>
  Effect.gen(function* () {
    const { dev, resets } = yield* setUp
    yield* Effect.provide(
      SeatsV0.use((seats) => Effect.andThen(seats.Sell({ seat: 1 }), seats.Sell({ seat: 2 }))),
      dev(SeatsV0)
    )
    const upgraded = yield* Effect.provide(
      Seats.use((seats) => Effect.andThen(seats.Refund({ seat: 1 }), seats.state())),
      dev(Seats)
    )
    assert.deepStrictEqual([Array.from(upgraded.sold), resets], [[2], []])

    const { sold } = yield* Effect.provide(
      SeatsV0.use((seats) => seats.state()),
      dev(SeatsV0)
    )
    assert.strictEqual(HashSet.size(sold), 0)
    assert.match(resets.join(), /the data has version 1 of test\/Seats, but the code supports only version 0/)
  })
)

it.live("each machine that is renamed or dropped moves the data aside, and three copies stay", () =>
  Effect.gen(function* () {
    const { dev, directory, list, resets } = yield* setUp
    yield* startAndStop(dev([named("a"), named("b")]))
    for (const name of ["a", "c", "d", "e"]) yield* startAndStop(dev(named(name)))
    assert.deepStrictEqual(list(), ["dev-data", "dev-data.1", "dev-data.2", "dev-data.3"])
    assert.strictEqual(
      resets[0],
      "Starting empty, because the directory has data of the state machine b, but this node runs a. " +
        `The old data is in ${join(directory, "dev-data.1")}`
    )
    const oldest = { nodeId: "dev", members: { dev: "127.0.0.1:1" }, listen: "127.0.0.1:0" }
    assert.include(
      yield* refusal(NodeRaft.layer(named("e"), { ...oldest, directory: join(directory, "dev-data.3") })),
      "it has data of the state machine a,"
    )
  })
)

it.live("a real cluster of one and a development node refuse each other's directory", () =>
  Effect.gen(function* () {
    const { dev, directory } = yield* setUp
    const members = { dev: (yield* addresses).n1 }
    const real = (path: string) =>
      NodeRaft.layer(SeatsV0, { nodeId: "dev", members, directory: path, config })
    const [ofReal, ofDev] = [join(directory, "real"), join(directory, "dev")]
    yield* Effect.provide(
      SeatsV0.use((seats) => seats.Sell({ seat: 1 })),
      real(ofReal)
    )
    const files = readdirSync(ofReal)
    for (const path of [ofReal, directory])
      assert.include(yield* refusal(dev(named("a"), { directory: path })), "belongs to a real cluster")
    assert.deepStrictEqual(readdirSync(ofReal), files)

    yield* startAndStop(dev(SeatsV0, { directory: ofDev }))
    assert.include(yield* refusal(real(ofDev)), "it contains dev-data")
  })
)

it.live("wrong options, a damaged store and foreign files move nothing", () =>
  Effect.gen(function* () {
    const { dev, directory, list } = yield* setUp
    yield* startAndStop(dev(named("a")))
    assert.include(yield* refusal(dev([named("b"), named("b")])), "is in the list twice")
    assert.include(yield* refusal(dev(named("b"), { http: "0.0.0.0:0" })), "a loopback address")
    assert.include(yield* refusal(dev(named("b"), { directory: 1 as never })), "directory: ")
    assert.include(yield* refusal(dev(named("b"), { members: {} } as never)), "members: unknown option")

    mkdirSync(join(directory, "dev-data.3"))
    writeFileSync(join(directory, "dev-data.3", "diary.txt"), "")
    assert.include(yield* refusal(dev(named("b"))), "it contains diary.txt")
    writeFileSync(join(directory, "dev-data", "notes.txt"), "")
    assert.include(yield* refusal(dev(named("b"))), "it contains notes.txt")
    writeFileSync(join(directory, "dev-data", "store.identity"), "?")
    assert.include(yield* refusal(dev(named("b"))), "is damaged")
    assert.deepStrictEqual(list(), ["dev-data", "dev-data.3"])
  })
)

it.live("the node waits for a directory or port that is released, and fails if they stay in use", () =>
  Effect.gen(function* () {
    const [first, second] = [yield* setUp, yield* setUp]
    const http = (yield* addresses).n1
    const previous = yield* Scope.fork(yield* Effect.scope)
    yield* Layer.buildWithScope(first.dev(SeatsV0, { http }), previous)
    const rivals = [first.dev(SeatsV0), second.dev(SeatsV0, { http })]

    const [ofDirectory, ofPort] = yield* Effect.forEach(rivals, (rival) => Effect.flip(startAndStop(rival)), {
      concurrency: 2
    })
    assert.match(ofDirectory!.stack!, /^[^\n]*is in use by node dev[^\n]*$/)
    assert.match(ofPort!.stack!, /^[^\n]*the address is in use[^\n]*$/)

    const waiting = yield* Effect.forkChild(Effect.all(rivals.map(startAndStop), { concurrency: 2 }))
    yield* Effect.sleep("300 millis")
    yield* Scope.close(previous, Exit.void)
    yield* Fiber.join(waiting)
    assert.deepStrictEqual([first.list(), second.list()], [["dev-data"], ["dev-data"]])
  })
)

it.live("a filter that rejects a command in the log moves the data aside", () =>
  Effect.gen(function* () {
    const { dev, resets } = yield* setUp
    const withLimit = (limit: number) =>
      StateMachine.Service<object>()("a", {
        state: Schema.Int,
        initial: 0,
        commands: {
          Add: {
            payload: { by: Schema.Int.check(Schema.makeFilter((by) => by <= limit)) },
            apply: (total, { by }) => ({ state: total + by })
          }
        }
      })
    const [Loose, Strict] = [withLimit(10), withLimit(1)]
    yield* Effect.provide(
      Loose.use((counter) => counter.Add({ by: 5 })),
      dev(Loose)
    )
    const total = yield* Effect.provide(
      Strict.use((counter) => counter.state()),
      dev(Strict)
    )
    assert.strictEqual(total, 0)
    assert.match(resets.join(), /the code fails on the entry at index \d+/)
  })
)
