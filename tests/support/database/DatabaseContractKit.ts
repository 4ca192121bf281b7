/**
 * Tools for the cases of `DatabaseContract`. A state is always the numbers from 1 to some last one, which is
 * also its position.
 */
import type { Copy, Files } from "@effect-raft/core/unstable"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import type { Structure } from "@effect-raft/core/StateMachine"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Difference from "@effect-raft/testing/internal/invariants/Difference"
import { violated } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import type { Case, ContractViolation } from "@effect-raft/testing/Contract"

/** The state under test, and how the cases use it as a list of numbers. */
export interface ContractOptions<State, R = never> {
  /** Its `databasePort` is tested, and that `snapshot` and `restore` have the same format as copies. */
  readonly structure: Structure<State>
  /** A new state in memory, of version 0 and without numbers. */
  readonly initial: () => State
  /** Appends a number, as a command does. */
  readonly add: (state: State, item: number) => void
  /** All numbers in ascending order, as a query reads them. */
  readonly items: (state: State) => ReadonlyArray<number>
  /** Makes a new, empty directory each time that it is run. */
  readonly directory: Effect.Effect<string, never, R | Scope.Scope>
  /**
   * Simulates a power failure while the files are open: what is not durable may be lost. The files are closed
   * next.
   */
  readonly losePower?: (directory: string) => Effect.Effect<void, never, R>
}

export type ContractCase<R = never> = Case<StorageError, R>

export type Kit<State, R> = ReturnType<typeof makeKit<State, R>>

export const makeKit = <State, R>(options: ContractOptions<State, R>) => {
  const { initial, items, structure } = options
  const open = (
    directory: string
  ): Effect.Effect<Files<State>, ContractViolation | StorageError, Scope.Scope> =>
    structure.databasePort?.open(directory) ?? violated("the Structure has no databasePort")

  const add = ({ state }: { readonly state: State }, first: number, last: number): void => {
    for (let item = first; item <= last; item++) options.add(state, item)
  }

  const commit = (files: Files<State>, first: number, last: number) =>
    Effect.suspend(() => {
      add(files, first, last)
      files.commit(positionOf(last))
      return files.afterCommit
    })

  const expectItems = ({ state }: { readonly state: State }, last: number, when: string) =>
    Effect.suspend(() =>
      expectEqual(
        Array.from(items(state)),
        Array.from({ length: last }, (_, at) => at + 1),
        `${when}, the state`
      )
    )

  return {
    open,
    add,
    commit,
    expectItems,
    test: (
      name: string,
      run: (directory: string) => Effect.Effect<void, ContractViolation | StorageError, R | Scope.Scope>
    ): ContractCase<R> => ({ name, run: Effect.scoped(Effect.flatMap(options.directory, run)) }),

    /** The files have one of these commits; `undefined` is the initial state. */
    expectReopened: Effect.fnUntraced(function* (directory: string, ...allowed: Array<number | undefined>) {
      const files = yield* open(directory)
      const last = files.recovered && lastOf(files.recovered)
      if (!allowed.includes(last))
        return yield* violated(
          `opened again, the position is ${last}: expected ${allowed.map(String).join(" or ")}`
        )
      yield* expectItems(files, last ?? 0, "opened again")
    }, Effect.scoped),

    /** The copy has one commit in this range, and a state in memory can be restored from it. */
    expectCopy: Effect.fnUntraced(function* (copy: Copy, [least, most]: readonly [number, number]) {
      const last = lastOf(copy.position)
      if (!(last >= least && last <= most))
        return yield* violated(`the position of a copy is ${last}: expected ${least} to ${most}`)
      const restoration = structure.restore({ index: last, version: 0 })
      restoration.add(yield* readAll(copy))
      yield* expectItems({ state: restoration.finish(initial()) }, last, "restored from a copy")
    }),

    /** The bytes of a copy that another node has made. */
    copyOf: Effect.fnUntraced(function* (last: number) {
      const files = yield* open(yield* options.directory)
      yield* commit(files, 1, last)
      return yield* readAll(yield* files.export(Effect.void))
    }, Effect.scoped),

    snapshotOf: (last: number) =>
      Effect.sync(() => {
        const state = initial()
        add({ state }, 1, last)
        return Bytes.concat(Array.from(structure.snapshot(state)))
      })
  }
}

export const positionOf = (last: number): Uint8Array => new TextEncoder().encode(`${last}`)

const lastOf = (position: Uint8Array): number => Number(new TextDecoder().decode(position))

export const expectEqual = (actual: unknown, expected: unknown, what: string) =>
  (
    actual instanceof Uint8Array && expected instanceof Uint8Array
      ? Bytes.Equivalence(actual, expected)
      : Equal.equals(actual, expected)
  )
    ? Effect.void
    : violated(`${what} is ${Difference.show(actual)}: expected ${Difference.show(expected)}`)

export const readAll = Effect.fnUntraced(function* (
  copy: Copy,
  from: { readonly offset: number; readonly maxBytes: number } = { offset: 0, maxBytes: 65_536 }
) {
  const chunks: Array<Uint8Array> = []
  for (let { offset } = from; offset < copy.sizeBytes;) {
    const chunk = yield* copy.read(offset, from.maxBytes)
    const most = Math.min(from.maxBytes, copy.sizeBytes - offset)
    if (chunk.byteLength < 1 || chunk.byteLength > most)
      return yield* violated(
        `a read at byte ${offset} returned ${chunk.byteLength} bytes: expected 1 to ${most}`
      )
    chunks.push(chunk)
    offset += chunk.byteLength
  }
  return Bytes.concat(chunks)
})

/** Chunks of 1, 2, 4, … bytes, so that one ends inside any header. */
export const chunksOf = (bytes: Uint8Array): Stream.Stream<Uint8Array> => {
  const chunks: Array<Uint8Array> = []
  for (let start = 0; start < bytes.byteLength; start = 2 * start + 1)
    chunks.push(bytes.subarray(start, 2 * start + 1))
  return Stream.rechunk(Stream.fromArray(chunks), 1)
}
