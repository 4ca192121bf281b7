/**
 * Tests what the development node of `NodeRaft.layerDev` does with its directory.
 *
 * The node keeps its data in the subdirectory `dev-data`. If the developer has edited the code so that it no
 * longer fits that data, the node _moves the data aside_: it renames `dev-data` to `dev-data.1`, logs why,
 * and starts empty. Older copies become `dev-data.2` and `dev-data.3`.
 *
 * The nodes run in this process, with real files. To imitate an edit, a test stops the node, and starts it
 * with a different state machine. tests/docs/dev-loop.e2e.test.ts makes real edits under `node --watch`.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as HashSet from "effect/HashSet"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { mkdirSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as NodeRaft from "../src/NodeRaft.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import { Seats, SeatsV0 } from "../../../tests/support/fixtures/SeatVersions.ts"

/** A state machine of which only the name matters. */
const machineNamed = (name: string) =>
  StateMachine.Service<object>()(name, {
    state: Schema.Int,
    initial: 0,
    commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
  })

const config = LongTimeouts.soleConfig

/** Makes an empty directory for development nodes, and the helpers that belong to it. */
const setUp = Effect.map(temporaryDirectory, (directory) => {
  const logs = LogCapture.make()
  /** The layer of a development node. It uses `directory`, unless the options name another one. */
  const devNode = <const M extends StateMachine.Machines>(machines: M, options?: NodeRaft.DevOptions) =>
    NodeRaft.layerDev(machines, { directory, http: "127.0.0.1:0", config, ...options }).pipe(
      Layer.provide(logs.layer)
    )
  const listDirectory = () => readdirSync(directory).toSorted()
  /** The log lines in which these nodes have said that they moved the data aside. */
  const resetLines = () => logs.lines.filter((line) => line.startsWith("Starting empty"))
  return { devNode, directory, listDirectory, resetLines }
})

const startAndStop = <A, E>(layer: Layer.Layer<A, E>) => Effect.provide(Effect.void, layer)

/** Expects that the node fails to start, and returns the message of its error. */
const refusalOf = <A, E extends Error>(layer: Layer.Layer<A, E>) =>
  Effect.map(Effect.flip(startAndStop(layer)), ({ message }) => message)

describe("a development node whose code has been edited", () => {
  it.live(
    "a rebuild that drops an AUTOINCREMENT counter is refused even without rows, and the data stays",
    () =>
      Effect.gen(function* () {
        const { devNode, resetLines } = yield* setUp
        const create = (table: string) => `CREATE TABLE ${table} (id INTEGER PRIMARY KEY AUTOINCREMENT);`
        const rebuild = `${create("next")} INSERT INTO next SELECT * FROM orders;
        DROP TABLE orders; ALTER TABLE next RENAME TO orders`
        const orders = (...later: ReadonlyArray<string>) =>
          SqlMachine.Service<object>()("test/Orders", { migrations: [create("orders"), ...later] })

        yield* startAndStop(devNode(orders()))
        assert.include(yield* refusalOf(devNode(orders(rebuild))), "without its AUTOINCREMENT counter")
        assert.deepStrictEqual(resetLines(), [])
      })
  )

  it.live("adding a version keeps the data, and removing it again makes the node start empty", () =>
    Effect.gen(function* () {
      const { devNode, resetLines } = yield* setUp
      yield* Effect.provide(
        SeatsV0.use((seats) => Effect.andThen(seats.Sell({ seat: 1 }), seats.Sell({ seat: 2 }))),
        devNode(SeatsV0)
      )

      // `Seats` is version 1 of `SeatsV0`.
      const upgraded = yield* Effect.provide(
        Seats.use((seats) => Effect.andThen(seats.Refund({ seat: 1 }), seats.state())),
        devNode(Seats)
      )
      assert.deepStrictEqual(Array.from(upgraded.sold), [2])
      assert.deepStrictEqual(resetLines(), [])

      // Go back to version 0, which cannot read the upgraded data.
      const { sold } = yield* Effect.provide(
        SeatsV0.use((seats) => seats.state()),
        devNode(SeatsV0)
      )
      assert.strictEqual(HashSet.size(sold), 0)
      assert.match(
        resetLines().join(),
        /the data has version 1 of test\/Seats, but the code supports only version 0/
      )
    })
  )

  it.live(
    "dropping or renaming a state machine moves the data aside, and the last three copies are kept",
    () =>
      Effect.gen(function* () {
        const { devNode, directory, listDirectory, resetLines } = yield* setUp
        yield* startAndStop(devNode([machineNamed("a"), machineNamed("b")]))
        // Four edits: the first drops b, and the others rename the remaining state machine.
        for (const name of ["a", "c", "d", "e"]) yield* startAndStop(devNode(machineNamed(name)))
        assert.deepStrictEqual(listDirectory(), ["dev-data", "dev-data.1", "dev-data.2", "dev-data.3"])
        assert.strictEqual(
          resetLines()[0],
          "Starting empty, because the directory has data of the state machine b, but this node runs a. " +
            `The old data is in ${join(directory, "dev-data.1")}`
        )

        // The first copy, with a and b, has been deleted, so the oldest is now the one with only a. To find
        // out what it contains, start an ordinary node on it: the refusal names the state machines in the
        // data.
        const onOldestCopy = {
          nodeId: "dev",
          members: { dev: "127.0.0.1:1" },
          listen: "127.0.0.1:0",
          directory: join(directory, "dev-data.3")
        }
        assert.include(
          yield* refusalOf(NodeRaft.layer(machineNamed("e"), onOldestCopy)),
          "it has data of the state machine a,"
        )
      })
  )

  it.live("tightening a Schema's filter so that it rejects a command in the log moves the data aside", () =>
    Effect.gen(function* () {
      const { devNode, listDirectory, resetLines } = yield* setUp
      // The node cannot compare the code of two filters, so it notices this edit only when it replays its
      // log.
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
      const Loose = withLimit(10)
      const Strict = withLimit(1)

      yield* Effect.provide(
        Loose.use((counter) => counter.Add({ by: 5 })),
        devNode(Loose)
      )
      const total = yield* Effect.provide(
        Strict.use((counter) => counter.state()),
        devNode(Strict)
      )
      assert.strictEqual(total, 0)
      assert.match(resetLines().join(), /the code fails on the entry at index \d+/)
      assert.deepStrictEqual(listDirectory(), ["dev-data", "dev-data.1"])
    })
  )
})

describe("a development node that cannot start", () => {
  it.live("a real node and a development node refuse each other's directory", () =>
    Effect.gen(function* () {
      const { devNode, directory } = yield* setUp
      // The real node has the same id as a development node, so the ids cannot be the reason for a refusal.
      const members = { dev: (yield* addresses).n1 }
      const realNode = (path: string) =>
        NodeRaft.layer(SeatsV0, { nodeId: "dev", members, directory: path, config })
      const realDirectory = join(directory, "real")
      const devDirectory = join(directory, "dev")

      yield* Effect.provide(
        SeatsV0.use((seats) => seats.Sell({ seat: 1 })),
        realNode(realDirectory)
      )
      const filesBefore = readdirSync(realDirectory)
      // The development node refuses both the real node's directory and its parent, and leaves the files
      // alone.
      for (const path of [realDirectory, directory])
        assert.include(
          yield* refusalOf(devNode(machineNamed("a"), { directory: path })),
          "belongs to a real cluster"
        )
      assert.deepStrictEqual(readdirSync(realDirectory), filesBefore)

      yield* startAndStop(devNode(SeatsV0, { directory: devDirectory }))
      assert.include(yield* refusalOf(realNode(devDirectory)), "it contains dev-data")
    })
  )

  it.live("a start that fails on invalid options, unknown files or a damaged store moves no data aside", () =>
    Effect.gen(function* () {
      const { devNode, directory, listDirectory } = yield* setUp
      // The data belongs to a. Each start below has b instead, which would normally move the data aside.
      yield* startAndStop(devNode(machineNamed("a")))

      // Invalid options.
      assert.include(
        yield* refusalOf(devNode([machineNamed("b"), machineNamed("b")])),
        "is in the list twice"
      )
      assert.include(
        yield* refusalOf(devNode(machineNamed("b"), { http: "0.0.0.0:0" })),
        "a loopback address"
      )
      // A caller in JavaScript can pass options that the types forbid.
      const withUnchecked = (options: object) => devNode(machineNamed("b"), options as NodeRaft.DevOptions)
      assert.include(yield* refusalOf(withUnchecked({ directory: 1 })), "directory: ")
      assert.include(yield* refusalOf(withUnchecked({ members: {} })), "members: unknown option")

      // An unknown file in the place of the oldest copy, and then in the data itself.
      mkdirSync(join(directory, "dev-data.3"))
      writeFileSync(join(directory, "dev-data.3", "diary.txt"), "")
      assert.include(yield* refusalOf(devNode(machineNamed("b"))), "it contains diary.txt")
      writeFileSync(join(directory, "dev-data", "notes.txt"), "")
      assert.include(yield* refusalOf(devNode(machineNamed("b"))), "it contains notes.txt")

      // A damaged store.
      writeFileSync(join(directory, "dev-data", "store.identity"), "?")
      assert.include(yield* refusalOf(devNode(machineNamed("b"))), "is damaged")

      assert.deepStrictEqual(listDirectory(), ["dev-data", "dev-data.3"])
    })
  )

  it.live("a node fails if its directory or port stays in use, but starts if it is released soon", () =>
    Effect.gen(function* () {
      const first = yield* setUp
      const second = yield* setUp
      const http = (yield* addresses).n1
      const previousNode = yield* Scope.fork(yield* Effect.scope)
      yield* Layer.buildWithScope(first.devNode(SeatsV0, { http }), previousNode)
      const withSameDirectory = first.devNode(SeatsV0)
      const withSamePort = second.devNode(SeatsV0, { http })
      const rivals = [withSameDirectory, withSamePort]

      // While the previous node keeps running, both rivals give up after 3 seconds. Each error's `stack` must
      // be a single line, because a stack trace would only distract the developer from the message.
      const [directoryError, portError] = yield* Effect.forEach(
        rivals,
        (rival) => Effect.flip(startAndStop(rival)),
        { concurrency: 2 }
      )
      assert.match(directoryError!.stack!, /^[^\n]*is in use by node dev[^\n]*$/)
      assert.match(portError!.stack!, /^[^\n]*the address is in use[^\n]*$/)

      // If it stops while they are waiting, both start, and neither moves any data aside.
      const waiting = yield* Effect.forkChild(Effect.all(rivals.map(startAndStop), { concurrency: 2 }))
      yield* Effect.sleep("300 millis")
      yield* Scope.close(previousNode, Exit.void)
      yield* Fiber.join(waiting)
      assert.deepStrictEqual([first.listDirectory(), second.listDirectory()], [["dev-data"], ["dev-data"]])
    })
  )
})

it.live("a development node fails the command that stores an undeclared field, and names the field", () =>
  Effect.gen(function* () {
    class Payments extends StateMachine.Service<Payments>()("test/Payments", {
      state: Schema.Array(Schema.Struct({ cents: Schema.Int })),
      initial: [],
      commands: {
        Pay: {
          payload: { cents: Schema.Int, currency: Schema.optional(Schema.String) },
          apply: (payments, payment) => ({ state: [...payments, { ...payment }] })
        }
      }
    }) {}
    const { devNode, resetLines } = yield* setUp
    const pay = Payments.use(
      Effect.fnUntraced(function* (payments) {
        yield* payments.Pay({ cents: 1 })
        const error = yield* Effect.flip(payments.Pay({ cents: 2, currency: "JPY" }))
        assert.match(error.message, /state\[\d]\.currency is "JPY" after Pay, but undefined after a snapshot/)
        // Only the command that has caused the loss fails.
        yield* payments.Pay({ cents: 3 })
      })
    )
    yield* Effect.provide(pay, devNode(Payments))

    // The check changes no state, so the data still fits after a restart.
    yield* Effect.provide(pay, devNode(Payments))
    assert.deepStrictEqual(resetLines(), [])
  })
)
