/** What a node with `layerJobs` knows about the lanes of one job name (see `Lane.ts`). */
import * as Result from "effect/Result"
import * as Classes from "../definition/Classes.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { Item } from "./Item.ts"
import { check, type Lane } from "./Lane.ts"
import type { LaneSet } from "./LaneSet.ts"

export interface LanedJob {
  /** Calls the application's function. */
  readonly place: (item: Item) => Result.Result<Lane, Error>
  /** The due jobs, while this node leads. */
  leading: LaneSet | undefined
}

export const make = (machine: Machine, name: string, toLane: (payload: object) => unknown): LanedJob => {
  const construct = Classes.makeConstructor(machine.definition.jobs![name]!.payload)
  return {
    place: (item) =>
      Result.try({
        try: () => {
          const { _tag, ...payload } = Versions.decodeJob(machine, item.payload)
          return check(toLane(construct(payload)))
        },
        catch: (cause) => new Error(`the function lanes.${name} has failed`, { cause })
      }),
    leading: undefined
  }
}
