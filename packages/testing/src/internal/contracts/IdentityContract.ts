/**
 * The part of the storage contract that is about a store's _identity_: its random store id, and the cluster
 * that it belongs to. A node that lost its identity in a restart would no longer be a voter. The contract is
 * the set of test cases that every implementation of `RaftStorage` must pass.
 *
 * `session(home, …)` opens the store of the node `home`, and closes it again, so two sessions in a row stand
 * for a restart.
 */
import type { StoredIdentity } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import { clusterIdOf, newStore } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Kit from "./StorageContractKit.ts"
import { append, block } from "./StorageScripts.ts"

const { home, session } = Kit

/**
 * Makes the identity of a cluster's member, with a random store id. The type `StoredIdentity` does not name
 * the fields `versions` and `ofApplication`. A store must keep them nevertheless, because a node with state
 * machines adds such fields.
 */
const makeMemberIdentity: Effect.Effect<StoredIdentity> = Effect.map(newStore, ({ storeId }) => ({
  storeId,
  cluster: {
    id: clusterIdOf([storeId]),
    isCreated: true,
    membership: Membership.ofVoters({ n1: "127.0.0.1:7001" })
  },
  machines: [{ name: "app/Bank", versions: [1, 2] }],
  ofApplication: { index: 7 }
}))

const save = (identity: StoredIdentity) => session(home, (store) => store.saveIdentity(identity))

/** Opens the store, and checks the identity that it has recovered. */
const expectIdentity = (expected: StoredIdentity | undefined, owner = home) =>
  session(owner, ({ recovered: { identity } }) =>
    Equal.equals(identity, expected)
      ? Effect.void
      : Kit.violated(`the identity is ${JSON.stringify(identity)}, not ${JSON.stringify(expected)}`)
  )

/** The cases that every store must pass. */
export const cases: ReadonlyArray<Kit.ContractCase> = [
  {
    name: "has no identity when new, and then the last one that was saved",
    run: Effect.gen(function* () {
      yield* expectIdentity(undefined)
      const member = yield* makeMemberIdentity
      const withoutCluster = { storeId: member.storeId, cluster: null }
      for (const identity of [withoutCluster, member, withoutCluster])
        yield* Effect.andThen(save(identity), expectIdentity(identity))
    })
  },
  {
    name: "saves an identity while the log is being written",
    run: Effect.gen(function* () {
      const identity = yield* makeMemberIdentity
      const batch = append(block(1, 1, 3))
      yield* session(home, (store) =>
        Effect.all([store.write(batch), store.saveIdentity(identity)], { concurrency: 2 })
      )
      yield* expectIdentity(identity)
      yield* Kit.expectReopened(Kit.sumOf([batch]))
    })
  }
]

/** The case for a `RaftStorage` that has a separate store for each node. */
export const manyHomesCase: Kit.ContractCase = {
  name: "keeps the identities of two nodes apart",
  run: Effect.andThen(Effect.flatMap(makeMemberIdentity, save), expectIdentity(undefined, Kit.ownerOf("n2")))
}

/**
 * The case for stores that can simulate a power failure. `losePower` closes the open store, and loses
 * whatever that store had not made durable.
 */
export const powerCase = <R>(
  losePower: (owner: StoreOwner) => Effect.Effect<void, never, R>
): Kit.ContractCase<R> => ({
  name: "keeps a saved identity when the power fails",
  run: Effect.gen(function* () {
    const identity = yield* makeMemberIdentity
    yield* session(home, (store) => Effect.andThen(store.saveIdentity(identity), losePower(home)))
    yield* expectIdentity(identity)
  })
})
