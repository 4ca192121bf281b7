/**
 * The workflows by name and state, their children, and the messages that wait. It follows from the requests,
 * so it is not in snapshots.
 */
import * as Order from "effect/Order"
import * as Schema from "effect/Schema"
import { Index } from "../machine/Index.ts"
import { isWorkflowRun, type Request } from "../machine/Message.ts"
import { outcomeOf } from "./Outcome.ts"
import { SortedSet } from "@effect-raft/core/unstable"
import { type Count, State } from "./Views.ts"

export const ListRequest = {
  name: Schema.NullOr(Schema.String),
  state: Schema.NullOr(State),
  /** The earliest and the latest start. */
  fromMillis: Schema.NullOr(Schema.Finite),
  untilMillis: Schema.NullOr(Schema.Finite),
  /** Only those that arrived before this index. */
  cursor: Schema.NullOr(Schema.Natural),
  limit: Schema.Natural
}
export type ListRequest = Schema.Struct.Type<typeof ListRequest>

export const workflowPrefix = "Workflow/"

export const nameOf = ({ entityType }: Request): string => entityType.slice(workflowPrefix.length)

export class WorkflowIndex {
  /** Each set is sorted by arrival, and so by the time of the start. None is empty. */
  private readonly runs = new Map<string, Map<State, SortedSet<Request>>>()
  /** The ids of the requests that name a run as their parent, by its primary key. */
  readonly byParent = new Index()
  /** The open requests that were due at once, and since when. The oldest is first. */
  private readonly immediate = new Map<string, number>()
  /** The other open requests, sorted by their time. */
  private readonly delayed = new SortedSet(byDelivery)

  add(request: Request): void {
    const { endedMillis, id, openedMillis, parent } = request
    if (parent !== null) this.byParent.add(parent, id)
    if (endedMillis === null) {
      if (isDelayed(request)) this.delayed.add(request)
      else this.immediate.set(id, openedMillis)
    }
    if (!isWorkflowRun(request)) return
    const { state } = outcomeOf(request)
    const byState = this.runs.get(nameOf(request)) ?? new Map<State, SortedSet<Request>>()
    const runs = byState.get(state) ?? new SortedSet(byArrival)
    runs.add(request)
    this.runs.set(nameOf(request), byState.set(state, runs))
  }

  remove(request: Request): void {
    const { endedMillis, id, parent } = request
    if (parent !== null) this.byParent.delete(parent, id)
    if (endedMillis === null) {
      if (isDelayed(request)) this.delayed.delete(request)
      else this.immediate.delete(id)
    }
    if (!isWorkflowRun(request)) return
    const { state } = outcomeOf(request)
    const byState = this.runs.get(nameOf(request))!
    const runs = byState.get(state)!
    runs.delete(request)
    if (runs.size === 0) byState.delete(state)
    if (byState.size === 0) this.runs.delete(nameOf(request))
  }

  /** Sorted, because the order of the map depends on whether the node has restored a snapshot. */
  names(): ReadonlyArray<string> {
    return Array.from(this.runs.keys()).toSorted()
  }

  counts(): ReadonlyArray<Count> {
    return this.names().flatMap((name) =>
      State.literals.flatMap((state) => {
        const count = this.runs.get(name)!.get(state)?.size
        return count === undefined ? [] : [{ name, state, count }]
      })
    )
  }

  /**
   * The newest runs that match. The time depends on `limit` and the number of names, not on the number of
   * runs.
   */
  newest({ cursor, fromMillis, limit, name, state, untilMillis }: ListRequest): ReadonlyArray<Request> {
    const isTooNew = ({ arrival, savedMillis }: Request) =>
      arrival >= (cursor ?? Infinity) || savedMillis > (untilMillis ?? Infinity)
    let found: ReadonlyArray<Request> = []
    for (const one of name === null ? this.runs.keys() : [name])
      for (const [its, runs] of this.runs.get(one) ?? []) {
        if (state !== null && its !== state) continue
        const newest: Array<Request> = []
        for (const run of runs.before(isTooNew)) {
          if (newest.length === limit || run.savedMillis < (fromMillis ?? -Infinity)) break
          newest.push(run)
        }
        found = [...found, ...newest].toSorted((a, b) => byArrival(b, a)).slice(0, limit)
      }
    return found
  }

  /** When the first open request was or will be due; infinity if there is none. */
  firstDueMillis(): number {
    const [immediate = Infinity] = this.immediate.values()
    return Math.min(immediate, this.delayed.first()?.deliverAtMillis ?? Infinity)
  }
}

const isDelayed = ({ deliverAtMillis, openedMillis }: Request): boolean =>
  deliverAtMillis !== null && deliverAtMillis > openedMillis

type Comparison = (a: Request, b: Request) => number

export const byArrival: Comparison = (a, b) => a.arrival - b.arrival || Order.String(a.id, b.id)
const byDelivery: Comparison = (a, b) => a.deliverAtMillis! - b.deliverAtMillis! || byArrival(a, b)
