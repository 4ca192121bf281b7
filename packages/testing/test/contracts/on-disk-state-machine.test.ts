/** The contract suite passes a correct engine, and names the mistake of each broken one. */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import { Disk, Volume } from "../../src/internal/disk/ServiceDisk.ts"
import * as Contract from "../../src/OnDiskStateMachineContract.ts"
import * as TextEngine from "../support/TextEngine.ts"
import { sample } from "../../../../tools/vitest/Scale.ts"

const keys = ["a", "a", "b", "c", "a", "c"]
const commands = keys.map((key, at) => TextEngine.append(at === 3 ? "b" : key, String(at)))
const observe = TextEngine.Texts.use((texts) => Effect.forEach(keys, texts))

for (const { name, run } of Contract.cases({ open: () => TextEngine.layer(), commands }))
  it.effect(name, () => run)

const failuresOf = (cases: ReturnType<typeof Contract.cases<never, never>>) =>
  Effect.map(
    Effect.forEach(cases, ({ name, run }) =>
      Effect.map(Effect.exit(run), (exit) =>
        Exit.isFailure(exit) ? [`${name}: ${Cause.pretty(exit.cause)}`] : []
      )
    ),
    (failures) => failures.flat().join("\n")
  )

it.effect("a correct engine also passes if the test observes its state", () =>
  Effect.map(failuresOf(Contract.cases({ open: () => TextEngine.layer(), commands, observe })), (failures) =>
    assert.strictEqual(failures, "")
  )
)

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
)("an engine that $0 fails", ([mistake, expected]) =>
  Effect.forEach([undefined, observe], (observing) =>
    Effect.map(
      failuresOf(Contract.cases({ open: () => TextEngine.layer(mistake), commands, observe: observing })),
      (failures) => assert.match(failures, expected)
    )
  )
)

it.effect("an export that leaves out data fails, although all exports agree", () =>
  Effect.map(
    failuresOf(
      Contract.cases({ open: () => TextEngine.layer("leaves its history out of an export"), commands })
    ),
    (failures) => assert.match(failures, /^each of several open exports .*state\["history\//m)
  )
)

it.effect("an engine whose data the suite cannot see must have `observe`", () => {
  const elsewhere = Layer.sync(Disk, () => new Volume("real").open(() => Effect.void).disk)
  const open = () => Layer.provide(TextEngine.layer(), elsewhere)
  return Effect.map(failuresOf(Contract.cases({ open, commands })), (failures) =>
    assert.match(failures, /pass `observe`/)
  )
})

it.effect("commands that leave the state as it is are refused", () =>
  Effect.map(
    failuresOf(Contract.cases({ open: () => TextEngine.layer(), commands, observe: Effect.void })),
    (failures) => assert.match(failures, /each half of the commands must change the state/)
  )
)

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

it.effect("an engine whose size is not a number fails", () => {
  const measuring = OnDiskStateMachine.useSync((engine) => ({ ...engine, sizeBytes: Effect.succeed(NaN) }))
  const open = () => Layer.provide(Layer.effect(OnDiskStateMachine, measuring), TextEngine.layer())
  const cases = Contract.cases({ open, commands }).filter(({ name }) => name.includes("its size"))
  return Effect.map(failuresOf(cases), (failures) => assert.match(failures, /sizeBytes is the number NaN/))
})
