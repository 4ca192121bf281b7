/**
 * Tests that each public contract suite uses every member of its port, so that nobody can add a member
 * without a case for it. A _port_ is an interface that users may implement, such as `RaftStorage`, and its
 * _contract suite_ is the list of cases that every implementation must pass.
 *
 * Each test runs a whole suite against a correct implementation, which is wrapped in a spy.
 */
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

const isPlainObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype

/**
 * Makes a spy that records which functions and effects of a service are used, including those in the objects
 * that they return. Each is named by its _path_: ".open.entries.read" is `entries.read` in the result of
 * `open`.
 *
 * `ignoredPaths` are members of the implementation that do not belong to the port.
 */
const makeSpy = (ignoredPaths: ReadonlyArray<string> = []) => {
  const foundPaths = new Set<string>()
  const usedPaths = new Set(ignoredPaths)

  /** Returns a stand-in for `value` that behaves the same, and records its use. */
  const wrap = (value: unknown, path: string): unknown => {
    const onResult = (result: unknown) => {
      usedPaths.add(path)
      return wrap(result, path)
    }
    if (Effect.isEffect(value)) {
      foundPaths.add(path)
      return Effect.map(value as Effect.Effect<unknown>, onResult)
    }
    if (typeof value === "function") {
      foundPaths.add(path)
      return (...args: Array<unknown>) => onResult(Reflect.apply(value, undefined, args))
    }
    if (isPlainObject(value)) return Record.map(value, (member, name) => wrap(member, `${path}.${name}`))
    return value
  }

  return {
    watch: <A>(service: A) => wrap(service, "") as A,
    /**
     * Asserts that every member that the spy has found was used, and so were `knownPaths`. Without those, a
     * spy that fails to reach the nested members would pass.
     */
    expectAllUsed: (...knownPaths: ReadonlyArray<string>) => {
      const unusedPaths = [...foundPaths, ...knownPaths].filter((path) => !usedPaths.has(path))
      expect(unusedPaths).toEqual([])
    }
  }
}

it.effect("RaftStorageContract uses every member of RaftStorage", () =>
  Effect.gen(function* () {
    // `MemoryStorage` has these two members for its own use.
    const { expectAllUsed, watch } = makeSpy([".open.entries.apply", ".open.entries.release"])
    for (const { run } of RaftStorageContract.cases({ homes: "Many" }))
      yield* Effect.provideService(run, RaftStorage, watch({ open: MemoryStorage.make().open }))
    expectAllUsed(".open.snapshots.writer.commit", ".open.entries.makeRoom")
  })
)

it.effect("RaftTransportContract uses every member of RaftTransport", () =>
  Effect.gen(function* () {
    const { expectAllUsed, watch } = makeSpy()
    const network = Effect.map(MemoryTransport.make, (transport) =>
      Effect.succeed({ transport: watch(transport), address: "memory" })
    )
    for (const { run } of RaftTransportContract.cases(network)) yield* run
    expectAllUsed(".open.reintroduce")
  })
)

it.effect("OnDiskStateMachineContract uses every member of OnDiskStateMachine", () =>
  Effect.gen(function* () {
    const { expectAllUsed, watch } = makeSpy()
    // `TextEngine` lacks the optional `sizeBytes`. `Required` makes the compiler demand each optional member.
    const watched = OnDiskStateMachine.useSync((engine) =>
      watch<Required<typeof engine>>({ ...engine, sizeBytes: Effect.succeed(1) })
    )
    const open = () => Layer.provide(Layer.effect(OnDiskStateMachine, watched), TextEngine.layer())
    const commands = ["a", "a", "b", "c"].map((key) => TextEngine.append(key, key))
    for (const { run } of OnDiskStateMachineContract.cases({ open, commands })) yield* run
    expectAllUsed(".install")
  })
)
