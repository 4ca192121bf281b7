/**
 * Tests what happens when a new build changes a handler of an in-memory state machine. A restarted node
 * applies its log again, so an edited handler would change results that clients have already seen. The node
 * must refuse to start with it. The same change must roll out if it is declared as a new version of the state
 * machine.
 *
 * The nodes are real processes, which run a bank with one balance (`banks/Banks.ts`). A _binary_ is one build
 * of it:
 *
 * - `original` adds each deposit to the balance.
 * - `refactored` has different code with the same results.
 * - `edited` keeps a fee of 1 from each deposit, and declares no new version.
 * - `versioned` keeps the same fee, in a new version.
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

/** The exit code of a node whose state differs from that of its previous run, or of its peers. */
const stateDivergedCode = 5

const depositAmount = 10
const amountAfterFee = depositAmount - 1

/** Plans a cluster of the nodes with these numbers, and makes a client, `bank`. It starts no node yet. */
const makeCluster = Effect.fnUntraced(function* (numbers: ReadonlyArray<number>) {
  // This only reserves a directory and a range of ports. `address` takes an offset into that range.
  const { address, directory, untilReady } = yield* Examples.install([])
  const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))
  /** The latest process of each node, even if it has ended. */
  const running = new Map<number, Command.Running>()

  /** Starts node `n`. Returns "ready" once it is ready, or its exit code if it ends before that. */
  const start = Effect.fnUntraced(function* (n: number, binary: Binary) {
    const options = {
      nodeId: `n${n}`,
      members,
      directory: NodePath.join(directory, `n${n}`),
      http: address(100 + n),
      clients: address(200 + n)
    }
    const node = yield* Command.start([binary, JSON.stringify(options)], "", {
      program: NodePath.join(import.meta.dirname, "banks/node.ts")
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

/**
 * Asserts that a node's output names the error and the state machine, mentions a version, and has no stack
 * trace.
 */
const expectRefusal = (output: string) => {
  expect(output).toMatch(/HistoryChanged|RaftError/)
  expect(output).toMatch(/test\/Bank.*version/)
  expect(output).not.toMatch(/^\s+at /m)
}

/** One node that has taken three deposits, and was then stopped. */
const stoppedNode = Effect.gen(function* () {
  const cluster = yield* makeCluster([1])
  expect(yield* cluster.start(1, "original")).toBe("ready")
  yield* Effect.replicateEffect(cluster.bank.Deposit({ amount: depositAmount }), 3)
  yield* cluster.stop(1, "SIGTERM")
  return cluster
})

Command.scenario(
  "a single node refuses to start with an edited handler after a clean stop, and starts again with the original one",
  () =>
    Effect.gen(function* () {
      const { bank, outputOf, start } = yield* stoppedNode
      expect(yield* start(1, "edited")).toBe(stateDivergedCode)
      expectRefusal(outputOf(1))
      expect(yield* start(1, "original")).toBe("ready")
      expect(yield* bank.Balance()).toBe(3 * depositAmount)
    })
)

const numbers = [1, 2, 3]
const allReady = numbers.map(() => "ready")

/** Three nodes, and a client that deposits again and again. The test fails if a deposit does. */
const underTraffic = Effect.gen(function* () {
  const cluster = yield* makeCluster(numbers)
  expect(yield* cluster.startAll("original")).toEqual(allReady)
  /** The _gain_ of each acknowledged deposit: by how much it has raised the balance. */
  const gains: Array<number> = []
  let balance = 0
  let isOver = false
  const traffic = yield* cluster.bank.Deposit({ amount: depositAmount }).pipe(
    Effect.map((next) => {
      gains.push(next - balance)
      balance = next
    }),
    Effect.delay("20 millis"),
    Effect.repeat({ until: () => isOver }),
    Effect.forkScoped
  )
  /** Waits until `holds` returns true. Fails if a deposit fails first. */
  const until = (holds: () => boolean) =>
    Effect.raceFirst(Command.until(Effect.sync(holds)), Fiber.join(traffic))
  /** Waits for five more deposits, which shows that the cluster works. */
  const awaitDeposits = Effect.flatMap(
    Effect.sync(() => gains.length + 5),
    (count) => until(() => gains.length >= count)
  )
  /**
   * A rolling restart: stops one node after another with `signal`, and starts it with `binary`. It ends early
   * if a node does not become ready. Returns the result of `start` for each node that it has restarted.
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
  /**
   * Ends the traffic, and asserts that the bank has the last acknowledged balance. Returns the gains, with
   * equal neighbours merged: 10, 10, 9, 9 becomes 10, 9.
   */
  const finish = Effect.gen(function* () {
    isOver = true
    yield* Fiber.join(traffic)
    expect(yield* cluster.bank.Balance()).toBe(balance)
    return gains.filter((gain, index) => gain !== gains[index - 1])
  })
  yield* awaitDeposits
  const awaitFee = until(() => gains.includes(amountAfterFee))
  return { ...cluster, awaitDeposits, awaitFee, finish, roll }
})

Command.scenario(
  "a rolling restart with an edited handler fails at the first node and changes no result, after SIGTERM and after SIGKILL",
  () =>
    Effect.gen(function* () {
      const { awaitDeposits, finish, outputOf, roll, start } = yield* underTraffic
      for (const signal of ["SIGTERM", "SIGKILL"] as const) {
        expect(yield* roll("edited", signal)).toEqual([stateDivergedCode])
        expectRefusal(outputOf(1))
        yield* awaitDeposits
        expect(yield* start(1, "original")).toBe("ready")
      }
      // No deposit was charged the fee.
      expect(yield* finish).toEqual([depositAmount])
    })
)

Command.scenario(
  "a refactored handler and a new version both roll out, and survive a restart of all nodes at once",
  () =>
    Effect.gen(function* () {
      const { awaitFee, finish, roll, startAll, stop } = yield* underTraffic
      expect(yield* roll("refactored", "SIGKILL")).toEqual(allReady)
      expect(yield* roll("versioned", "SIGTERM")).toEqual(allReady)
      yield* awaitFee

      // The restart must not charge the fee for the deposits from before the new version.
      yield* Effect.all([stop(1, "SIGKILL"), stop(2, "SIGTERM"), stop(3, "SIGKILL")], { concurrency: 3 })
      expect(yield* startAll("versioned")).toEqual(allReady)
      expect(yield* finish).toEqual([depositAmount, amountAfterFee])
    })
)
