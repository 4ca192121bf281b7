/** The spans of methods and commands, with a tracer and without one. */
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

/** A tracer that keeps its spans, and a function that shows those of one name. */
const recording = () => {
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

const parentOf = ({ parent }: Tracer.Span) => Option.getOrUndefined(parent)?.spanId

describe("the spans of a state machine", () => {
  it.effect("a command at a follower is one trace with the span of the leader that applies it", () => {
    const { named, spans, tracer } = recording()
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
      assert.strictEqual(parentOf(method!), caller!.spanId)
      assert.strictEqual(parentOf(applied!), method!.spanId)
      assert.deepStrictEqual(Object.fromEntries(method!.attributes), {
        "raft.group": "default",
        "raft.node": follower,
        "raft.outcome": "applied"
      })
      assert.strictEqual(applied!.attributes.get("raft.node"), leader)
      assert.isTrue(spans.every(({ status }) => status._tag === "Ended"))
    }).pipe(Effect.withTracer(tracer))
  })

  it.effect("a command that the state machine refuses was applied, and a query has no outcome", () => {
    const { named, tracer } = recording()
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "2" })
      yield* Effect.flip(cluster.client(Bank).Transfer({ from: "ann", to: "bob", amount: 7 }))
      yield* cluster.client(Bank).Balance({ of: "ann" })
      assert.strictEqual(named("Bank.Transfer")[0]!.attributes.get("raft.outcome"), "applied")
      assert.isUndefined(named("Bank.Balance")[0]!.attributes.get("raft.outcome"))
    }).pipe(Effect.withTracer(tracer))
  })

  it.effect("a command without a leader has the outcome of its error", () => {
    const { named, tracer } = recording()
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "3" })
      const [n1, ...others] = cluster.nodeIds
      yield* cluster.awaitLeader()
      for (const id of others) yield* cluster.stop(id)
      const error = yield* Effect.flip(cluster.at(Bank, n1!).Deposit({ to: "ann", amount: 1 }))
      assert.strictEqual(named("Bank.Deposit")[0]!.attributes.get("raft.outcome"), error.outcome)
    }).pipe(Effect.withTracer(tracer))
  })

  const forwarded = Effect.gen(function* () {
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

  it.effect("without a tracer, a forwarded command has no span", () =>
    Effect.gen(function* () {
      assert.notProperty(yield* forwarded, "traceParent")
    })
  )

  it.effect("a forwarded command has the ids of its caller's span, and whether it is sampled", () => {
    const { spans, tracer } = recording()
    return Effect.gen(function* () {
      const { traceParent } = yield* forwarded
      const { sampled, spanId, traceId } = Spans.fromTraceParent(traceParent)!
      assert.deepInclude(spans[0], { sampled, spanId, traceId })
      assert.isFalse(Spans.fromTraceParent(`${traceParent!.slice(0, -1)}0`)!.sampled)
      assert.isUndefined(Spans.fromTraceParent("00-1-2-01"))
    }).pipe(Effect.withTracer(tracer))
  })
})
