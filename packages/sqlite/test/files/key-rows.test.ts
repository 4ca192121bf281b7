/**
 * A SQL machine stores its idempotency keys as rows of the internal table `raft_rows_keys` (see
 * `sql/KeyRows.ts`). Each key is stored with the reply that a retry gets. Its _owner_ is the caller who has
 * used it, and an owner's _usage_ is the total size of its keys. The size of a key is `sizeOf`, an upper
 * bound on its space in the database: about twice its bytes, because SQLite leaves pages partly empty.
 *
 * The last test runs a node on virtual time. The others use an in-memory database directly.
 * `removeExpired(now, limit)` removes up to `limit` of the oldest keys that have expired by the time `now`.
 */
import * as Caller from "@effect-raft/core/Caller"
import type { KeptKey, KeyStore } from "@effect-raft/core/unstable"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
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

describe("with three owners, who have three keys each", () => {
  // The first owner is a prefix of the second, and the third has more bytes than characters.
  const owners = { a: '["web","a"]', b: '["web","a"]x', c: '["web","é"]' }
  const noUsage = { a: 0, b: 0, c: 0 }
  const readUsage = (keys: KeyStore) => ({
    a: keys.usedBytes(owners.a),
    b: keys.usedBytes(owners.b),
    c: keys.usedBytes(owners.c)
  })

  /** Each key is named after its owner and the time at which it expires. They are inserted in this order. */
  const inserted = {
    a0: makeKey({ owner: owners.a, expiresMillis: 0 }),
    b1: makeKey({ owner: owners.b, expiresMillis: 1 }),
    c2: makeKey({ owner: owners.c, expiresMillis: 2 }),
    a3: makeKey({ owner: owners.a, expiresMillis: 3 }),
    b4: makeKey({ owner: owners.b, expiresMillis: 4 }),
    c5: makeKey({ owner: owners.c, expiresMillis: 5 }),
    a6: makeKey({ owner: owners.a, expiresMillis: 6 }),
    b7: makeKey({ owner: owners.b, expiresMillis: 7 }),
    c8: makeKey({ owner: owners.c, expiresMillis: 8 })
  }

  /** At `nowMillis`, six keys have expired. The limit lets one call remove only four: a0, b1, c2 and a3. */
  const nowMillis = 5
  const limit = 4

  /** Returns a database with the nine keys, and the size of one key of each owner. */
  const setUp = () => {
    const database = inMemory([])
    const { keys } = database
    // Once a usage has been read, the store keeps it up to date in memory, and no longer sums the rows.
    expect(readUsage(keys)).toEqual(noUsage)
    for (const kept of Object.values(inserted)) keys.insert(kept)
    const size = { a: keys.sizeOf(inserted.a0), b: keys.sizeOf(inserted.b1), c: keys.sizeOf(inserted.c2) }
    return { database, keys, size }
  }

  it("each call removes expired keys up to its limit, and returns when the oldest remaining key expires", () => {
    const { keys, size } = setUp()
    expect(keys.removeExpired(nowMillis, limit)).toEqual({
      freedBytes: 2 * size.a + size.b + size.c,
      nextExpiryMillis: inserted.b4.expiresMillis
    })
    expect(keys.removeExpired(nowMillis, limit).nextExpiryMillis).toBe(inserted.a6.expiresMillis)
    expect(keys.removeExpired(inserted.c8.expiresMillis, limit).nextExpiryMillis).toBe(Infinity)
  })

  it("a removed key is no longer found, but the next one is", () => {
    const { keys } = setUp()
    keys.removeExpired(nowMillis, limit)
    expect(keys.get(owners.a, inserted.a3.key)).toBeUndefined()
    expect(keys.get(owners.b, inserted.b4.key)).toMatchObject(inserted.b4)
  })

  it("an owner's usage is the size of its remaining keys", () => {
    const { keys, size } = setUp()
    keys.removeExpired(nowMillis, limit)
    expect(readUsage(keys)).toEqual({ a: size.a, b: 2 * size.b, c: 2 * size.c })

    // Remove b4 and c5, and then the rest.
    keys.removeExpired(nowMillis, limit)
    keys.removeExpired(inserted.c8.expiresMillis, limit)
    expect(readUsage(keys)).toEqual(noUsage)
  })

  it("a restarted node computes the same usage from the rows", () => {
    const { database, keys } = setUp()
    keys.removeExpired(nowMillis, limit)
    const afterRestart = KeyRows.open(database)
    expect(readUsage(afterRestart)).toEqual(readUsage(keys))
  })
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
  // `sizeOf` doubles the 1.5 MB of each reply to 3 MB. A call stops once it has reached 4 MiB, so it removes
  // two keys.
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

/**
 * Whether the _scrub_ is between two passes. The scrub computes the digest of a large database in slices of
 * 2,000 rows, and a _pass_ goes through all rows once. Its table then has only two hashes, those of the last
 * pass and of the next one. During a pass, further rows hold its cursor.
 */
const hasScrubPassEnded = ({ db }: Database): boolean => {
  const hashRows = 2
  return db.prepare("SELECT value FROM raft_scrub").all().length === hashRows
}

// If the scrub included the keys, a pass might never catch up with them.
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
  expect(hasScrubPassEnded(database)).toBe(true)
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

      // The node discounts the keys by subtracting their `sizeOf` from the database's size. That is 4 MB
      // here, 2 MB more than they take, which would hide the rows below. So wait out the keys' ten minutes of
      // life.
      yield* cluster.advance("11 minutes")

      // Rows of 1.2 MB exceed the quota, so the command after them is refused.
      for (let row = 0; row < 3; row++) expect(yield* add({ rowBytes: 400_000, replyBytes: 0 })).toBe("added")
      expect(yield* add({ rowBytes: 1, replyBytes: 0 })).toContain("quota")
    })
  )
