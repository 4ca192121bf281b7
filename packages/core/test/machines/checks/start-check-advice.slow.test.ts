/**
 * Tests what a node tells its operator when its state differs, and that following the advice helps. A
 * starting node compares its state with its _own record_ of the state that it had before, and then with its
 * peers (docs/decisions/start-check.md). Running nodes also compare their states periodically, and `diverge`
 * makes such a comparison find a difference.
 *
 * Some results of JavaScript depend on V8 and on the processor, so states can differ without any edit. The
 * last two groups fake such a platform in `process`, and use an edit to get the different state.
 *
 * The tests run real nodes in the simulated cluster of `StartCheckCluster.ts`, whose state is the balance of
 * an account. A _binary_ is a variant of that state machine: `Bank` is the original, and `WithFee` has an
 * _edit_, a handler that was changed without a new version. `cluster.stop` is a clean stop, and
 * `cluster.kill` is a power failure.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import {
  alone,
  Bank,
  bankWith,
  comparingEverySecond,
  depositAmount,
  diverge,
  fee,
  n1,
  n2,
  n3,
  test,
  WithFee
} from "../../support/StartCheckCluster.ts"

describe("when the states of running nodes differ", () => {
  test(
    "if two of three nodes have an edit, the third is told to use their binary, and then rejoins",
    comparingEverySecond,
    (bank) =>
      Effect.gen(function* () {
        const advice =
          /n[12], n[12] \(a majority\): .* Leave those nodes running.* Start this node with their binary/
        yield* diverge(bank, { n1: WithFee, n2: WithFee })
        assert.match((yield* bank.awaitFailure(n3)).message, advice)

        // A restart with the same binary, as a supervisor would do it, gives the same advice.
        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, Bank)
        assert.match((yield* bank.awaitFailure(n3)).message, advice)

        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, WithFee)
        yield* bank.awaitReady(n1, n2, n3)
        assert.strictEqual(yield* bank.balanceAt(n3), depositAmount - fee)
      })
  )

  test(
    "three nodes with three different states are not ready, until two of them agree",
    comparingEverySecond,
    (bank) =>
      Effect.gen(function* () {
        yield* diverge(bank, { n1: WithFee, n2: bankWith((balance, amount) => balance + amount - 2 * fee) })
        yield* bank.cluster.until("none is ready", () =>
          [n1, n2, n3].every((nodeId) => bank.healthOf(nodeId) === "Diverged")
        )

        // After a rollback, n2 makes a majority with n3, which outvotes n1.
        yield* bank.cluster.stop(n2)
        yield* bank.start(n2, Bank)
        yield* bank.awaitReady(n2, n3)
        assert.deepInclude(yield* bank.awaitFailure(n1), { _tag: "StateDiverged" })
      })
  )
})

describe("after an upgrade of Node.js, the error names both versions of V8", () => {
  const { v8 } = process.versions
  const setV8 = (value: string) => Effect.sync(() => Object.defineProperty(process.versions, "v8", { value }))
  /** Pretends until the end of the test that this process runs on V8 99.1. */
  const upgradeV8 = Effect.acquireRelease(setV8("99.1"), () => setV8(v8))
  const namesBothVersions = new RegExp(`runs on V8 99.1 \\(Node.js \\d+\\), but .* computed on V8 ${v8}`)

  test("if the state differs from the node's own record", alone, (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n1)
      assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "V8")
      yield* upgradeV8
      assert.match((yield* Effect.flip(bank.start(n1, WithFee))).message, namesBothVersions)
      // The upgrade alone does not keep the node from starting.
      yield* bank.start(n1, Bank)
    })
  )

  test(
    "if it differs from that of the peers, while the node runs and when it starts",
    comparingEverySecond,
    (bank) =>
      Effect.gen(function* () {
        yield* upgradeV8
        // Only n3 restarts after the upgrade, so the others still have the old version.
        yield* diverge(bank, { n3: WithFee })
        assert.match((yield* bank.awaitFailure(n3)).message, namesBothVersions)
        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, WithFee)
        assert.match((yield* bank.awaitFailure(n3)).message, namesBothVersions)
      })
  )
})

describe("on a different processor", () => {
  const { arch } = process
  const setArch = (value: string | undefined) =>
    Effect.sync(() => Object.defineProperty(process, "arch", { value }))
  /** Pretends until the end of the test that this process runs on another processor, or an unknown one. */
  const moveTo = (value: string | undefined) => Effect.acquireRelease(setArch(value), () => setArch(arch))
  const advice = new RegExp(
    `runs on the processor mips, but .* computed on the processor ${arch}\\..*Start this node .* whose processor is ${arch}`
  )

  test(
    "a node that differs from its own record names both processors, and one that agrees starts",
    alone,
    (bank) =>
      Effect.gen(function* () {
        yield* bank.deposit(1)
        yield* bank.cluster.stop(n1)
        assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "processor")
        yield* moveTo("mips")
        assert.match((yield* Effect.flip(bank.start(n1, WithFee))).message, advice)
        yield* bank.start(n1, Bank)
      })
  )

  test(
    "a node that differs from its peers names both processors, while it runs and when it starts",
    comparingEverySecond,
    (bank) =>
      Effect.gen(function* () {
        yield* moveTo("mips")
        yield* diverge(bank, { n3: WithFee })
        assert.match((yield* bank.awaitFailure(n3)).message, advice)
        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, WithFee)
        assert.match((yield* bank.awaitFailure(n3)).message, advice)
      })
  )

  test("the error mentions no processor if the node's own record names none", alone, (bank) =>
    Effect.gen(function* () {
      // n1 writes its record on an unknown processor.
      yield* bank.cluster.stop(n1)
      yield* moveTo(undefined)
      yield* bank.start(n1, Bank)
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n1)
      yield* moveTo("mips")
      assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "processor")
    })
  )
})
