import { fromReason, ShuttingDown } from "@effect-raft/core/RaftError"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Call } from "../../src/internal/server/Handlers.ts"
import type { Access } from "../../src/internal/services/Access.ts"
import * as Backend from "../../src/internal/services/Backend.ts"
import * as ClusterService from "../../src/internal/services/ClusterService.ts"
import * as MaintenanceService from "../../src/internal/services/MaintenanceService.ts"
import * as Nodes from "../support/Nodes.ts"

const call = {} as Call
const access = { requireRoot: () => Effect.void } as Partial<Access> as Access

it.live("a change of the members or the leader that was made succeeds, although no read does any more", () =>
  Effect.gen(function* () {
    const { context, machine, nodeId, url } = yield* Nodes.one()
    const read = () => Effect.fail(fromReason(new ShuttingDown()))
    const backend = yield* Backend.make.pipe(
      Effect.provideService(KvMachine.Node, { ...machine, read }),
      Effect.provideContext(context)
    )
    const { MemberAdd } = ClusterService.make(backend, access, { url: () => url, tls: undefined })
    const added = yield* MemberAdd({ peerURLs: ["http://n4@127.0.0.1:1"], isLearner: true }, call)
    assert.strictEqual(added.member?.name, "n4")
    yield* MaintenanceService.make(backend, access).MoveLeader({ targetID: Backend.idOf(nodeId) }, call)
  })
)
