/**
 * The programs of docs/guides/machines/recipes.md as three processes, whose leader is killed or suspended.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Flags } from "../../examples/recipes/flags/Flags.ts"
import { Ticks } from "../../examples/recipes/ticks/Ticks.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { type Running, scenario, startExample, temporaryDirectory, until } from "../support/Command.ts"

const kill = (process: Running) =>
  Effect.suspend(() => {
    process.kill("SIGKILL")
    return process.ended
  })

/** Everything with this pattern that the processes have printed. */
const printed = (processes: ReadonlyArray<Running>, pattern: RegExp) =>
  processes.flatMap((process) => Array.from(process.stdout().matchAll(pattern)))

/** Waits longer than by default for nodes that start while the machine has other things to do. */
const patient = { timeout: "2 minutes" } as const

/** A leader prints its token. */
const tokenOf = (process: Running) =>
  Math.max(0, ...printed([process], /token (\d+)/g).map(([, token]) => Number(token)))

/** Three nodes of a recipe. */
const cluster = Effect.fnUntraced(function* (recipe: string) {
  const directory = yield* temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve((from) => [1, 2, 3, 11, 12, 13].map((at) => from + at)))
  /** Every process that was started, with those that were killed. */
  const processes: Array<Running & { readonly nodeId: string }> = []
  const startNode = Effect.fnUntraced(function* (nodeId: string) {
    const process = yield* startExample(directory, `examples/recipes/${recipe}/main.ts`, [
      nodeId,
      String(base)
    ])
    processes.push({ ...process, nodeId })
  })
  yield* Effect.forEach(["n1", "n2", "n3"], startNode)
  return {
    directory,
    endpoints: [11, 12, 13].map((at) => `127.0.0.1:${base + at}`),
    processes,
    startNode,
    /** Waits for a leader with a higher token. */
    leaderAfter: Effect.fnUntraced(function* (token: number) {
      const find = () => processes.find((process) => tokenOf(process) > token)
      yield* until(Effect.sync(() => find() !== undefined))
      return find()!
    })
  }
})

scenario("flags: a subscriber gets newer flags up to the latest, while the leader is killed twice", () =>
  Effect.gen(function* () {
    const { directory, endpoints, leaderAfter, startNode } = yield* cluster("flags")
    const flags = Context.get(
      yield* Layer.build(NodeRaft.layerClient(Flags, { endpoints, ...patient })),
      Flags
    )
    const subscriber = yield* startExample(directory, "examples/recipes/flags/follow.ts", endpoints)
    yield* subscriber.waitForOutput(/the flags are {}/)

    let ifRevision = 0
    const setUpTo = Effect.fnUntraced(function* (from: number, to: number) {
      for (let value = from; value <= to; value++)
        ifRevision = yield* flags.Set({ key: "count", value, ifRevision })
    })
    const leader = yield* leaderAfter(0)
    yield* setUpTo(1, 50)
    yield* kill(leader)
    yield* setUpTo(51, 100)
    yield* startNode(leader.nodeId)
    const next = yield* leaderAfter(tokenOf(leader))
    yield* setUpTo(101, 150)
    yield* kill(next)
    yield* setUpTo(151, 200)

    yield* subscriber.waitForOutput(/"count":{"value":200,/)
    const counts = printed([subscriber], /"count":{"value":(\d+),/g).map(([, value]) => Number(value))
    expect(counts).toEqual(Array.from(new Set(counts)).toSorted((a, b) => a - b))

    yield* startExample(directory, "examples/recipes/flags/toggle.ts", ["dark-mode", ...endpoints])
    yield* subscriber.waitForOutput(/"dark-mode":{"value":true/)
    const conflict = yield* Effect.flip(flags.Set({ key: "dark-mode", value: true, ifRevision: 0 }))
    expect(conflict).toMatchObject({ _tag: "Conflict" })
  })
)

scenario("ticks: no turn is begun twice, while the leader is suspended and the next one killed", () =>
  Effect.gen(function* () {
    const { endpoints, leaderAfter, processes } = yield* cluster("ticks")
    const suspended = yield* leaderAfter(0)
    yield* suspended.waitForOutput(/turn 3 /)
    const token = tokenOf(suspended)
    const turns = () => printed(processes, /^turn (\d+) of/gm).map(([, turn]) => Number(turn))
    const begin = (more: number) =>
      Effect.suspend(() => {
        const count = turns().length + more
        return until(Effect.sync(() => turns().length >= count))
      })

    suspended.kill("SIGSTOP")
    const next = yield* leaderAfter(token)
    // With the election these are about four seconds.
    yield* begin(7)
    suspended.kill("SIGCONT")
    // A command of the suspended leader that arrives late. Without its token the third leader would repeat
    // turns.
    const ticks = Context.get(
      yield* Layer.build(NodeRaft.layerClient(Ticks, { endpoints, ...patient })),
      Ticks
    )
    const error = yield* Effect.flip(ticks.Begin({ turn: 1 }, { token }))
    expect(error.reason._tag).toBe("StaleToken")

    yield* kill(next)
    yield* leaderAfter(tokenOf(next))
    yield* begin(3)
    expect(new Set(turns()).size).toBe(turns().length)
  })
)
