/**
 * In memory, a handler that is edited without a new version changes no acknowledged result, and the same fix
 * as a version rolls out.
 */
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { banks, type Binary } from "./banks/Banks.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Shell from "../support/Shell.ts"

const makeCluster = Effect.fnUntraced(function* (numbers: ReadonlyArray<number>) {
  const { address, directory, untilReady } = yield* Examples.install([])
  const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))
  const running = new Map<number, Command.Running>()

  /** Returns "ready", or the exit code of a node that ends before that. */
  const start = Effect.fnUntraced(function* (n: number, binary: Binary) {
    const options = {
      nodeId: `n${n}`,
      members,
      directory: NodePath.join(directory, `n${n}`),
      http: address(100 + n),
      clients: address(200 + n)
    }
    const node = yield* Command.start([binary, JSON.stringify(options)], "", {
      program: NodePath.join(import.meta.dirname, "banks/node.ts"),
      env: { NODE_COMPILE_CACHE: Command.compileCache }
    })
    running.set(n, node)
    return yield* Effect.raceFirst(Effect.as(untilReady(n), "ready"), node.ended)
  })
  const startAll = (binary: Binary) =>
    Effect.forEach(numbers, (n) => start(n, binary), { concurrency: "unbounded" })
  const stop = (n: number, signal: NodeJS.Signals) =>
    Effect.suspend(() => Shell.kill([running.get(n)!], signal))

  const Bank = banks.original
  const endpoints = numbers.map((n) => address(200 + n))
  const bank = Context.get(
    yield* Layer.build(NodeRaft.layerClient(Bank, { endpoints, timeout: "1 minute" })),
    Bank
  )
  const outputOf = (n: number) => running.get(n)!.stdout() + running.get(n)!.stderr()
  return { bank, outputOf, start, startAll, stop }
})

const expectRefusal = (output: string) => {
  expect(output).toMatch(/HistoryChanged|RaftError/)
  expect(output).toMatch(/test\/Bank.*version/)
  expect(output).not.toMatch(/^\s+at /m)
}

/** One node that has taken three deposits of 10, and was then stopped. */
const stoppedNode = Effect.gen(function* () {
  const cluster = yield* makeCluster([1])
  expect(yield* cluster.start(1, "original")).toBe("ready")
  yield* Effect.replicateEffect(cluster.bank.Deposit({ amount: 10 }), 3)
  yield* cluster.stop(1, "SIGTERM")
  return cluster
})

Command.scenario(
  "one node refuses an edited handler after a clean stop, and the previous binary starts",
  () =>
    Effect.gen(function* () {
      const { bank, outputOf, start } = yield* stoppedNode
      expect(yield* start(1, "edited")).toBe(5)
      expectRefusal(outputOf(1))
      expect(yield* start(1, "original")).toBe("ready")
      expect(yield* bank.Balance()).toBe(30)
    })
)

const numbers = [1, 2, 3]
const ready = numbers.map(() => "ready")

/** Three nodes, and a client that deposits 10 again and again. The test fails if a deposit does. */
const underTraffic = Effect.gen(function* () {
  const cluster = yield* makeCluster(numbers)
  expect(yield* cluster.startAll("original")).toEqual(ready)
  /** By how much each acknowledged balance was above the one before. */
  const gains: Array<number> = []
  let balance = 0
  let isOver = false
  const traffic = yield* cluster.bank.Deposit({ amount: 10 }).pipe(
    Effect.map((next) => {
      gains.push(next - balance)
      balance = next
    }),
    Effect.delay("20 millis"),
    Effect.repeat({ until: () => isOver }),
    Effect.forkScoped
  )
  const until = (holds: () => boolean) =>
    Effect.raceFirst(Command.until(Effect.sync(holds)), Fiber.join(traffic))
  const awaitDeposits = Effect.flatMap(
    Effect.sync(() => gains.length + 5),
    (count) => until(() => gains.length >= count)
  )
  /**
   * Restarts one node after the other, until one does not become ready. Returns what `start` has for each.
   */
  const roll = Effect.fnUntraced(function* (binary: Binary, signal: NodeJS.Signals) {
    const outcomes: Array<string | number> = []
    for (const n of numbers) {
      yield* cluster.stop(n, signal)
      yield* awaitDeposits
      outcomes.push(yield* cluster.start(n, binary))
      if (outcomes.at(-1) !== "ready") break
    }
    return outcomes
  })
  /** Ends the traffic. Returns the gains, without repetitions. */
  const finish = Effect.gen(function* () {
    isOver = true
    yield* Fiber.join(traffic)
    expect(yield* cluster.bank.Balance()).toBe(balance)
    return gains.filter((gain, at) => gain !== gains[at - 1])
  })
  yield* awaitDeposits
  return { ...cluster, awaitDeposits, awaitFee: until(() => gains.includes(9)), finish, roll }
})

Command.scenario(
  "an edited handler in memory stops a rolling restart, with clean stops and with kill -9",
  () =>
    Effect.gen(function* () {
      const { awaitDeposits, finish, outputOf, roll, start } = yield* underTraffic
      for (const signal of ["SIGTERM", "SIGKILL"] as const) {
        expect(yield* roll("edited", signal)).toEqual([5])
        expectRefusal(outputOf(1))
        yield* awaitDeposits
        expect(yield* start(1, "original")).toBe("ready")
      }
      expect(yield* finish).toEqual([10])
    })
)

Command.scenario("a refactoring and a fix roll out, and then all nodes start at once", () =>
  Effect.gen(function* () {
    const { awaitFee, finish, roll, startAll, stop } = yield* underTraffic
    expect(yield* roll("refactored", "SIGKILL")).toEqual(ready)
    expect(yield* roll("versioned", "SIGTERM")).toEqual(ready)
    yield* awaitFee
    yield* Effect.all([stop(1, "SIGKILL"), stop(2, "SIGTERM"), stop(3, "SIGKILL")], { concurrency: 3 })
    expect(yield* startAll("versioned")).toEqual(ready)
    expect(yield* finish).toEqual([10, 9])
  })
)
