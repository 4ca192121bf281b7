/**
 * What statements read and write, for one schema.
 *
 * The tables of a statement are those that its compiled program opens, which includes views, triggers and the
 * actions of foreign keys. The authorizer is not enough: it does not report a table of which a join uses only
 * the columns in USING.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"
import * as Rules from "../sql/Rules.ts"
import * as Keys from "./Keys.ts"
import * as Program from "./Program.ts"
import * as Searches from "./Searches.ts"

interface Written {
  readonly table: Keys.Table
  /** The key columns of which the triggers may miss a value. */
  readonly unreported: ReadonlyArray<number>
}

export type Analysis = ReturnType<typeof make>

export const make = (db: DatabaseSync) => {
  const all = Catalog.tablesOf(db)
  const listNames = (type: Catalog.Table["type"]) =>
    all.flatMap((each) => (each.type === type ? each.name : []))
  // A program does not name the virtual tables that it uses, so all of them count as one, with their shadow
  // tables.
  const virtual: Keys.Table = {
    id: -1,
    name: listNames("virtual").join(", "),
    indexes: [],
    keys: new Map(),
    hasRowidAlias: false
  }
  const btrees = readBtrees(
    db,
    new Map([
      ...Keys.readTables(db).map((table) => [table.name, table] as const),
      ...listNames("shadow").map((name) => [name, virtual] as const)
    ])
  )
  const definitions = Catalog.definitionsOf(db)
  const reads = new Map<string, ReadonlyArray<Searches.Search>>()
  const writes = new Map<string, ReadonlyArray<Written>>()

  const findReads = (text: string): ReadonlyArray<Searches.Search> => {
    const program = Program.explain(db, text)
    const searches = Searches.find(program, btrees)
    if (virtual.name === "" || !program.some(({ opcode }) => opcode === "VOpen")) return searches
    // FTS5 reads its content table with statements of its own.
    const content = Catalog.listContentReads(db).flatMap((read) =>
      Searches.find(Program.explain(db, read), btrees)
    )
    return [...searches, { table: virtual }, ...content.map(({ table }) => ({ table }))]
  }

  const findWrites = (text: string): ReadonlyArray<Written> => {
    const opened = Program.explain(db, text).flatMap(({ opcode, p1, p2 }) => {
      if (opcode === "VUpdate") return virtual
      if (opcode === "Clear") return btrees.get(p1)?.table ?? []
      return opcode === "OpenWrite" ? (btrees.get(p2)?.table ?? []) : []
    })
    const tables = Array.from(new Set(opened))
    // REPLACE may also be in a constraint, or in a trigger of one of these tables or of a view.
    const owners = [...tables.map(({ name }) => name), ...listNames("view")].map((name) => name.toLowerCase())
    const texts = [
      text,
      ...definitions.flatMap(({ name, sql }) => (owners.includes(name.toLowerCase()) ? sql : []))
    ]
    const mayReplace = texts.some((each) => /\bREPLACE\b(?!\s*\()/i.test(Rules.mask(each)))
    const namesRowid = texts.some((each) => /\b(rowid|oid|_rowid_)\b/i.test(each))
    return tables.map((table) => ({
      table,
      unreported: mayReplace ? listReplacedKeys(table, namesRowid) : []
    }))
  }

  return {
    readsOf: (text: string) => reads.get(text) ?? reads.set(text, findReads(text)).get(text)!,
    writesOf: (text: string) => writes.get(text) ?? writes.set(text, findWrites(text)).get(text)!,
    toSearchKeys: Keys.makeSearchKeys(db),
    forgetStatements: (): void => {
      reads.clear()
      writes.clear()
    }
  }
}

/**
 * REPLACE deletes a row without a trigger. That row is known to equal the new one only in columns that every
 * unique constraint has.
 */
const listReplacedKeys = ({ hasRowidAlias, indexes, keys }: Keys.Table, namesRowid: boolean) => {
  const constraints = indexes.filter(({ isUnique }) => isUnique).map(({ declared }) => declared)
  if (keys.has(Keys.rowid) && (hasRowidAlias || namesRowid)) constraints.push([Keys.rowid])
  return Array.from(keys.keys()).filter((key) => !constraints.every((columns) => columns.includes(key)))
}

/** The b-trees of these tables and of all their indexes, by root page. */
const readBtrees = (
  db: DatabaseSync,
  tables: ReadonlyMap<unknown, Keys.Table>
): ReadonlyMap<number, Searches.Btree> => {
  const rows = db
    .prepare("SELECT name, tbl_name AS owner, rootpage FROM sqlite_schema WHERE rootpage > 0")
    .all()
  const names = new Set(rows.map(({ name }) => name))
  const btrees = new Map<number, Searches.Btree>()
  for (const { name, owner, rootpage } of rows) {
    const table = tables.get(owner)
    if (table === undefined) continue
    // The primary key of a table WITHOUT ROWID has no row of its own in the schema.
    const index = table.indexes.find((each) => (names.has(each.name) ? each.name : owner) === name)
    btrees.set(Number(rootpage), { table, index })
  }
  return btrees
}
