/**
 * Tests that a command's trace continues across TCP, from its caller to the leader that applies it. Three
 * nodes and a remote client run in this process, with real sockets and files. The nodes share one tracer, and
 * each call has another, so the ids that link their spans must have been sent with the command.
 */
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

it.live(
  "when a remote client or a follower sends a command, the leader's span is a child of the caller's",
  () =>
    Effect.gen(function* () {
      // Start the nodes and the client.
      const directory = yield* temporaryDirectory
      const members = yield* addresses
      const clients = yield* addresses
      const nodesRecorder = Spans.makeRecorder()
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
      ).pipe(Effect.withTracer(nodesRecorder.tracer))
      const client = yield* Layer.build(
        NodeRaft.layerClient(Sum, { ...LongTimeouts.client, endpoints: Object.values(clients) })
      )

      // If the caller has installed no tracer, the nodes record nothing, even though the call is within a
      // span.
      yield* Context.get(client, Sum).Add({ by: 1 }).pipe(Effect.withSpan("untraced"))
      assert.deepStrictEqual(nodesRecorder.spans, [])

      // Find the leader and a follower.
      const statusWithLeader = yield* Context.get(nodes[0], RaftNode).statusChanges.pipe(
        Stream.filter(({ leader }) => leader !== null),
        Stream.runHead
      )
      const { leader } = Option.getOrThrow(statusWithLeader)
      const follower = nodes.find((node) => Context.get(node, RaftNode).nodeId !== leader)!

      // Make a traced call from the client, and one from the follower.
      for (const caller of [client, follower]) {
        const callerRecorder = Spans.makeRecorder()
        nodesRecorder.spans.length = 0
        yield* Context.get(caller, Sum).Add({ by: 1 }).pipe(Effect.withTracer(callerRecorder.tracer))

        const callSpan = callerRecorder.spans[0]!
        const applySpan = nodesRecorder.spans.find(({ name }) => name === "Sum.apply")!
        assert.strictEqual(callSpan.name, "Sum.Add")
        assert.strictEqual(applySpan.traceId, callSpan.traceId)
        assert.strictEqual(Option.getOrThrow(applySpan.parent).spanId, callSpan.spanId)
        assert.strictEqual(applySpan.attributes.get("raft.node"), leader)
      }
    }).pipe(Effect.scoped)
)
