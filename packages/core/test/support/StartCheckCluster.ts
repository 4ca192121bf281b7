/**
 * The cluster on which `machines/checks/start-check*.test.ts` test the start check, in which a starting node
 * compares its state with what it had before, and with that of its peers (docs/decisions/start-check.md).
 *
 * It has real nodes, with simulated time, network and disks. They run a bank account, and a test can restart
 * each of them with an _edit_: a handler that was changed without a new version. A node is _unchecked_ until
 * it has passed its start check.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { NodeId } from "../../src/Identity.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import { onVirtualTime } from "../../../../tests/support/ClusterTest.ts"

export const depositAmount = 10
/** What `WithFee` takes from each deposit. */
export const fee = 1

/** A _binary_: the same version of a bank account, with `deposit` as the handler of its only command. */
export const bankWith = (deposit: (balance: number, amount: number) => number) => {
  class Bank extends StateMachine.Service<Bank>()("test/Bank", {
    state: Schema.Union([Schema.Int, Schema.Literal("closed")]),
    initial: 0,
    commands: {
      Deposit: {
        payload: { amount: Schema.Int },
        apply: (balance, { amount }) => ({ state: deposit(Number(balance), amount) })
      }
    }
  }) {}
  return Bank
}
/** The original binary. */
export const Bank = bankWith((balance, amount) => balance + amount)
/** Different code with the same results. */
export const Refactored = bankWith((balance, amount) => amount - -balance)
/** The usual edit: each deposit costs a fee. */
export const WithFee = bankWith((balance, amount) => balance + amount - fee)

export const n1 = NodeId.make("n1")
export const n2 = NodeId.make("n2")
export const n3 = NodeId.make("n3")
export const n4 = NodeId.make("n4")

/**
 * Starts a cluster, by default of three nodes. All run `Bank` until a test starts one with another binary.
 */
export const setUp = Effect.fnUntraced(function* (options: Partial<TestCluster.Options>) {
  const binaries = new Map<NodeId, typeof Bank>()
  const accepting = new Set<NodeId>()
  const overrides: { config?: { readonly snapshotEveryBytes: number } } = {}
  const cluster = yield* TestCluster.make(
    Bank,
    {
      size: 3,
      seed: "1",
      // The test cluster would otherwise fail the test as soon as two nodes differ.
      isDeterministic: false,
      optionsOf: (nodeId) => ({ acceptHistory: accepting.has(nodeId), ...overrides }),
      ...options,
      // By default, no periodic comparison finds an edit before the start check does.
      config: { consistencyCheckIntervalMillis: 600_000, ...options.config }
    },
    (nodeId) => binaries.get(nodeId) ?? Bank
  )
  // A node that stops for these reasons does not fail the test, because the tests check that themselves.
  cluster.testbed.failures.expect(({ detail }) => /HistoryChanged|StateDiverged/.test(detail))
  const healthOf = (nodeId: NodeId) => cluster.local(nodeId).running.health.current().state
  return {
    cluster,
    /** The nodes that get the option `acceptHistory` whenever they start. */
    accepting,
    /** Sets this option for every node that starts from now on. */
    setSnapshotEveryBytes: (snapshotEveryBytes: number) => {
      overrides.config = { snapshotEveryBytes }
    },
    healthOf,
    /** Starts a stopped node with a binary. Fails if the node refuses to start. */
    start: (nodeId: NodeId, binary: typeof Bank) =>
      Effect.suspend(() => {
        binaries.set(nodeId, binary)
        return cluster.drive(cluster.start(nodeId))
      }),
    /** Makes `count` deposits of `depositAmount`, one after the other. */
    deposit: (count: number) =>
      Effect.repeat(cluster.at().Deposit({ amount: depositAmount }), { times: count - 1 }),
    /** Delays every message from now on, which prolongs the time in which a started node is unchecked. */
    delayMessages: (millis: number) =>
      cluster.network.configure({ requestDelayMillis: [millis, millis], replyDelayMillis: [millis, millis] }),
    balanceAt: (nodeId: NodeId) => cluster.drive(cluster.node(nodeId).read((balance) => balance)),
    /** Waits until these nodes are healthy, which they are only once they have passed the start check. */
    awaitReady: (...nodeIds: ReadonlyArray<NodeId>) =>
      cluster.until("they are ready", () => nodeIds.every((nodeId) => healthOf(nodeId) === "Healthy")),
    /** Waits until the node has stopped because of a failure, and returns the specific reason. */
    awaitFailure: (nodeId: NodeId) =>
      Effect.map(cluster.drive(Effect.flip(cluster.node(nodeId).failure)), ({ reason }) => reason.cause)
  }
})

export type BankCluster = Effect.Success<ReturnType<typeof setUp>>

/**
 * A test on a new cluster, whose title seeds its random numbers. `options` is a function, so that no two
 * tests share a simulated disk.
 */
export const test = <E>(
  name: string,
  options: () => Partial<TestCluster.Options>,
  body: (bank: BankCluster) => Effect.Effect<void, E, Scope.Scope>
) =>
  it.effect(name, () =>
    onVirtualTime(
      name,
      Effect.flatMap(
        Effect.suspend(() => setUp(options())),
        body
      )
    )
  )

// The options that several tests use.
export const alone = () => ({ size: 1 })
export const inMemory = () => ({})
/** Each node keeps its state in simulated database files, which never fail. */
export const onDisk = () => ({
  states: new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: () => {},
    onMisuse: (what) => assert.fail(what)
  })
})
export const comparingEverySecond = () => ({ config: { consistencyCheckIntervalMillis: 1000 } })

/** The two ways to keep a state, for `describe.each`. */
export const storages = [
  ["in memory", inMemory],
  ["on disk", onDisk]
] as const

/**
 * Makes the states of running, checked nodes differ. `edits` has the new binary of each node that gets one.
 * They are deployed before the first deposit, so they pass the start check. Then a deposit begins a new
 * second, and with `comparingEverySecond` the nodes compare their digests after it.
 */
export const diverge = Effect.fnUntraced(function* (
  bank: BankCluster,
  edits: Readonly<Record<string, typeof Bank>>
) {
  yield* bank.awaitReady(n1, n2, n3)
  for (const [name, binary] of Object.entries(edits)) {
    const nodeId = NodeId.make(name)
    yield* bank.cluster.stop(nodeId)
    yield* bank.start(nodeId, binary)
    yield* bank.awaitReady(n1, n2, n3)
  }
  yield* bank.cluster.advance("1 second")
  yield* bank.deposit(1)
})
