/**
 * Tests the tracing spans of a state machine's calls, and how a follower passes its caller's span on to the
 * leader. The first group uses real nodes in a test cluster. The second uses only a follower's `Forwarding`,
 * with stubs for the rest of the node.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import type { ForwardProposal, RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Harness from "../../support/consensus/Harness.ts"
import * as ForwardAdmission from "../../../src/internal/raft/calls/ForwardAdmission.ts"
import { ForwardDedup } from "../../../src/internal/raft/calls/ForwardDedup.ts"
import * as Forwarding from "../../../src/internal/raft/calls/Forwarding.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Spans from "../../../src/internal/raft/model/Spans.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { Bank } from "../../support/Bank.ts"

/** Returns a tracer that adds each new span to `spans`. `named` selects the spans with one name. */
const makeRecordingTracer = () => {
  const spans: Array<Tracer.Span> = []
  const tracer = Tracer.make({
    span: (options) => {
      const span = new Tracer.NativeSpan(options)
      spans.push(span)
      return span
    }
  })
  return { spans, tracer, named: (name: string) => spans.filter((span) => span.name === name) }
}

const parentIdOf = ({ parent }: Tracer.Span) => Option.getOrUndefined(parent)?.spanId

describe("the spans of a state machine", () => {
  it.effect(
    "a command at a follower has a span there and a child span at the leader, in the caller's trace",
    () => {
      const { named, spans, tracer } = makeRecordingTracer()
      return Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "1" })
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((id) => id !== leader)!
        yield* cluster.at(Bank, follower).Deposit({ to: "ann", amount: 3 }).pipe(Effect.withSpan("caller"))

        const [caller] = named("caller")
        const [method] = named("Bank.Deposit")
        const [applied] = named("Bank.apply")
        assert.strictEqual(spans.length, 3)
        assert.deepStrictEqual(
          spans.map(({ traceId }) => traceId),
          spans.map(() => caller!.traceId)
        )
        assert.strictEqual(parentIdOf(method!), caller!.spanId)
        assert.strictEqual(parentIdOf(applied!), method!.spanId)
        assert.deepStrictEqual(Object.fromEntries(method!.attributes), {
          "raft.group": "default",
          "raft.node": follower,
          "raft.outcome": "applied"
        })
        assert.strictEqual(applied!.attributes.get("raft.node"), leader)
        assert.isTrue(spans.every(({ status }) => status._tag === "Ended"))
      }).pipe(Effect.withTracer(tracer))
    }
  )

  it.effect(
    "a command that fails with its declared error has the outcome applied, and a query has no outcome",
    () => {
      const { named, tracer } = makeRecordingTracer()
      return Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "2" })
        // Ann has no money, so the handler returns `InsufficientFunds`.
        yield* Effect.flip(cluster.client(Bank).Transfer({ from: "ann", to: "bob", amount: 7 }))
        yield* cluster.client(Bank).Balance({ of: "ann" })
        assert.strictEqual(named("Bank.Transfer")[0]!.attributes.get("raft.outcome"), "applied")
        assert.isUndefined(named("Bank.Balance")[0]!.attributes.get("raft.outcome"))
      }).pipe(Effect.withTracer(tracer))
    }
  )

  it.effect("a command that fails for lack of a quorum has the outcome of its error", () => {
    const { named, tracer } = makeRecordingTracer()
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "3" })
      const [n1, ...others] = cluster.nodeIds
      yield* cluster.awaitLeader()
      for (const id of others) yield* cluster.stop(id)
      const error = yield* Effect.flip(cluster.at(Bank, n1!).Deposit({ to: "ann", amount: 1 }))
      assert.strictEqual(named("Bank.Deposit")[0]!.attributes.get("raft.outcome"), error.outcome)
    }).pipe(Effect.withTracer(tracer))
  })
})

describe("a command that a follower forwards to the leader", () => {
  /** Forwards a command from within a span named "caller", and returns the message for the leader. */
  const forwardCommand = Effect.gen(function* () {
    const sent: Array<RaftMessage> = []
    const follower = Forwarding.make({
      nowMillis: () => 0,
      timeoutMillis: 3000,
      firstRequestId: 1,
      admission: ForwardAdmission.make(
        () => Harness.follower({ term: 1 }).state,
        () => 0,
        () => {}
      ),
      dedup: new ForwardDedup(1 as Term),
      currentTerm: () => 1 as Term,
      isLeader: () => false,
      isLeaving: () => false,
      isMember: () => true,
      runFork: () => undefined,
      explainWait: (reason) => reason,
      // Reports that the message could not be sent, so that `forward` fails instead of waiting for an answer.
      send: (_to, message) => {
        sent.push(message)
        return false
      }
    })
    yield* Effect.flip(
      follower.forward(NodeId.make("n2"), 1 as Term, {
        kind: "Command",
        machine: 1,
        payload: new Uint8Array()
      })
    )
    return sent[0] as ForwardProposal
  }).pipe(Effect.withSpan("caller"))

  it.effect("has no traceParent if the application has no tracer", () =>
    Effect.gen(function* () {
      assert.notProperty(yield* forwardCommand, "traceParent")
    })
  )

  it.effect("has a traceParent with the ids of its caller's span, and whether it is sampled", () => {
    const { spans, tracer } = makeRecordingTracer()
    return Effect.gen(function* () {
      const { traceParent } = yield* forwardCommand
      const { sampled, spanId, traceId } = Spans.fromTraceParent(traceParent)!
      assert.deepInclude(spans[0], { sampled, spanId, traceId })

      // The last digit of a W3C `traceparent` says whether the trace is sampled.
      const unsampled = `${traceParent!.slice(0, -1)}0`
      assert.isFalse(Spans.fromTraceParent(unsampled)!.sampled)
    }).pipe(Effect.withTracer(tracer))
  })
})

it("a traceParent whose ids are too short is ignored", () => {
  assert.isUndefined(Spans.fromTraceParent("00-1-2-01"))
})
