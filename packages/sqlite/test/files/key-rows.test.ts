/** The idempotency keys of a SQL machine, which are rows. */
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

const makeKey = (fields: Partial<KeptKey> = {}): KeptKey => ({
  owner: '["web","ann"]',
  key: crypto.randomUUID(),
  fingerprint: 2 ** 53 - 1,
  expiresMillis: 1,
  reply: Uint8Array.of(0, 1),
  ...fields
})

it("a node that has just started finds the same usage as one that has kept it up to date", () => {
  const database = inMemory([])
  const { keys } = database
  // The first owner is a prefix of the second.
  const owners = ['["web","a"]', '["web","a"]x', '["web","é"]']
  const readUsage = (store = keys) => owners.map((owner) => store.usedBytes(owner))
  expect(readUsage()).toEqual([0, 0, 0])
  const all = Array.from({ length: 9 }, (_, at) => makeKey({ owner: owners[at % 3]!, expiresMillis: at }))
  for (const kept of all) keys.insert(kept)
  const [a, b, c] = all.map((kept) => keys.sizeOf(kept)) as [number, number, number]

  expect(keys.removeExpired(5, 4)).toEqual({ freedBytes: 2 * a + b + c, nextExpiryMillis: 4 })
  expect(readUsage()).toEqual([a, 2 * b, 2 * c])
  expect(readUsage(KeyRows.open(database))).toEqual(readUsage())
  expect(keys.get(owners[0]!, all[3]!.key)).toBeUndefined()
  expect(keys.get(owners[1]!, all[4]!.key)).toMatchObject(all[4]!)

  expect(keys.removeExpired(5, 4).nextExpiryMillis).toBe(6)
  expect(keys.removeExpired(8, 4).nextExpiryMillis).toBe(Infinity)
  expect(readUsage()).toEqual([0, 0, 0])
})

if (includesSlow)
  it.each([
    ["a page's keys", () => makeKey()],
    ["the shortest keys", (at: number) => makeKey({ owner: '["web","a"]', key: at.toString(36) })],
    [
      "the longest keys and ids",
      () => makeKey({ owner: `["web","${"語".repeat(85)}"]`, key: crypto.randomUUID().padEnd(255) })
    ],
    ["replies of half a page", () => makeKey({ reply: new Uint8Array(2_000) })],
    ["replies of several pages", () => makeKey({ reply: new Uint8Array(9_000) })]
  ])("%s take no more space than they count, also after most have expired", (_, next) => {
    const database = inMemory([])
    const { keys } = database
    keys.insert(makeKey({ expiresMillis: 0 }))
    const emptyBytes = database.usedBytes()
    let countedBytes = 0
    for (let at = 0; at < 4_000; at++) {
      const kept = { ...next(at), expiresMillis: at }
      keys.insert(kept)
      countedBytes += keys.sizeOf(kept)
    }
    expect(database.usedBytes() - emptyBytes).toBeLessThan(countedBytes)
    for (let nextMillis = 0; nextMillis <= 3_000;) {
      const { freedBytes, nextExpiryMillis } = keys.removeExpired(3_000, 256)
      countedBytes -= freedBytes
      nextMillis = nextExpiryMillis
    }
    expect(database.usedBytes() - emptyBytes).toBeLessThan(countedBytes)
  })

it("large replies expire a few at a time, so that no entry blocks the node", () => {
  const { keys } = inMemory([])
  for (let at = 0; at < 5; at++) keys.insert(makeKey({ expiresMillis: at, reply: new Uint8Array(1_500_000) }))
  const removeSome = () => keys.removeExpired(10, 256).nextExpiryMillis
  expect([removeSome(), removeSome(), removeSome()]).toEqual([2, 4, Infinity])
})

it.each(["digest = 1", "expires = 0", "size = 1", "reply = x'0002'", "reply = 'text'"])(
  "a row with the damage %s is neither returned nor expired",
  (change) => {
    const kept = makeKey()
    const makeDamaged = () => {
      const database = inMemory([])
      database.keys.insert(kept)
      database.db.exec(`UPDATE raft_rows_keys SET ${change}`)
      return database.keys
    }
    expect(() => makeDamaged().get(kept.owner, kept.key)).toThrow("does not match its checksum")
    expect(() => makeDamaged().removeExpired(1, 1)).toThrow("does not match its checksum")
  }
)

it("keys that arrive faster than they could be hashed do not keep a pass of the scrub from ending", () => {
  const database = inMemory(["CREATE TABLE t (n)"])
  command(database, { index: 1, timestampMillis: 0 }, (sql) => {
    for (let row = 0; row < 2_500; row++) sql.run`INSERT INTO t VALUES (${row})`
    return {}
  })
  for (let slice = 0; slice < 2; slice++) {
    for (let key = 0; key < 2_500; key++) database.keys.insert(makeKey())
    Digest.scrub(database.db, () => database.begin())
  }
  // Only the two hashes, and no cursor.
  expect(database.db.prepare("SELECT value FROM raft_scrub").all()).toHaveLength(2)
})

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (bytes BLOB)"],
  commands: {
    Add: {
      payload: { bytes: Schema.Int, width: Schema.Int },
      success: Schema.String,
      allow: () => true,
      apply: (sql, { bytes, width }) => {
        sql.run`INSERT INTO notes VALUES (zeroblob(${bytes}))`
        return { success: "".padEnd(width) }
      }
    }
  }
}) {}

if (includesSlow)
  it.effect("keys do not count towards the quota of the database, but its rows do", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Notes, { size: 1, config: { diskQuotaBytes: "1 MiB" } })
      const leader = yield* cluster.awaitLeader()
      const add = (bytes: number, width: number) =>
        cluster
          .at(Notes, leader)
          .Add({ bytes, width }, { idempotencyKey: crypto.randomUUID() })
          .pipe(
            Effect.provideService(Caller.Current, Caller.web("ann")),
            Effect.match({ onSuccess: () => "added", onFailure: (error) => String(error) }),
            cluster.drive,
            Effect.tap(() => cluster.advance("1 second"))
          )
      for (let key = 0; key < 20; key++) expect(yield* add(1, 100_000)).toBe("added")
      expect((cluster.stateOf(Notes, leader) as unknown as Database).usedBytes()).toBeGreaterThan(2_000_000)
      yield* cluster.advance("11 minutes")
      for (let row = 0; row < 3; row++) expect(yield* add(400_000, 0)).toBe("added")
      expect(yield* add(1, 0)).toContain("quota")
    })
  )
