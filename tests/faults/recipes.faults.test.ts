/**
 * Tests the example programs of the folder examples/recipes, each as three real processes whose leader is
 * killed or suspended.
 *
 * - `flags` stores feature flags, which other programs can follow and set.
 * - `ticks` runs a task on the leader, in numbered _turns_, one every half second. It prints each turn that
 *   it begins.
 *
 * In both, a leader prints its fencing _token_, a number that grows with each new leader. That is how the
 * tests find the leader.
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

/** All matches of the pattern in what the processes have printed so far. */
const printed = (processes: ReadonlyArray<Running>, pattern: RegExp) =>
  processes.flatMap((process) => Array.from(process.stdout().matchAll(pattern)))

/** The option that lets a client wait longer than by default, for nodes that start on a busy host. */
const longTimeout = { timeout: "2 minutes" } as const

/** The highest token that this process has printed, or 0 if it has never been the leader. */
const tokenOf = (process: Running) =>
  Math.max(0, ...printed([process], /token (\d+)/g).map(([, token]) => Number(token)))

// The distances of the three nodes' ports from the base port, as in examples/recipes/nodeOptions.ts.
const peerPortOffsets = [1, 2, 3]
const clientPortOffsets = [11, 12, 13]

/** Starts three nodes of a recipe, and does not wait until they are ready. */
const startCluster = Effect.fnUntraced(function* (recipe: string) {
  const directory = yield* temporaryDirectory
  const portOffsets = [...peerPortOffsets, ...clientPortOffsets]
  const base = yield* Effect.orDie(Ports.reserve((from) => portOffsets.map((offset) => from + offset)))
  /** Every process that was started, including those that were killed. */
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
    endpoints: clientPortOffsets.map((offset) => `127.0.0.1:${base + offset}`),
    processes,
    startNode,
    /**
     * Waits until a process has printed a higher token, and returns that process. 0 finds the first leader.
     */
    leaderAfter: Effect.fnUntraced(function* (token: number) {
      const find = () => processes.find((process) => tokenOf(process) > token)
      yield* until(Effect.sync(() => find() !== undefined))
      return find()!
    })
  }
})

scenario(
  "flags: a subscriber sees the values of a flag in order, up to the latest, although the leader is killed twice",
  () =>
    Effect.gen(function* () {
      const { directory, endpoints, leaderAfter, startNode } = yield* startCluster("flags")
      const flags = Context.get(
        yield* Layer.build(NodeRaft.layerClient(Flags, { endpoints, ...longTimeout })),
        Flags
      )
      const subscriber = yield* startExample(directory, "examples/recipes/flags/follow.ts", endpoints)
      yield* subscriber.waitForOutput(/the flags are {}/)

      /**
       * The revision of the flag "count". Each write demands it, so a lost or repeated write causes a
       * `Conflict`.
       */
      let ifRevision = 0
      /** Sets the flag "count" to each number from `from` to `to`. */
      const setCounts = Effect.fnUntraced(function* (from: number, to: number) {
        for (let value = from; value <= to; value++)
          ifRevision = yield* flags.Set({ key: "count", value, ifRevision })
      })

      // Count to 200, and kill two leaders on the way. The first is restarted, so that a majority remains.
      const leader = yield* leaderAfter(0)
      yield* setCounts(1, 50)
      yield* kill(leader)
      yield* setCounts(51, 100)
      yield* startNode(leader.nodeId)
      const next = yield* leaderAfter(tokenOf(leader))
      yield* setCounts(101, 150)
      yield* kill(next)
      yield* setCounts(151, 200)

      // The subscriber may skip values, but it never repeats one or goes back.
      yield* subscriber.waitForOutput(/"count":{"value":200,/)
      const counts = printed([subscriber], /"count":{"value":(\d+),/g).map(([, value]) => Number(value))
      const ascendingWithoutRepeats = Array.from(new Set(counts)).toSorted((a, b) => a - b)
      expect(counts).toEqual(ascendingWithoutRepeats)

      // Another program creates a second flag. A write that expects that flag not to exist (revision 0) then
      // fails.
      yield* startExample(directory, "examples/recipes/flags/toggle.ts", ["dark-mode", ...endpoints])
      yield* subscriber.waitForOutput(/"dark-mode":{"value":true/)
      const conflict = yield* Effect.flip(flags.Set({ key: "dark-mode", value: true, ifRevision: 0 }))
      expect(conflict).toMatchObject({ _tag: "Conflict" })
    })
)

scenario("ticks: no turn is begun twice, although the leader is suspended and the next one is killed", () =>
  Effect.gen(function* () {
    const { endpoints, leaderAfter, processes } = yield* startCluster("ticks")
    const suspended = yield* leaderAfter(0)
    yield* suspended.waitForOutput(/turn 3 /)
    const staleToken = tokenOf(suspended)
    /** The numbers of all turns that any process has begun. */
    const turns = () => printed(processes, /^turn (\d+) of/gm).map(([, turn]) => Number(turn))
    const awaitMoreTurns = (more: number) =>
      Effect.suspend(() => {
        const count = turns().length + more
        return until(Effect.sync(() => turns().length >= count))
      })

    // Suspend the leader for about four seconds: an election, and seven turns of the next leader.
    suspended.kill("SIGSTOP")
    const next = yield* leaderAfter(staleToken)
    yield* awaitMoreTurns(7)
    suspended.kill("SIGCONT")

    // Imitate a command of the suspended leader that arrives late. If its token did not get it refused, it
    // would set the turn back to 1, and the third leader would repeat turns.
    const ticks = Context.get(
      yield* Layer.build(NodeRaft.layerClient(Ticks, { endpoints, ...longTimeout })),
      Ticks
    )
    const error = yield* Effect.flip(ticks.Begin({ turn: 1 }, { token: staleToken }))
    expect(error.reason._tag).toBe("StaleToken")

    // The third leader continues from the stored turn.
    yield* kill(next)
    yield* leaderAfter(tokenOf(next))
    yield* awaitMoreTurns(3)
    expect(new Set(turns()).size).toBe(turns().length)
  })
)
