/** An application decides which clients may send commands and queries, by their certificates. */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { temporaryDirectory } from "../../../tests/support/Command.ts"
import { specificOf } from "@effect-raft/core/RaftError"

class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } },
  queries: { Now: { success: Schema.Int, read: (total) => total } }
}) {}

it.live("a client that is a reader because it has no node's name can ask but not send commands", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const authority = new Authority()
    const port = yield* Ports.reserve((base) => [base, base + 1])
    const clients = `127.0.0.1:${port + 1}`
    yield* Layer.build(
      NodeRaft.layer(Total, {
        nodeId: "n1",
        members: { n1: `127.0.0.1:${port}` },
        directory: `${directory}/n1`,
        clients,
        config: LongTimeouts.soleConfig,
        tls: authority.issue(directory, { name: "n1" })
      }).pipe(
        Layer.provide(
          CertificateRole.layer(({ subject = "" }) => (/^CN=n[123]$/m.test(subject) ? "node" : "reader"))
        )
      )
    )
    const clientOf = (name: string) =>
      Effect.map(
        Layer.build(
          NodeRaft.layerClient(Total, {
            ...LongTimeouts.client,
            endpoints: [clients],
            tls: authority.issue(directory, { name })
          })
        ),
        Context.get(Total)
      )
    const reports = yield* clientOf("reports")
    const { reason } = yield* Effect.flip(reports.Add())
    assert.deepInclude(specificOf(reason), { _tag: "Forbidden", role: "reader", needed: "writer" })
    yield* (yield* clientOf("n1")).Add()
    assert.strictEqual(yield* reports.Now(), 1)
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)
