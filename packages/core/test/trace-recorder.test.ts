/** The events that a recorder emits for one node. */
import { assert, describe, it } from "@effect/vitest"
import { ResolvedConfig } from "../src/internal/model/ResolvedConfig.ts"
import * as NodeState from "../src/internal/consensus/NodeState.ts"
import * as LogIndex from "../src/internal/model/LogIndex.ts"
import * as Membership from "../src/internal/model/Membership.ts"
import { NodeId } from "../src/internal/model/NodeId.ts"
import * as Term from "../src/internal/model/Term.ts"
import type { TraceEvent } from "../src/internal/trace/TraceEvent.ts"
import * as TraceEvents from "../src/internal/trace/TraceEvent.ts"
import * as TraceRecorder from "../src/internal/trace/TraceRecorder.ts"

describe("a recorder", () => {
  const [n1, n2] = [NodeId.make("n1"), NodeId.make("n2")]
  const initial = NodeState.initial({
    self: n1,
    config: ResolvedConfig.make({}),
    membership: Membership.ofVoters({ n1: "memory:n1" }),
    hardState: { currentTerm: Term.zero, votedFor: null },
    base: { index: LogIndex.zero, term: Term.zero },
    blocks: [],
    committed: LogIndex.zero,
    snapshot: undefined,
    firstRequestId: 0,
    readings: { nowMillis: 0, wallMillis: 0, jitter: 0 }
  })

  const start = () => {
    const events: Array<TraceEvent> = []
    const recorder = TraceRecorder.make({
      nodeId: n1,
      nowMillis: () => 1.23456,
      emit: (event) => void events.push(event)
    })
    recorder.onStart?.(initial, 0)
    return { recorder, events }
  }

  it("records a new membership, and both sets of voters while it is joint", () => {
    const { recorder, events } = start()
    const membership: Membership.Membership = {
      _tag: "Joint",
      voters: [{ id: n2, address: "memory:n2" }],
      learners: [],
      outgoing: initial.membership.voters
    }
    recorder.onStep?.({ before: initial, after: { ...initial, membership }, actions: [] })
    assert.deepInclude(events[1], { _tag: "ConfigurationAdopted", membership, voters: [n2], outgoing: [n1] })
    assert.deepStrictEqual(TraceEvents.fromLine(TraceEvents.toLine(events[1]!)), events[1])
    assert.deepInclude(TraceEvents.momentOf(events[1]!), { outgoing: [n1], timeMillis: 1.235 })
  })

  it("records nothing more after a power failure", () => {
    const { recorder, events } = start()
    recorder.onCrash("Kept")
    recorder.onEvent?.({ _tag: "ElectionDue" })
    recorder.onCrash("Lost")
    assert.deepStrictEqual(
      events.slice(1).map(({ _tag }) => _tag),
      ["Crashed"]
    )
  })
})
