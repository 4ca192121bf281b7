/** What a node knows of its cluster after a restart (`raft/node/Recovery`). */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Election from "../../../src/internal/raft/consensus/Election.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import { ClusterId, newStore } from "../../../src/internal/raft/model/ClusterIdentity.ts"
import { ClusterName, GroupId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Recovery from "../../../src/internal/raft/node/Recovery.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, term } from "../../support/consensus/Harness.ts"

it.effect(
  "a member that lost its data and was added again neither votes nor starts elections after a restart, until it has the log",
  () =>
    Effect.gen(function* () {
      const storage = MemoryStorage.make()
      const owner = {
        clusterName: ClusterName.make("test"),
        groupId: GroupId.make("default"),
        nodeId: Build.id("n1")
      }
      const membership = Build.membership({ voters: 3 })
      const joined = { term: term(4), index: index(7) }
      const cluster = { id: ClusterId.make("c".repeat(32)), isCreated: true, membership, joined }
      const store = yield* newStore
      yield* Effect.scoped(
        Effect.flatMap(storage.open(owner), ({ saveIdentity }) => saveIdentity({ ...store, cluster }))
      )
      const { actions, state } = yield* Recovery.recover({
        store: yield* storage.open(owner),
        owner,
        config: Build.config(),
        membership,
        newRequestId: () => 1,
        takeReadings: () => ({ nowMillis: 0, wallMillis: 0, jitter: 0 })
      })
      assert.strictEqual(state.joinedIndex, 7)
      assert.strictEqual(state.currentTerm, 4)
      assert.deepStrictEqual(
        actions.map((action) => action._tag === "Persist" && action.hardState),
        [{ currentTerm: joined.term, votedFor: null }]
      )
      assert.isFalse(Election.mayCampaign(state))
    }).pipe(Effect.scoped)
)
