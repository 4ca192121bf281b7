/**
 * Tests that an application can decide what a remote client may do, by deriving a role from the client's
 * certificate with `CertificateRole.layer`. A `reader` may only send queries. The role `node` allows
 * everything.
 *
 * One node and its clients run in this process, with real files, TCP and TLS.
 */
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

/**
 * The application's rule: a certificate with the common name n1, n2 or n3 is a node's; any other is a
 * reader's.
 */
const layerRoles = CertificateRole.layer(({ subject = "" }) =>
  /^CN=n[123]$/m.test(subject) ? "node" : "reader"
)

it.live("a client to which the application gives the role reader can send queries, but not commands", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const ca = new Authority()
    // The first port is for peers, and the second for clients.
    const port = yield* Ports.reserve((base) => [base, base + 1])
    const clients = `127.0.0.1:${port + 1}`
    yield* Layer.build(
      NodeRaft.layer(Total, {
        nodeId: "n1",
        members: { n1: `127.0.0.1:${port}` },
        directory: `${directory}/n1`,
        clients,
        config: LongTimeouts.soleConfig,
        tls: ca.issue(directory, { name: "n1" })
      }).pipe(Layer.provide(layerRoles))
    )
    /** Makes a client whose certificate has this common name. */
    const clientOf = (name: string) =>
      Effect.map(
        Layer.build(
          NodeRaft.layerClient(Total, {
            ...LongTimeouts.client,
            endpoints: [clients],
            tls: ca.issue(directory, { name })
          })
        ),
        Context.get(Total)
      )

    const reader = yield* clientOf("reports")
    const { reason } = yield* Effect.flip(reader.Add())
    assert.deepInclude(specificOf(reason), { _tag: "Forbidden", role: "reader", needed: "writer" })

    // The same command succeeds with a node's name, and the reader sees that only this one was applied.
    const clientWithNodeName = yield* clientOf("n1")
    yield* clientWithNodeName.Add()
    assert.strictEqual(yield* reader.Now(), 1)
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)
