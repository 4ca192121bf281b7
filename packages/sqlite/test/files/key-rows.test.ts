/**
 * A SQL machine stores its idempotency keys as rows of the internal table `raft_rows_keys` (see
 * `sql/KeyRows.ts`). Each key is stored with the reply that a retry gets. Its _owner_ is the caller who has
 * used it, and an owner's _usage_ is the total size of its keys.
 *
 * The last test runs a node on virtual time. The others use an in-memory database directly.
 * `removeExpired(now, limit)` removes up to `limit` of the oldest keys that have expired by the time `now`.
 */
import * as Caller from "@effect-raft/core/Caller"
import type { KeptKey } from "@effect-raft/core/unstable"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { type Database, inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import * as KeyRows from "../../src/internal/sql/KeyRows.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { command } from "../support/Commands.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** A random key of the web user "ann". Its fingerprint is the largest safe integer. */
const makeKey = (fields: Partial<KeptKey> = {}): KeptKey => ({
  owner: '["web","ann"]',
  key: crypto.randomUUID(),
  fingerprint: 2 ** 53 - 1,
  expiresMillis: 1,
  reply: Uint8Array.of(0, 1),
  ...fields
})

/** A limit for `removeExpired` that stands for an ordinary batch of keys. */
const batchKeys = 256

it("usage follows inserts and expiry, and a restarted node computes the same usage from the rows", () => {
  const database = inMemory([])
  const { keys } = database
  // The first owner is a prefix of the second, and the third has more bytes than characters.
  const owners = ['["web","a"]', '["web","a"]x', '["web","é"]']
  const readUsage = (store = keys) => owners.map((owner) => store.usedBytes(owner))
  expect(readUsage()).toEqual([0, 0, 0])

  // The owners take turns to insert three keys each. Key number n expires at the time n.
  const inserted = Array.from({ length: 9 }, (_, index) =>
    makeKey({ owner: owners[index % 3]!, expiresMillis: index })
  )
  for (const kept of inserted) keys.insert(kept)
  // The size of one key of each owner.
  const sizeA = keys.sizeOf(inserted[0]!)
  const sizeB = keys.sizeOf(inserted[1]!)
  const sizeC = keys.sizeOf(inserted[2]!)

  // Keys 0 to 5 have expired, but the limit lets only keys 0 to 3 go, two of which are the first owner's.
  const limit = 4
  expect(keys.removeExpired(5, limit)).toEqual({ freedBytes: 2 * sizeA + sizeB + sizeC, nextExpiryMillis: 4 })
  expect(readUsage()).toEqual([sizeA, 2 * sizeB, 2 * sizeC])
  const afterRestart = KeyRows.open(database)
  expect(readUsage(afterRestart)).toEqual(readUsage())
  expect(keys.get(owners[0]!, inserted[3]!.key)).toBeUndefined()
  expect(keys.get(owners[1]!, inserted[4]!.key)).toMatchObject(inserted[4]!)

  // Remove keys 4 and 5, and then the rest.
  expect(keys.removeExpired(5, limit).nextExpiryMillis).toBe(6)
  expect(keys.removeExpired(8, limit).nextExpiryMillis).toBe(Infinity)
  expect(readUsage()).toEqual([0, 0, 0])
})

if (includesSlow)
  it.each([
    ["the keys of a web page", () => makeKey()],
    ["the shortest keys", (index: number) => makeKey({ owner: '["web","a"]', key: index.toString(36) })],
    [
      // Both the id and the key have 255 bytes.
      "the longest keys and ids",
      () => makeKey({ owner: `["web","${"語".repeat(85)}"]`, key: crypto.randomUUID().padEnd(255) })
    ],
    ["replies of half a database page", () => makeKey({ reply: new Uint8Array(2_000) })],
    ["replies of several database pages", () => makeKey({ reply: new Uint8Array(9_000) })]
  ])("%s take less space than `sizeOf` counts, also after most have expired", (_, makeNext) => {
    const database = inMemory([])
    const { keys } = database
    // The first key creates the table, whose initial pages should not count.
    keys.insert(makeKey({ expiresMillis: 0 }))
    const emptyBytes = database.usedBytes()

    let countedBytes = 0
    for (let index = 0; index < 4_000; index++) {
      const kept = { ...makeNext(index), expiresMillis: index }
      keys.insert(kept)
      countedBytes += keys.sizeOf(kept)
    }
    expect(database.usedBytes() - emptyBytes).toBeLessThan(countedBytes)

    // Remove three quarters of the keys, in batches.
    const nowMillis = 3_000
    let nextMillis = 0
    while (nextMillis <= nowMillis) {
      const { freedBytes, nextExpiryMillis } = keys.removeExpired(nowMillis, batchKeys)
      countedBytes -= freedBytes
      nextMillis = nextExpiryMillis
    }
    expect(database.usedBytes() - emptyBytes).toBeLessThan(countedBytes)
  })

// Removing many large replies at once would block the node.
it("expired keys with large replies are removed a few at a time", () => {
  const { keys } = inMemory([])
  // Each key counts as about 3 MB, and one call stops when it has reached 4 MiB, so it removes two.
  for (let index = 0; index < 5; index++)
    keys.insert(makeKey({ expiresMillis: index, reply: new Uint8Array(1_500_000) }))
  // All five have expired. Key number n expires at the time n, so the next expiry names the oldest key left.
  const nowMillis = 10
  expect(keys.removeExpired(nowMillis, batchKeys).nextExpiryMillis).toBe(2)
  expect(keys.removeExpired(nowMillis, batchKeys).nextExpiryMillis).toBe(4)
  expect(keys.removeExpired(nowMillis, batchKeys).nextExpiryMillis).toBe(Infinity)
})

it.each(["digest = 1", "expires = 0", "size = 1", "reply = x'0002'", "reply = 'text'"])(
  "reading or expiring a key throws if its row was changed to %s",
  (change) => {
    const kept = makeKey()
    const makeDamaged = () => {
      const database = inMemory([])
      database.keys.insert(kept)
      database.db.exec(`UPDATE raft_rows_keys SET ${change}`)
      return database.keys
    }
    expect(() => makeDamaged().get(kept.owner, kept.key)).toThrow("does not match its checksum")
    const limit = 1
    expect(() => makeDamaged().removeExpired(kept.expiresMillis, limit)).toThrow(
      "does not match its checksum"
    )
  }
)

// The _scrub_ computes the digest of a large database in slices of 2,000 rows, and a _pass_ goes through all
// rows once. If it included the keys, a pass might never catch up with them.
it("a pass of the scrub ends although more keys arrive between its slices than a slice can hash", () => {
  // The application's rows take two slices.
  const moreThanASlice = 2_500
  const database = inMemory(["CREATE TABLE t (n)"])
  command(database, { index: 1, timestampMillis: 0 }, (sql) => {
    for (let row = 0; row < moreThanASlice; row++) sql.run`INSERT INTO t VALUES (${row})`
    return {}
  })
  for (let slice = 0; slice < 2; slice++) {
    for (let key = 0; key < moreThanASlice; key++) database.keys.insert(makeKey())
    Digest.scrub(database.db, () => database.begin())
  }
  // The table has the hashes of the last pass and of the next one. An unfinished pass would add its cursor.
  expect(database.db.prepare("SELECT value FROM raft_scrub").all()).toHaveLength(2)
})

/** `Add` inserts a row of `rowBytes`, and returns a reply of `replyBytes`. */
class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (bytes BLOB)"],
  commands: {
    Add: {
      payload: { rowBytes: Schema.Int, replyBytes: Schema.Int },
      success: Schema.String,
      allow: () => true,
      apply: (sql, { replyBytes, rowBytes }) => {
        sql.run`INSERT INTO notes VALUES (zeroblob(${rowBytes}))`
        return { success: "".padEnd(replyBytes) }
      }
    }
  }
}) {}

if (includesSlow)
  it.effect("keys do not count towards the database's quota, but the application's rows do", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Notes, { size: 1, config: { diskQuotaBytes: "1 MiB" } })
      const leader = yield* cluster.awaitLeader()
      /**
       * Calls `Add` with a new key, and returns "added" or the text of the error. It then gives the leader
       * time to measure the database.
       */
      const add = (sizes: { readonly rowBytes: number; readonly replyBytes: number }) =>
        cluster
          .at(Notes, leader)
          .Add(sizes, { idempotencyKey: crypto.randomUUID() })
          .pipe(
            Effect.provideService(Caller.Current, Caller.web("ann")),
            Effect.match({ onSuccess: () => "added", onFailure: (error) => String(error) }),
            cluster.drive,
            Effect.tap(() => cluster.advance("1 second"))
          )

      // The replies that are stored with the keys take twice the quota, and no command is refused.
      for (let key = 0; key < 20; key++)
        expect(yield* add({ rowBytes: 1, replyBytes: 100_000 })).toBe("added")
      expect((cluster.stateOf(Notes, leader) as unknown as Database).usedBytes()).toBeGreaterThan(2_000_000)

      // The keys expire after ten minutes. Then rows of 1.2 MB exceed the quota.
      yield* cluster.advance("11 minutes")
      for (let row = 0; row < 3; row++) expect(yield* add({ rowBytes: 400_000, replyBytes: 0 })).toBe("added")
      expect(yield* add({ rowBytes: 1, replyBytes: 0 })).toContain("quota")
    })
  )
