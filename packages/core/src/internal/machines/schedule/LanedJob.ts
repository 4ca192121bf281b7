/**
 * What a node with `layerJobs` knows about the lanes of one job name (see `Lane.ts`). `JobRunner.ts` puts it
 * into `ScheduleTable.laned`, where reports and the operators' commands find it.
 */
import * as Result from "effect/Result"
import * as Classes from "../definition/Classes.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { FailingLanes } from "./FailingLanes.ts"
import type { Item } from "./Item.ts"
import { resolve, type ResolvedLane } from "./Lane.ts"
import type { LaneSet } from "./LaneSet.ts"

export interface LanedJob {
  readonly name: string
  /** Calls the application's function. Fails if that throws, or returns anything but a lane. */
  readonly computeLane: (item: Item) => Result.Result<ResolvedLane, Error>
  /** `LaneQueue.ts` sets this while the node leads. */
  leaderState: LeaderState | undefined
}

/** What the leader keeps for one term. */
export interface LeaderState {
  readonly laneSet: LaneSet
  readonly failingLanes: FailingLanes
  /** Knows which jobs are waiting after a `RetryAfter` (see `FreeWaits.ts`). */
  readonly freeWaits: { readonly isWaiting: (id: string) => boolean }
}

export const make = (machine: Machine, name: string, toLane: (payload: object) => unknown): LanedJob => {
  const construct = Classes.makeConstructor(machine.definition.jobs![name]!.payload)
  return {
    name,
    computeLane: (item) =>
      Result.try({
        try: () => {
          const { _tag, ...payload } = Versions.decodeJob(machine, item.payload)
          return resolve(toLane(construct(payload)))
        },
        catch: (cause) => new Error(`the function lanes.${name} has failed`, { cause })
      }),
    leaderState: undefined
  }
}
