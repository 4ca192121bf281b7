/**
 * Records what all nodes do, in the order in which it happens, and formats it for people: one line for each event, message
 * and decision, after the node's state in columns.
 *
 * A trace depends only on the seed, so two runs of a seed can be compared byte by byte.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as LogEntry from "@effect-raft/core/LogEntry"
import { NodeState, type RaftTrace } from "@effect-raft/core/unstable"
import type { Fate } from "../disk/FaultyDisk.ts"

/** An object whose fields are printed, after its tag if it has one. */
type Details = object

interface Line {
  readonly millis: number
  /** States are immutable, so a line keeps the one of its moment. */
  readonly state: NodeState.NodeState
  readonly prefix: string
  readonly details: Details
}

/** Lines are formatted only on request, because most traces are never read. */
export class TraceLog {
  private readonly recorded: Array<Line> = []
  /** The state of each running node. A node that has crashed records nothing more. */
  private readonly running = new Map<NodeId, { state: NodeState.NodeState }>()
  private readonly nowMillis: () => number

  constructor(nowMillis: () => number) {
    this.nowMillis = nowMillis
  }

  /** The last `last` lines; all by default. */
  lines(last = this.recorded.length): ReadonlyArray<string> {
    return this.recorded.slice(Math.max(0, this.recorded.length - last)).map(formatLine)
  }

  /** Returns the tracer for a node's next run. */
  makeTracer(nodeId: NodeId): RaftTrace.RaftTracer {
    let run: { state: NodeState.NodeState }
    const add = (details: Details, prefix = "") => {
      if (this.running.get(nodeId) === run) this.add(run.state, details, prefix)
    }
    return {
      onStart: (state) => {
        this.running.set(nodeId, (run = { state }))
        add({ _tag: "Started", base: state.log.base, membership: state.membership })
      },
      onEvent: (event) => (event._tag === "Received" ? add(event.message, `<< ${event.from} `) : add(event)),
      onStep: (step) => {
        run.state = step.after
        for (const decision of decisionsIn(step)) add(decision)
      },
      onSend: (to, message) => add(message, `>> ${to} `),
      onApplied: ({ index, kind, term }) => add({ _tag: "Applied", index, term, kind }),
      onRestored: (index) => add({ _tag: "Restored", index }),
      onStop: (reason) => add({ _tag: "Stopped", reason: reason._tag, detail: reason.message })
    }
  }

  /** Records a power failure. */
  crash(nodeId: NodeId, unsynced: Fate): void {
    const run = this.running.get(nodeId)
    if (run !== undefined) this.add(run.state, { _tag: "Crashed", unsynced }, "")
    this.running.delete(nodeId)
  }

  private add(state: NodeState.NodeState, details: Details, prefix: string): void {
    this.recorded.push({ millis: this.nowMillis(), state, prefix, details })
  }
}

/** What the rules have decided in one step. Messages get their lines when they are sent. */
function* decisionsIn({ actions, after, before }: RaftTrace.Step) {
  const leader = NodeState.leaderOf(after)
  if (
    before.role._tag !== after.role._tag ||
    before.currentTerm !== after.currentTerm ||
    NodeState.leaderOf(before) !== leader
  )
    yield { _tag: "RoleChanged", from: before.role._tag, leader }
  if (before.membership !== after.membership) yield { _tag: "Configured", membership: after.membership }
  if (before.commitIndex !== after.commitIndex) yield { _tag: "Committed", from: before.commitIndex }
  yield* actions.filter(({ _tag }) => _tag !== "SendNow" && _tag !== "SendWhenDurable")
}

/** Time, node, role, term, vote, commit index and last index, and then what happened. */
const formatLine = ({ details, millis, prefix, state }: Line): string =>
  [
    millis.toFixed(3).padStart(12),
    state.self.padEnd(4),
    state.role._tag.padEnd(12),
    `term ${state.currentTerm}`.padEnd(8),
    `vote ${state.votedFor ?? "-"}`.padEnd(8),
    `commit ${state.commitIndex}`.padEnd(11),
    `last ${state.log.lastIndex}`.padEnd(9),
    prefix + formatFields(details)
  ].join(" ")

const formatFields = ({ _tag, ...fields }: { readonly _tag?: string }): string =>
  [
    ...(_tag === undefined ? [] : [_tag]),
    ...Object.entries(fields).flatMap(([name, value]) =>
      value === undefined ? [] : [`${name}=${formatValue(value)}`]
    )
  ].join(" ")

const formatValue = (value: unknown): string => {
  if (value === null) return "-"
  if (typeof value !== "object") return typeof value === "string" ? value : JSON.stringify(value)
  if (Array.isArray(value)) return `[${value.map(formatValue).join(" ")}]`
  if (value instanceof Uint8Array) return `${value.byteLength}B`
  if ("offsets" in value) return formatBlock(value as LogEntry.EntryBlock)
  // A proposal also has the Deferred of its caller.
  if ("payload" in value && !("_tag" in value)) return formatValue(value.payload)
  return `(${formatFields(value)})`
}

/** `3..9@2` means the entries 3 to 9 of term 2, and `3..9@2-4` that the last one has term 4. */
const formatBlock = (block: LogEntry.EntryBlock): string => {
  const terms = block.firstTerm === block.lastTerm ? block.firstTerm : `${block.firstTerm}-${block.lastTerm}`
  return `${block.firstIndex}..${LogEntry.lastIndex(block)}@${terms}`
}
