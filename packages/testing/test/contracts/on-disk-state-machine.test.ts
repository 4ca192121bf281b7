/**
 * Tests the contract suite for `OnDiskStateMachine` itself: it must pass a correct engine, and must report
 * each broken one in the right case. An _engine_ is a user's implementation of that interface. With its data
 * it stores a _position_, which says how far it has applied the log. It can _export_ its state, and _install_
 * the export of another node.
 *
 * The engine here is `TextEngine`, which appends to texts on a simulated disk. `TextEngine.layer(bug)`
 * switches on one of its deliberate bugs.
 */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import { Disk, Volume } from "../../src/internal/disk/ServiceDisk.ts"
import * as Contract from "../../src/OnDiskStateMachineContract.ts"
import * as TextEngine from "../support/TextEngine.ts"
import { sample } from "../../../../tools/vitest/Scale.ts"

/** Later commands depend on earlier ones, and the second half creates a new key, as the suite recommends. */
const commands = [
  TextEngine.append("a", "0"),
  TextEngine.append("a", "1"),
  TextEngine.append("b", "2"),
  TextEngine.append("b", "3"),
  TextEngine.append("a", "4"),
  TextEngine.append("c", "5")
]

/** Reads the state through the engine's own query. Without this option, the suite reads the disk's rows. */
const observe = TextEngine.Texts.use((textOf) => Effect.forEach(["a", "a", "b", "c", "a", "c"], textOf))

/**
 * Runs the cases, and returns a report in which each failure begins a line with "<name of the case>:
 * <error>". The report is empty if all cases pass.
 */
const failuresOf = Effect.fnUntraced(function* (cases: ReturnType<typeof Contract.cases<never, never>>) {
  const failures: Array<string> = []
  for (const { name, run } of cases) {
    const exit = yield* Effect.exit(run)
    if (Exit.isFailure(exit)) failures.push(`${name}: ${Cause.pretty(exit.cause)}`)
  }
  return failures.join("\n")
})

describe("a correct engine passes each case", () => {
  for (const { name, run } of Contract.cases({ open: () => TextEngine.layer(), commands }))
    it.effect(name, () => run)
})

it.effect("a correct engine also passes with the option `observe`", () =>
  Effect.map(failuresOf(Contract.cases({ open: () => TextEngine.layer(), commands, observe })), (failures) =>
    assert.strictEqual(failures, "")
  )
)

// Each row has a bug, and a pattern with the case that must fail and a part of its error. To _pin_ an export
// is to keep it at the state from when it was taken. `sample` leaves out some rows in a quick run.
it.effect.each(
  sample([
    ["does not flush", /^flushed data .*position is undefined/m],
    ["stores the position apart", /^after a crash in apply.* with the old position: state/m],
    ["does not pin its export", /^each of several open exports .*export 1 of 3/m],
    ["shares one pin", /^each of several open exports .*export 1 of 3/m],
    ["skips empty batches", /^an empty batch .*position is/m],
    ["hides a batch from itself", /^the results and the state .*batches of 2/m],
    ["is always empty", /^an engine with data .*isEmpty is true/m],
    ["keeps old keys in an install", /^an install replaces .*chunks of 1 bytes: state/m],
    ["expects whole lines", /^an install replaces .*chunks of 1 bytes: state/m],
    ["ignores a failed stream", /^an install fails .*install succeeded/m],
    ["cannot open after a cut install", /^after a crash in an install.*corrupt/m]
  ] as const)
)("the suite detects an engine that $0, with and without `observe`", ([bug, expected]) =>
  Effect.forEach([undefined, observe], (observeOption) =>
    Effect.map(
      failuresOf(Contract.cases({ open: () => TextEngine.layer(bug), commands, observe: observeOption })),
      (failures) => assert.match(failures, expected)
    )
  )
)

// This engine writes rows under "history/" that no command or query reads, so only the disk shows their loss.
it.effect("the suite detects an export that leaves out data, although all exports agree", () =>
  Effect.map(
    failuresOf(
      Contract.cases({ open: () => TextEngine.layer("leaves its history out of an export"), commands })
    ),
    (failures) => assert.match(failures, /^each of several open exports .*state\["history\//m)
  )
)

it.effect("the suite asks for `observe` if the engine keeps its data outside of the suite's disk", () => {
  const ownDisk = Layer.sync(Disk, () => new Volume("real").open(() => Effect.void).disk)
  const open = () => Layer.provide(TextEngine.layer(), ownDisk)
  return Effect.map(failuresOf(Contract.cases({ open, commands })), (failures) =>
    assert.match(failures, /pass `observe`/)
  )
})

// With an `observe` that always returns the same, the commands appear to change nothing.
it.effect("the suite refuses commands that do not change the observed state", () =>
  Effect.map(
    failuresOf(Contract.cases({ open: () => TextEngine.layer(), commands, observe: Effect.void })),
    (failures) => assert.match(failures, /each half of the commands must change the state/)
  )
)

// The suite compares several runs of the commands, so it must give a command the same entry in each of them.
it.effect("an engine that stores each command's index and timestamp passes", () => {
  const stamping = Layer.effect(
    OnDiskStateMachine,
    OnDiskStateMachine.useSync((machine) => ({
      ...machine,
      apply: (_, position, entries) =>
        machine.apply(
          entries.map(({ index, timestampMillis }) => TextEngine.append(`${index}`, `${timestampMillis}`)),
          position,
          entries
        )
    }))
  )
  const open = () => Layer.provide(stamping, TextEngine.layer())
  return Effect.map(failuresOf(Contract.cases({ open, commands })), (failures) =>
    assert.strictEqual(failures, "")
  )
})

it.effect("the suite detects an engine that reports its size as NaN", () => {
  const measuring = OnDiskStateMachine.useSync((engine) => ({ ...engine, sizeBytes: Effect.succeed(NaN) }))
  const open = () => Layer.provide(Layer.effect(OnDiskStateMachine, measuring), TextEngine.layer())
  const cases = Contract.cases({ open, commands }).filter(({ name }) => name.includes("its size"))
  return Effect.map(failuresOf(cases), (failures) => assert.match(failures, /sizeBytes is the number NaN/))
})
