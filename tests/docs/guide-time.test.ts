/**
 * Runs the example of docs/guides/machines/leases.md in simulated clusters, on virtual time. A client stays
 * the owner for ten seconds after its last `Claim`.
 *
 * The guide shows the code between the `guide:` comments word for word, so change both together.
 */
// guide: machine
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

const ttlMillis = 10_000

class Owner extends StateMachine.Service<Owner>()("app/Owner", {
  state: Schema.NullOr(Schema.Struct({ client: Schema.String, renewedMillis: Schema.Finite })),
  initial: null,
  commands: {
    /** A client wants to be or to remain the owner. Returns the owner after the command. */
    Claim: {
      payload: { client: Schema.String },
      success: Schema.String,
      // Under overload it does not wait behind the other commands, so that the owner keeps its lease.
      renewsLease: true,
      // The owner also keeps its lease while the machine is over its quota.
      freesSpace: true,
      apply: (owner, { client }, meta) => {
        const isOwned = owner !== null && !StateMachine.hasLeaseEnded({ ...owner, ttlMillis }, meta)
        if (isOwned && owner.client !== client) return { state: owner, success: owner.client }
        return { state: { client, renewedMillis: meta.uptimeMillis }, success: client }
      }
    }
  }
}) {}
// guide: end

import { Heap } from "@effect-raft/core/RaftNode"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Guide from "./Guide.ts"

it.effect("an owner that does not renew its lease is replaced after ten seconds, and not before", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Owner, { size: 3, seed: "guide" })
    yield* cluster.awaitLeader()
    /** Returns the owner after the claim. */
    const claim = (client: string) => cluster.client(Owner).Claim({ client })

    assert.strictEqual(yield* claim("a"), "a")
    assert.strictEqual(yield* claim("b"), "a")
    yield* cluster.advance("9 seconds")
    assert.strictEqual(yield* claim("b"), "a")
    yield* cluster.advance("1 second")
    assert.strictEqual(yield* claim("b"), "b")
  })
)

it.effect("an owner that renews its lease keeps it while the heap is over its quota", () =>
  Effect.gen(function* () {
    // The node measures a fake heap. Its quota is at most 80 % of the limit, so 900 bytes exceed it.
    let usedBytes = 0
    const cluster = yield* Effect.provideService(RaftTest.make(Owner, { size: 1 }), Heap, {
      limitBytes: 1000,
      usedBytes: () => usedBytes,
      allocatedBytes: () => usedBytes,
      requestCollection: Effect.void
    })
    const owner = cluster.client(Owner)
    usedBytes = 900

    // These 16 seconds are longer than the lease, so "a" remains the owner only if its renewals get through.
    for (let renewal = 0; renewal < 4; renewal++) {
      yield* owner.Claim({ client: "a" })
      yield* cluster.advance("4 seconds")
    }
    assert.isTrue((yield* cluster.node("n1").status).machines[0]!.isOverQuota)
    assert.strictEqual(yield* owner.Claim({ client: "b" }), "a")
  })
)

it("the guide shows the example exactly as it is in this file", () => {
  const regions = Guide.readRegions(import.meta.filename)
  assert.lengthOf(regions, 1)
  assert.includeMembers(Guide.readUnmarkedBlocks("docs/guides/machines/leases.md"), regions)
})
