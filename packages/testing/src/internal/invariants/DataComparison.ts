/**
 * Compares the data of storage engines. Results and exports are not enough: data that an export leaves out is
 * missing from every later export too, and no command may ever read it.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { Disk, type Session } from "../disk/ServiceDisk.ts"
import * as Difference from "./Difference.ts"

export type Observe = Effect.Effect<unknown, unknown, unknown> | undefined

/** An engine's data: the result of `observe`, or else the rows of its `Disk` without the position. */
export const read = (observe: Observe, services: Context.Context<never>, { disk, rows }: Session) =>
  observe === undefined
    ? Effect.sync(() => new Map(Array.from(rows()).flatMap(withoutPosition)))
    : Effect.provideContext(observe, Context.add(services, Disk, disk) as Context.Context<unknown>)

const withoutPosition = ([key, bytes]: readonly [string, Uint8Array]) => {
  const value = new TextDecoder("latin1").decode(bytes).replace(/[0-9a-f]{32}:\d+/, "<position>")
  return value === "<position>" ? [] : [[key, value] as const]
}

export type DataComparison = ReturnType<typeof make>

export const make = (observe: Observe) => {
  /** The open engines. `index` is `undefined` while the data is changing. */
  const engines = new Set<{
    nodeId: NodeId
    data: Effect.Effect<unknown, unknown>
    index: string | undefined
  }>()

  return {
    /** Tracks the position of an engine until the Scope closes. */
    watch: Effect.fnUntraced(function* (
      nodeId: NodeId,
      machine: OnDiskStateMachine["Service"],
      services: Context.Context<never>,
      session: Session
    ) {
      const engine = {
        nodeId,
        data: read(observe, services, session),
        index: undefined as string | undefined
      }
      engines.add(engine)
      yield* Effect.addFinalizer(() => Effect.sync(() => engines.delete(engine)))
      const moveTo = (position?: string) => Effect.sync(() => (engine.index = position?.split(":")[1]))
      return {
        ...machine,
        position: Effect.tap(machine.position, (position) => moveTo(String(position))),
        apply: (...batch) =>
          moveTo().pipe(Effect.andThen(machine.apply(...batch)), Effect.tap(moveTo(batch[1]))),
        install: (bytes) => Effect.andThen(moveTo(), machine.install(bytes))
      } satisfies OnDiskStateMachine["Service"]
    }),

    /** Describes the first difference between two engines that are at the same index. */
    findDifference: Effect.gen(function* () {
      const firsts = new Map<string, { readonly nodeId: NodeId; readonly data: unknown }>()
      for (const engine of engines) {
        const { index, nodeId } = engine
        if (index === undefined) continue
        const data = yield* Effect.orDie(engine.data)
        if (engine.index !== index) continue
        const first = firsts.get(index) ?? { nodeId, data }
        firsts.set(index, first)
        const found = Difference.find(data, first.data, "data")
        if (found !== undefined)
          return (
            `at index ${index}, ${found.path} is ${found.values[0]} on ${nodeId}, but ${found.values[1]} on ${first.nodeId}. ` +
            "Check that export and install cover all data, and that apply is deterministic. If equal states can have different rows on the Disk, pass `observe`"
          )
      }
      return undefined
    })
  }
}
