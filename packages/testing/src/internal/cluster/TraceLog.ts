/**
 * Records the events of all nodes in the order in which they happen, and formats them for people: one line for each
 * event, in columns.
 *
 * A trace depends only on the seed, so two runs of a seed can be compared byte by byte. `TraceEvent` has the same
 * events as JSON.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { detailsOf, type RaftTracer, type TracedEntries, TraceRecorder } from "@effect-raft/core/unstable"
import type { TraceEvent } from "@effect-raft/core/RaftTrace"
import type { Fate } from "../disk/FaultyDisk.ts"

/** Collects events. Lines are formatted only on request. */
export class TraceLog {
  private readonly recorded: Array<TraceEvent> = []
  private readonly recorders = new Map<NodeId, TraceRecorder.TraceRecorder>()
  private readonly nowMillis: () => number

  constructor(nowMillis: () => number) {
    this.nowMillis = nowMillis
  }

  get events(): ReadonlyArray<TraceEvent> {
    return this.recorded.slice()
  }

  /** The last `last` lines; all by default. */
  lines(last = this.recorded.length): ReadonlyArray<string> {
    return this.recorded.slice(Math.max(0, this.recorded.length - last)).map(toColumns)
  }

  /** Returns the tracer for a node's next run. */
  tracerOf(nodeId: NodeId): RaftTracer {
    const { nowMillis } = this
    const recorder = TraceRecorder.make({
      nodeId,
      nowMillis,
      emit: (event) => void this.recorded.push(event)
    })
    this.recorders.set(nodeId, recorder)
    return recorder
  }

  /** Records a power failure. */
  crash(nodeId: NodeId, unsynced: Fate): void {
    this.recorders.get(nodeId)?.onCrash(unsynced)
  }
}

/** Time, node, role, term, vote, commit index and last index, and then the event. */
const toColumns = (event: TraceEvent): string =>
  [
    event.timeMillis.toFixed(3).padStart(12),
    event.node.padEnd(4),
    event.role.padEnd(12),
    `term ${event.term}`.padEnd(8),
    `vote ${event.votedFor ?? "-"}`.padEnd(8),
    `commit ${event.commitIndex}`.padEnd(11),
    `last ${event.lastIndex}`.padEnd(9),
    describe(event)
  ].join(" ")

const describe = (event: TraceEvent): string => {
  switch (event._tag) {
    case "Received":
      return `<< ${event.from} ${describeRecord(event.message)}`
    case "Sent":
      return `>> ${event.to} ${describeRecord(event.message)}`
    default:
      return `${event._tag} ${describeFields(detailsOf(event))}`.trimEnd()
  }
}

/** Formats an object with a tag: the tag, then the other fields. */
const describeRecord = (record: { readonly _tag: string }): string =>
  `${record._tag} ${describeFields(Object.entries(record).filter(([field]) => field !== "_tag"))}`.trimEnd()

const describeFields = (fields: ReadonlyArray<readonly [string, unknown]>): string =>
  fields.map(([field, value]) => `${field}=${describeValue(value)}`).join(" ")

const describeValue = (value: unknown): string => {
  if (value === null) return "-"
  if (Array.isArray(value)) return `[${value.map(describeValue).join(" ")}]`
  if (typeof value !== "object") return typeof value === "string" ? value : JSON.stringify(value)
  if (isEntries(value)) return describeEntries(value)
  if ("_tag" in value) return `(${describeRecord(value as { readonly _tag: string })})`
  return `(${describeFields(Object.entries(value))})`
}

const isEntries = (value: object): value is TracedEntries => "terms" in value && "first" in value

/** `3..9@2,4:7` means entries 3 to 9, of term 2, and from index 7 on of term 4. */
const describeEntries = ({ first, last, terms }: TracedEntries): string =>
  `${first}..${last}@${terms.map((run) => (run.first === first ? run.term : `${run.term}:${run.first}`)).join(",")}`
