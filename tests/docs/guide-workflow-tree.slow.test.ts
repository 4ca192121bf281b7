/** Runs the tree of parents from docs/guides/workflows/write-a-workflow.md, and counts its requests. */
import { RaftTest } from "@effect-raft/testing"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { assert, it } from "@effect/vitest"
import { Array, Effect, Layer, Schema } from "effect"
import { DurableClock, Workflow } from "effect/workflow"

const payload = { name: Schema.String, ids: Schema.Array(Schema.Int) }
const Campaign = Workflow.make("Campaign", { payload, idempotencyKey: ({ name }) => name })
const Group = Workflow.make("Group", { payload, idempotencyKey: ({ ids, name }) => `${name}/${ids[0]}` })
const Invite = Workflow.make("Invite", {
  payload: { id: Schema.Int },
  error: Schema.String,
  idempotencyKey: ({ id }) => String(id)
})

it.effect("in a tree of parents, a child's end replays only its own group", () =>
  Effect.gen(function* () {
    let requests = 0
    const invite = (id: number) => {
      requests++
      return Invite.execute({ id })
    }
    // The invitations end one by one. The first one fails, which must not end its group.
    const InviteLive = Invite.toLayer(({ id }) =>
      DurableClock.sleep({ name: "answer", duration: `${5 * id} seconds`, inMemoryThreshold: 0 }).pipe(
        Effect.andThen(id === 1 ? Effect.fail("bounced") : Effect.void)
      )
    )

    const atOnce = { concurrency: "unbounded", discard: true } as const
    const CampaignLive = Campaign.toLayer(({ ids, name }) =>
      Effect.forEach(Array.chunksOf(ids, 30), (group) => Group.execute({ name, ids: group }), atOnce)
    )
    const GroupLive = Group.toLayer(({ ids }) => Effect.forEach(ids, (id) => Effect.exit(invite(id)), atOnce))

    const app = Layer.mergeAll(CampaignLive, GroupLive, InviteLive).pipe(
      Layer.provideMerge(RaftRunner.layerMemory)
    )
    const cluster = yield* RaftTest.make(ClusterMachine, { app, size: 1 })
    const ids = Array.range(1, 35)
    const campaign = Effect.provide(Campaign.execute({ name: "spring", ids }), cluster.app("n1"))
    yield* cluster.drive(campaign, { within: "5 minutes" })

    // A group asks for all of its children at its start, and after each one's end. The groups have 30 and 5
    // children. A single parent would need 35 * 36 = 1,260 requests.
    assert.strictEqual(requests, 30 * 31 + 5 * 6)
  })
)
