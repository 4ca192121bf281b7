/**
 * Records a span for each proposal that belongs to a trace, from its arrival at this node until the call ends. Its
 * parent is the span of the caller, which may be in another process.
 */
import * as Effect from "effect/Effect"
import type * as Tracer from "effect/Tracer"
import type { EntryId, NewEntry } from "../../raft/model/LogEntry.ts"
import type { GroupId, NodeId } from "../../raft/model/NodeId.ts"
import * as Spans from "../../raft/model/Spans.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import { Kind } from "../model/EntryKinds.ts"

/** Uses the tracer with which the node is provided. */
export const make = (node: {
  readonly nameOf: (entry: NewEntry) => string
  readonly groupId: GroupId
  readonly nodeId: NodeId
}) =>
  Effect.withFiberSucceed(({ cache: { tracer } }) => {
    const attributes = { "raft.group": node.groupId, "raft.node": node.nodeId }
    return <A extends EntryId, E>(call: Effect.Effect<A, E>, entry: NewEntry, parent?: Tracer.AnySpan) =>
      parent === undefined || tracer === undefined
        ? call
        : call.pipe(
            Effect.tap(({ index, term }) =>
              Effect.annotateCurrentSpan({ "raft.index": index, "raft.term": term })
            ),
            Effect.withSpan(
              Spans.nameOf(node.nameOf(entry), isCommand(entry) ? "apply" : "session"),
              { parent, kind: "server", attributes },
              { captureStackTrace: false }
            ),
            Effect.withTracer(tracer)
          )
  })

/** Whether the proposal has a command for the state machine. The others open, keep or close a session. */
const isCommand = ({ kind, payload }: NewEntry): boolean =>
  kind === "Command" || (kind === Kind.Session && SessionRecord.decode(payload)._tag === "Command")
