/** Each public contract calls every member of its port, so that a new member cannot stay without a case. */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import { MemoryStorage, MemoryTransport } from "@effect-raft/core/unstable"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Record from "effect/Record"
import * as OnDiskStateMachineContract from "../../src/OnDiskStateMachineContract.ts"
import * as RaftStorageContract from "../../src/RaftStorageContract.ts"
import * as RaftTransportContract from "../../src/RaftTransportContract.ts"
import * as TextEngine from "../support/TextEngine.ts"

/** `watch` records the use of the functions and effects in a service, and in the objects that they return. */
const makeSpy = (notOfPort: ReadonlyArray<string> = []) => {
  const [found, used] = [new Set<string>(), new Set(notOfPort)]
  const wrap = (value: unknown, path: string): unknown => {
    const record = (result: unknown) => (used.add(path), wrap(result, path))
    if (Effect.isEffect(value)) return (found.add(path), Effect.map(value as Effect.Effect<unknown>, record))
    if (typeof value === "function")
      return (found.add(path), (...args: Array<unknown>) => record(Reflect.apply(value, undefined, args)))
    if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype)
      return value
    return Record.map(value as Record<string, unknown>, (member, name) => wrap(member, `${path}.${name}`))
  }
  return {
    watch: <A>(service: A) => wrap(service, "") as A,
    /** `deepest` shows that the spy has reached the members. */
    expectAllUsed: (...deepest: ReadonlyArray<string>) =>
      expect([...found, ...deepest].filter((path) => !used.has(path))).toEqual([])
  }
}

it.effect("RaftStorageContract", () =>
  Effect.gen(function* () {
    const { expectAllUsed, watch } = makeSpy([".open.entries.apply", ".open.entries.release"])
    for (const { run } of RaftStorageContract.cases({ homes: "Many" }))
      yield* Effect.provideService(run, RaftStorage, watch({ open: MemoryStorage.make().open }))
    expectAllUsed(".open.snapshots.writer.commit", ".open.entries.makeRoom")
  })
)

it.effect("RaftTransportContract", () =>
  Effect.gen(function* () {
    const { expectAllUsed, watch } = makeSpy()
    const network = Effect.map(MemoryTransport.make, (transport) =>
      Effect.succeed({ transport: watch(transport), address: "memory" })
    )
    for (const { run } of RaftTransportContract.cases(network)) yield* run
    expectAllUsed(".open.reintroduce")
  })
)

it.effect("OnDiskStateMachineContract", () =>
  Effect.gen(function* () {
    const { expectAllUsed, watch } = makeSpy()
    const watched = OnDiskStateMachine.useSync((engine) =>
      watch<Required<typeof engine>>({ ...engine, sizeBytes: Effect.succeed(1) })
    )
    const open = () => Layer.provide(Layer.effect(OnDiskStateMachine, watched), TextEngine.layer())
    const commands = ["a", "a", "b", "c"].map((key) => TextEngine.append(key, key))
    for (const { run } of OnDiskStateMachineContract.cases({ open, commands })) yield* run
    expectAllUsed(".install")
  })
)
