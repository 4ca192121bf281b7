/** The spans of a remote client, a follower and the leader over TCP, each with its own tracer. */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as Spans from "../../../tests/support/Spans.ts"

class Sum extends StateMachine.Service<Sum>()("test/Sum", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (sum, { by }) => ({ state: sum + by }) } }
}) {}

it.live("a command of a remote client or a follower is one trace with the span of the leader", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const [members, clients] = [yield* addresses, yield* addresses]
    const ofNodes = Spans.makeRecorder()
    const nodes = yield* Effect.forEach(["n1", "n2", "n3"] as const, (nodeId) =>
      Layer.build(
        NodeRaft.layer(Sum, {
          nodeId,
          members,
          directory: `${directory}/${nodeId}`,
          clients: clients[nodeId],
          config: LongTimeouts.config
        })
      )
    ).pipe(Effect.withTracer(ofNodes.tracer))
    const client = yield* Layer.build(
      NodeRaft.layerClient(Sum, { ...LongTimeouts.client, endpoints: Object.values(clients) })
    )

    // Without a tracer at the caller, the nodes have nothing to record.
    yield* Context.get(client, Sum).Add({ by: 1 }).pipe(Effect.withSpan("untraced"))
    assert.deepStrictEqual(ofNodes.spans, [])

    const known = yield* Context.get(nodes[0], RaftNode).statusChanges.pipe(
      Stream.filter(({ leader }) => leader !== null),
      Stream.runHead
    )
    const { leader } = Option.getOrThrow(known)
    const follower = nodes.find((node) => Context.get(node, RaftNode).nodeId !== leader)!
    for (const caller of [client, follower]) {
      const { spans, tracer } = Spans.makeRecorder()
      ofNodes.spans.length = 0
      yield* Context.get(caller, Sum).Add({ by: 1 }).pipe(Effect.withTracer(tracer))
      const [method] = spans
      const applied = ofNodes.spans.find(({ name }) => name === "Sum.apply")!
      assert.strictEqual(method!.name, "Sum.Add")
      assert.strictEqual(applied.traceId, method!.traceId)
      assert.strictEqual(Option.getOrThrow(applied.parent).spanId, method!.spanId)
      assert.strictEqual(applied.attributes.get("raft.node"), leader)
    }
  }).pipe(Effect.scoped)
)
