/**
 * Pins the rules that decide what a log entry does. If one of these rules changed, two releases would compute
 * different states from the same log. `ReplicatedRules.ts` has the inputs, and the results of 0.1.0.
 *
 * A _slot_ is an idempotency key that a web page reuses for one command after another, each with a higher
 * number. The key of such a command is the slot's name, a tab, and that number.
 */
import { toCall } from "@effect-raft/core/internal/machines/model/IdempotencyKey"
import * as KeyTable from "@effect-raft/core/internal/machines/sessions/KeyTable"
import * as Database from "@effect-raft/sqlite/internal/sql/Database"
import { describe, expect, it } from "@effect/vitest"
import { metaAt } from "../../support/fixtures/Meta.ts"
import * as ReplicatedRules from "./ReplicatedRules.ts"
import { constantOf } from "../../../tools/docs/reference/Source.ts"

describe("the rules that every node applies", () => {
  const webUser = { kind: "web", id: "ann" } as const
  /** The metadata of the log entry that carries each command. */
  const entryMeta = metaAt(1)

  /**
   * Does what a node does with a command that has this idempotency key: unless the table already has an
   * answer for it, the command runs, and the table keeps its reply of one byte. Returns whether it has run.
   */
  const sendWithKey = (table: KeyTable.KeyTable, key: string): boolean => {
    const call = toCall({ key, digest: 0 }, webUser)
    if (table.findReply(call) !== undefined) return false
    table.recordReply(call, entryMeta, new Uint8Array(1))
    return true
  }

  it("have the constants of 0.1.0", () => {
    // `constantOf` reads the value from the source file, so the constant need not be exported.
    for (const [file, pinned] of Object.entries(ReplicatedRules.constants))
      for (const [name, value] of Object.entries(pinned))
        expect(constantOf(file, name), `${name} in ${file}`).toBe(value)
    expect({ inMemory: KeyTable.inMemory, inDatabase: KeyTable.inDatabase }).toEqual(
      ReplicatedRules.keyAllowances
    )
  })

  it("run and refuse the same commands of a slot as 0.1.0", () => {
    const table = new KeyTable.KeyTable()
    for (const { key, ...expected } of ReplicatedRules.slotKeys) {
      const runs = sendWithKey(table, key)
      expect({ runs, bytes: table.bytes }, key).toEqual(expected)
    }
  })

  it("store a slot in the same bytes as 0.1.0", () => {
    const { call, hex, reply } = ReplicatedRules.slotRecord
    const table = new KeyTable.KeyTable()
    table.recordReply(toCall(call, webUser), { ...entryMeta, uptimeMillis: 0 }, reply)
    expect(Buffer.concat([...table.snapshot().chunks]).toString("hex")).toBe(hex)
  })

  it("run the next command of a slot even if its user has no space left for keys, as 0.1.0 does", () => {
    const table = new KeyTable.KeyTable()
    expect(sendWithKey(table, `${ReplicatedRules.slot}\t1`)).toBe(true)

    // Fill the user's space with ordinary keys. Each is smaller than the slot, so there would be room again
    // without the slot.
    let ordinaryKeys = 0
    while (sendWithKey(table, `${ordinaryKeys}`)) ordinaryKeys++
    expect(table.bytes).toBeGreaterThanOrEqual(ReplicatedRules.keyAllowances.inMemory.callerBytes)

    expect(sendWithKey(table, `${ReplicatedRules.slot}\t2`)).toBe(true)
  })

  it("give SQL the same random values as 0.1.0", () => {
    const { entry, script, value } = ReplicatedRules.randomValues
    const database = Database.inMemory([])
    database.migrate([script], entry)
    expect(database.get`SELECT value FROM t`).toEqual({ value })
  })

  it("accept and refuse the same migrations as 0.1.0", () => {
    const { accepted, first, refused } = ReplicatedRules.migrations
    for (const script of accepted) expect(() => Database.inMemory([first, script]), script).not.toThrow()
    for (const script of refused) expect(() => Database.inMemory([first, script]), script).toThrow(Error)
  })

  it("check the foreign keys of the same tables after a migration as 0.1.0", () => {
    const { accepted, first, orphan, refused } = ReplicatedRules.migrationsWithOrphan
    // The orphan is a row whose parent is missing. A script fails exactly if the check reads that row's
    // table.
    const migrate = (script: string) => () => {
      const database = Database.inMemory([first])
      database.db.exec(`PRAGMA foreign_keys = OFF; ${orphan}`)
      database.migrate([script])
    }
    for (const script of accepted) expect(migrate(script), script).not.toThrow()
    for (const script of refused) expect(migrate(script), script).toThrow("rowid 1 refers to no row")
  })
})
