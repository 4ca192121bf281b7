/**
 * Move coins between two accounts, so that their sum never changes.
 *
 * Go: a lock around each assignment prevents data races, but between the two halves another goroutine sees a
 * wrong sum. A lock must be held as long as the sum is wrong.
 *
 * Effect: other fibers run only at a `yield*`, so one assignment needs no lock. A `Semaphore` with one permit
 * is Go's mutex. It is simpler to replace the whole state in one step, because no other fiber can run in
 * between. In effect-raft, the fiber that owns a node's state does this.
 */
import * as Effect from "effect/Effect"
import * as Ref from "effect/Ref"
import * as Semaphore from "effect/Semaphore"
import { runAlone } from "./runAlone.ts"

export interface Accounts {
  readonly alice: number
  readonly bob: number
}

const rounds = 100
const initial: Accounts = { alice: 10_000, bob: 10_000 }
const total = (accounts: Accounts) => accounts.alice + accounts.bob

const addToAlice = (coins: number) => (accounts: Accounts) => ({ ...accounts, alice: accounts.alice + coins })
const addToBob = (coins: number) => (accounts: Accounts) => ({ ...accounts, bob: accounts.bob + coins })

interface Bank {
  readonly accounts: Ref.Ref<Accounts>
  readonly lock: Semaphore.Semaphore
}

/** A way to move coins from Bob to Alice (a negative amount moves them back). */
export type Transfer = (bank: Bank, coins: number) => Effect.Effect<void>

/** Wrong: each half is locked, but between them another fiber can take the lock and see a wrong sum. */
export const twoSections: Transfer = Effect.fnUntraced(function* (bank, coins) {
  yield* bank.lock.withPermit(Ref.update(bank.accounts, addToBob(-coins)))
  yield* Effect.yieldNow
  yield* bank.lock.withPermit(Ref.update(bank.accounts, addToAlice(coins)))
})

/** Right: the lock is held for as long as the sum is wrong. */
export const oneSection: Transfer = (bank, coins) =>
  bank.lock.withPermit(
    Ref.update(bank.accounts, addToBob(-coins)).pipe(
      Effect.andThen(Effect.yieldNow),
      Effect.andThen(Ref.update(bank.accounts, addToAlice(coins)))
    )
  )

/** Right, and without a lock: one synchronous step from old state to new. */
export const oneStep: Transfer = (bank, coins) =>
  Ref.update(bank.accounts, ({ alice, bob }) => ({ alice: alice + coins, bob: bob - coins }))

/**
 * In each round Bob pays Alice two coins and Alice pays Bob one, while an auditor keeps reading the accounts.
 * Returns how often the auditor saw a wrong sum, and the final balances.
 */
export const audit = Effect.fnUntraced(function* (transfer: Transfer) {
  const bank: Bank = { accounts: yield* Ref.make(initial), lock: yield* Semaphore.make(1) }
  const trade = (coins: number) =>
    transfer(bank, coins).pipe(Effect.andThen(Effect.yieldNow), Effect.repeat({ times: rounds - 1 }))
  const readAccounts = bank.lock.withPermit(Ref.get(bank.accounts))
  // The auditor yields after each read, so that its reads interleave with the transfers.
  const auditor = Effect.forEach(Array.from({ length: rounds * 3 }), () =>
    Effect.tap(readAccounts, () => Effect.yieldNow)
  )
  const [, , seen] = yield* Effect.all([trade(2), trade(-1), auditor], { concurrency: "unbounded" })
  return {
    wrongTotalsSeen: seen.filter((accounts) => total(accounts) !== total(initial)).length,
    end: yield* Ref.get(bank.accounts)
  }
})

runAlone(
  import.meta,
  Effect.all({ twoSections: audit(twoSections), oneSection: audit(oneSection), oneStep: audit(oneStep) })
)
