/** Rolling upgrades of a large in-memory state, on three processes with the default timeouts. */
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Shell from "../support/Shell.ts"
import { Files, FilesV0 } from "./large-upgrade/Files.ts"

const numbers = [1, 2, 3]

/** The size of one command while the state is filled. It is small enough not to delay the heartbeats. */
const filesPerCommand = 2000

type Environment = Readonly<Record<string, string>>

/** Starts three nodes of version 0, and adds `count` files. */
const startFilled = Effect.fnUntraced(function* (count: number, nameLength: number, env: Environment) {
  const { address, directory, untilReady } = yield* Examples.install([])
  const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))
  const running = new Map<number, Command.Running>()

  const start = Effect.fnUntraced(function* (n: number, version: 0 | 1, more: Environment = {}) {
    const options = {
      nodeId: `n${n}`,
      members,
      directory: NodePath.join(directory, `n${n}`),
      http: address(100 + n),
      clients: address(200 + n)
    }
    const node = yield* Command.start([`${version}`, JSON.stringify(options)], "", {
      program: NodePath.join(import.meta.dirname, "large-upgrade/node.ts"),
      env: { NODE_COMPILE_CACHE: Command.compileCache, ...env, ...more }
    })
    running.set(n, node)
  })

  /**
   * Restarts one node after the other with version 1, and waits for at most a minute until all have switched.
   */
  const upgrade = Effect.fnUntraced(function* (more: Environment) {
    for (const n of numbers) {
      yield* Shell.kill([running.get(n)!], "SIGTERM")
      yield* start(n, 1, more)
      if (n !== numbers.at(-1)) yield* untilReady(n)
    }
    const hasSwitched = (node: Command.Running) => /switched to version 1/.test(node.stdout() + node.stderr())
    const switched = Command.until(Effect.sync(() => Array.from(running.values()).every(hasSwitched)))
    const [took] = yield* Effect.timed(Effect.timeout(switched, "1 minute"))
    yield* Command.note(`all nodes have switched ${took.toString()} after the last restart`)
  })

  for (const n of numbers) yield* start(n, 0)
  for (const n of numbers) yield* untilReady(n)
  const clientOptions = { endpoints: numbers.map((n) => address(200 + n)), timeout: "1 minute" } as const
  const old = Context.get(yield* Layer.build(NodeRaft.layerClient(FilesV0, clientOptions)), FilesV0)
  const current = Context.get(yield* Layer.build(NodeRaft.layerClient(Files, clientOptions)), Files)
  for (let firstId = 0; firstId < count; firstId += filesPerCommand)
    yield* old.Add({ firstId, count: filesPerCommand, nameLength })
  return { current, old, upgrade }
})

Command.scenario(
  "300,000 items with a writer switch to a version whose migrate takes two seconds, and no write is lost",
  () =>
    Effect.gen(function* () {
      const count = 300_000
      const { current, old, upgrade } = yield* startFilled(count, 8, {})
      const acknowledged: Array<number> = []
      let isOver = false
      const writeOne = Effect.gen(function* () {
        const firstId = count + acknowledged.length
        yield* old.Add({ firstId, count: 1, nameLength: 8 })
        acknowledged.push(firstId)
      })
      const writer = yield* writeOne.pipe(
        Effect.delay("20 millis"),
        Effect.repeat({ until: () => isOver }),
        Effect.forkScoped
      )

      yield* upgrade({ BLOCK_MILLIS: "2000" })
      isOver = true
      yield* Fiber.join(writer)

      expect(acknowledged.length).toBeGreaterThan(0)
      expect(yield* current.Missing({ ids: acknowledged })).toEqual([])
      expect(yield* current.Count()).toBe(count + acknowledged.length)
    })
)

Command.scenario("a state of 25 MB is upgraded while the application holds 55 % of the heap", () =>
  Effect.gen(function* () {
    const count = 50_000
    const { current, upgrade } = yield* startFilled(count, 500, { NODE_OPTIONS: "--max-old-space-size=512" })
    yield* upgrade({ CACHE_MEBIBYTES: `${Math.ceil(0.55 * 512)}` })
    expect(yield* current.Count()).toBe(count)
  })
)
