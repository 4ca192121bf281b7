/**
 * Tests rolling upgrades of an in-memory state machine with a large state, which takes time and memory to
 * migrate. The three nodes are real processes of `large-upgrade/node.ts`, with the default timeouts. The
 * state is a map of files, and `large-upgrade/Files.ts` defines its versions 0 and 1. Once all nodes run the
 * new code, they _switch_ to version 1 at the same log entry.
 */
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Shell from "../support/Shell.ts"
import { Files, FilesV0 } from "./large-upgrade/Files.ts"

const nodeNumbers = [1, 2, 3]

/** The size of one command while the state is filled. It is small enough not to delay the heartbeats. */
const filesPerCommand = 2000

type Environment = Readonly<Record<string, string>>

/**
 * Starts three nodes of version 0 with the environment variables `env`, and adds `count` files with the ids
 * from 0 on. Returns a client for each version, and the function that upgrades the nodes.
 */
const startFilled = Effect.fnUntraced(function* (count: number, nameLength: number, env: Environment) {
  // No example is installed: this only reserves a directory and a range of ports. `address` takes an offset
  // in that range.
  const { address, directory, untilReady } = yield* Examples.install([])
  const members = Object.fromEntries(nodeNumbers.map((number) => [`n${number}`, address(number)]))
  const running = new Map<number, Command.Running>()

  const start = Effect.fnUntraced(function* (number: number, version: 0 | 1, extraEnv: Environment = {}) {
    const options = {
      nodeId: `n${number}`,
      members,
      directory: NodePath.join(directory, `n${number}`),
      http: address(100 + number),
      clients: address(200 + number)
    }
    const node = yield* Command.start([`${version}`, JSON.stringify(options)], "", {
      program: NodePath.join(import.meta.dirname, "large-upgrade/node.ts"),
      env: { ...env, ...extraEnv }
    })
    running.set(number, node)
  })

  /**
   * Restarts one node after the other with version 1 and `extraEnv`, and waits for at most a minute until all
   * have switched.
   */
  const upgrade = Effect.fnUntraced(function* (extraEnv: Environment) {
    for (const number of nodeNumbers) {
      yield* Shell.kill([running.get(number)!], "SIGTERM")
      yield* start(number, 1, extraEnv)
      // After the last restart, the timed wait below begins at once.
      if (number !== nodeNumbers.at(-1)) yield* untilReady(number)
    }
    const hasSwitched = (node: Command.Running) => /switched to version 1/.test(node.stdout() + node.stderr())
    const switched = Command.until(Effect.sync(() => Array.from(running.values()).every(hasSwitched)))
    const [took] = yield* Effect.timed(Effect.timeout(switched, "1 minute"))
    yield* Command.note(`all nodes have switched ${took.toString()} after the last restart`)
  })

  for (const number of nodeNumbers) yield* start(number, 0)
  for (const number of nodeNumbers) yield* untilReady(number)
  const clientOptions = {
    endpoints: nodeNumbers.map((number) => address(200 + number)),
    timeout: "1 minute"
  } as const
  const oldClient = Context.get(yield* Layer.build(NodeRaft.layerClient(FilesV0, clientOptions)), FilesV0)
  const newClient = Context.get(yield* Layer.build(NodeRaft.layerClient(Files, clientOptions)), Files)
  for (let firstId = 0; firstId < count; firstId += filesPerCommand)
    yield* oldClient.Add({ firstId, count: filesPerCommand, nameLength })
  return { newClient, oldClient, upgrade }
})

Command.scenario(
  "a large state is upgraded under writes, and loses no file, although its migration blocks for two seconds",
  () =>
    Effect.gen(function* () {
      const count = scaled(50) * filesPerCommand
      const nameLength = 8
      const { newClient, oldClient, upgrade } = yield* startFilled(count, nameLength, {})

      // A client of the old version keeps adding files. If one of its writes fails, so does the test.
      const acknowledgedIds: Array<number> = []
      let isOver = false
      const writeOne = Effect.gen(function* () {
        const firstId = count + acknowledgedIds.length
        yield* oldClient.Add({ firstId, count: 1, nameLength })
        acknowledgedIds.push(firstId)
      })
      const writer = yield* writeOne.pipe(
        Effect.delay("20 millis"),
        Effect.repeat({ until: () => isOver }),
        Effect.forkScoped
      )

      // The migration blocks the event loop for much longer than an election timeout.
      yield* upgrade({ BLOCK_MILLIS: "2000" })
      isOver = true
      yield* Fiber.join(writer)

      expect(acknowledgedIds.length).toBeGreaterThan(0)
      expect(yield* newClient.Missing({ ids: acknowledgedIds })).toEqual([])
      expect(yield* newClient.Count()).toBe(count + acknowledgedIds.length)
    })
)

Command.scenario("a state of 25 MB is upgraded while the application holds 55 % of the heap", () =>
  Effect.gen(function* () {
    // 50,000 names of 500 bytes are 25 MB.
    const count = 50_000
    const nameLength = 500
    const heapMebibytes = 512
    const { newClient, upgrade } = yield* startFilled(count, nameLength, {
      NODE_OPTIONS: `--max-old-space-size=${heapMebibytes}`
    })
    // The leader first tries the upgrade on a copy of the state, and only if it finds enough free heap for
    // that.
    yield* upgrade({ CACHE_MEBIBYTES: `${Math.ceil(0.55 * heapMebibytes)}` })
    expect(yield* newClient.Count()).toBe(count)
  })
)
