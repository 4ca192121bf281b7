/**
 * The cases of the storage contract for the identity, without which a restarted node is no longer a voter.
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

/** It has fields that `StoredIdentity` does not name, as the identity of a node with state machines does. */
const newMember: Effect.Effect<StoredIdentity> = Effect.map(newStore, ({ storeId }) => ({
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

const expectIdentity = (expected: StoredIdentity | undefined, owner = home) =>
  session(owner, ({ recovered: { identity } }) =>
    Equal.equals(identity, expected)
      ? Effect.void
      : Kit.violated(`the identity is ${JSON.stringify(identity)}, not ${JSON.stringify(expected)}`)
  )

export const cases: ReadonlyArray<Kit.ContractCase> = [
  {
    name: "has no identity when new, and then the last one that was saved",
    run: Effect.gen(function* () {
      yield* expectIdentity(undefined)
      const member = yield* newMember
      const alone = { storeId: member.storeId, cluster: null }
      for (const identity of [alone, member, alone])
        yield* Effect.andThen(save(identity), expectIdentity(identity))
    })
  },
  {
    name: "saves an identity while the log is being written",
    run: Effect.gen(function* () {
      const [identity, batch] = [yield* newMember, append(block(1, 1, 3))]
      yield* session(home, (store) =>
        Effect.all([store.write(batch), store.saveIdentity(identity)], { concurrency: 2 })
      )
      yield* expectIdentity(identity)
      yield* Kit.expectReopened(Kit.sumOf([batch]))
    })
  }
]

export const manyHomesCase: Kit.ContractCase = {
  name: "keeps the identities of two nodes apart",
  run: Effect.andThen(Effect.flatMap(newMember, save), expectIdentity(undefined, Kit.ownerOf("n2")))
}

export const powerCase = <R>(
  losePower: (owner: StoreOwner) => Effect.Effect<void, never, R>
): Kit.ContractCase<R> => ({
  name: "keeps a saved identity when the power fails",
  run: Effect.gen(function* () {
    const identity = yield* newMember
    yield* session(home, (store) => Effect.andThen(store.saveIdentity(identity), losePower(home)))
    yield* expectIdentity(identity)
  })
})
