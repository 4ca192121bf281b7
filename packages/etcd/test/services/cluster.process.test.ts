/**
 * The etcd methods that change the members or the leader must not depend on a read. If a read failed after
 * the change, its error would tell the client that the change had not been made.
 *
 * The test calls the handlers directly, without a server. The node is real, but all its reads fail.
 */
import { fromReason, ShuttingDown } from "@effect-raft/core/RaftError"
import { CreationGuard } from "@effect-raft/core/unstable"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Call } from "../../src/internal/server/Handlers.ts"
import type { Access } from "../../src/internal/services/Access.ts"
import * as Backend from "../../src/internal/services/Backend.ts"
import * as ClusterService from "../../src/internal/services/ClusterService.ts"
import * as MaintenanceService from "../../src/internal/services/MaintenanceService.ts"
import * as Nodes from "../support/Nodes.ts"

/** The handlers pass this only to `access`, which lets everybody change the cluster. */
const call = {} as Call
const access = { requireRoot: () => Effect.void } as Partial<Access> as Access

it.live("MemberAdd and MoveLeader succeed even if the node can no longer serve reads", () =>
  Effect.gen(function* () {
    // A cluster's only node may add another only if something, such as an archive, guards its first start.
    const startGuarded = Effect.provideService(Nodes.startOne(), CreationGuard, () => Effect.void)
    const { context, machine, nodeId, url } = yield* startGuarded
    const failingRead = () => Effect.fail(fromReason(new ShuttingDown()))
    const backend = yield* Backend.make.pipe(
      Effect.provideService(KvMachine.Node, { ...machine, read: failingRead }),
      Effect.provideContext(context)
    )

    const { MemberAdd } = ClusterService.make(backend, access, { url: () => url, tls: undefined })
    // The user name in a peer URL is the id of the new node.
    const added = yield* MemberAdd({ peerURLs: ["http://n4@127.0.0.1:1"], isLearner: true }, call)
    assert.strictEqual(added.member?.name, "n4")

    // The node is the only voter, so it transfers the leadership to itself.
    const { MoveLeader } = MaintenanceService.make(backend, access)
    yield* MoveLeader({ targetID: Backend.idOf(nodeId) }, call)
  })
)
