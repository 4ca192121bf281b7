/**
 * Finds out how the bytecode of a SELECT (https://sqlite.org/opcode.html) reaches the rows of its tables.
 *
 * Each instruction that positions a cursor is a search. It has a key if it stays within one value of the
 * rowid or of the first column of an index, and that value can be traced to placeholders or literals. Any
 * other may read the whole table.
 */
import * as Keys from "./Keys.ts"
import * as Program from "./Program.ts"
import { asColumn, asOpen, asSeek, cursorOf, type Instruction } from "./Program.ts"

/** A table with rowids, or an index. A table WITHOUT ROWID is the index of its primary key. */
export interface Btree {
  readonly table: Keys.Table
  readonly index: Keys.Index | undefined
}

/** Placeholders count from 0. */
type Source = { readonly placeholder: number } | { readonly literal: bigint | string | null }

/** All values that a register can have, or `undefined` if they are unknown. */
type Sources = ReadonlyArray<Source> | undefined

export interface Search {
  readonly table: Keys.Table
  readonly key?: { readonly column: number; readonly sources: ReadonlyArray<Source> }
}

export const find = (
  program: Program.Program,
  byRootPage: ReadonlyMap<number, Btree>
): ReadonlyArray<Search> => {
  const jumpsTo = Map.groupBy(
    program.flatMap((from) => Program.listJumpTargets(from).map((target) => ({ from, target }))),
    ({ target }) => target
  )
  const byCursor = Map.groupBy(program, cursorOf)
  const listAll = (opcode: string) => program.filter((each) => each.opcode === opcode)
  const listUses = (cursor: number, opcode: string) =>
    byCursor.get(cursor)!.filter((use) => use.opcode === opcode)
  /** The terms of an OR use one cursor for several indexes, so this changes while the program is read. */
  const cursors = new Map<number, Btree | undefined>()
  const searches = new Map<Instruction, Search>()

  /** The instruction that has last written a register on every path to `user`. */
  const findWriter = (user: Instruction, register: number): Instruction | undefined => {
    let at = user.addr - 1
    while (at > 0 && !Program.mayWrite(program[at]!, register)) at--
    // A loop over the values of a later column of the index keeps the register of the first.
    const mayLoop = Program.startsRange.has(user.opcode) && asSeek(user).keyLength > 1
    for (let target = at + 1; target <= user.addr; target++)
      for (const { from } of jumpsTo.get(target) ?? []) {
        if (from.addr < at) return undefined
        if (from.addr > user.addr && !(mayLoop && Program.repeatsLoop.has(from.opcode))) return undefined
      }
    return program[at]
  }

  const trace = (user: Instruction, register: number): Sources => {
    const writer = findWriter(user, register)
    if (writer === undefined) return undefined
    const isKey = writer.opcode === "Rowid" || (writer.opcode === "Column" && asColumn(writer).column === 0)
    if (!isKey) return toConstant(writer)
    const cursor = cursorOf(writer)
    if (!cursors.has(cursor)) return writer.opcode === "Column" ? traceList(cursor) : undefined
    // A row that was found with 1 may hold 1.0, whose text differs. "B" is the affinity TEXT.
    const becomesText = program
      .slice(writer.addr, user.addr)
      .filter(({ opcode }) => opcode === "Affinity")
      .map(Program.asAffinity)
      .some(({ affinities, firstRegister }) => affinities?.[register - firstRegister] === "B")
    return becomesText ? undefined : traceJoin(cursor, writer.opcode)
  }

  /** The values of an IN list, which the program puts into a temporary index. */
  const traceList = (cursor: number): Sources => {
    const isShared = listAll("OpenDup").some((open) => Program.asOpenDup(open).originalCursor === cursor)
    if (isShared || listUses(cursor, "OpenEphemeral").length !== 1) return undefined
    const values = listUses(cursor, "IdxInsert").map((insert) => {
      const record = findWriter(insert, Program.asIdxInsert(insert).recordRegister)
      if (record?.opcode !== "MakeRecord") return undefined
      return toConstant(findWriter(record, Program.asMakeRecord(record).firstRegister))
    })
    return values.length > 0 && values.every((value) => value !== undefined) ? values.flat() : undefined
  }

  /** The values of the column by which a row of an outer loop was itself found. */
  const traceJoin = (cursor: number, opcode: string): Sources => {
    const positions = byCursor.get(cursor)!.filter(Program.mayPosition)
    const followsIndex = listAll("DeferredSeek").some(
      (seek) => Program.asDeferredSeek(seek).tableCursor === cursor
    )
    const key = positions.length === 1 && !followsIndex ? searches.get(positions[0]!)?.key : undefined
    if (key === undefined || (key.column === Keys.rowid) !== (opcode === "Rowid")) return undefined
    return listUses(cursor, "NullRow").length > 0 ? [...key.sources, { literal: null }] : key.sources
  }

  /** Whether a range ends at the value of the first column at which it starts. */
  const staysAtKey = (start: Instruction): boolean => {
    for (let at = start.addr + 1; at < program.length; at++) {
      const next = program[at]!
      if (Program.endsRange.has(next.opcode))
        return cursorOf(next) === cursorOf(start) && asSeek(next).keyRegister === asSeek(start).keyRegister
      if (Program.mayWrite(next, asSeek(start).keyRegister)) break
    }
    return false
  }

  const isEquality = (search: Instruction): boolean =>
    search.opcode === "Found" || search.opcode === "NotFound"
      ? asSeek(search).keyLength > 0
      : search.opcode === "SeekRowid" || (Program.startsRange.has(search.opcode) && staysAtKey(search))

  /** Whether it only fetches, from a table WITHOUT ROWID, the row that the search of an index has found. */
  const fetchesFoundRow = (search: Instruction, { index, table }: Btree): boolean =>
    search.opcode === "NotFound" &&
    index?.isPrimary === true &&
    asSeek(search).keyLength === index.declared.length &&
    index.declared.every((column, at) => {
      const writer = findWriter(search, asSeek(search).keyRegister + at)
      if (writer?.opcode !== "Column" || cursorOf(writer) !== cursorOf(program[search.addr - 1]!))
        return false
      const found = cursors.get(cursorOf(writer))
      return found?.table === table && found.index?.columns[asColumn(writer).column] === column
    })

  for (const instruction of program) {
    const cursor = cursorOf(instruction)
    if (Program.opensBtree.has(instruction.opcode))
      cursors.set(cursor, byRootPage.get(asOpen(instruction).rootPage))
    if (!Program.mayPosition(instruction)) continue
    const btree = cursors.get(cursor)
    if (btree === undefined) {
      // A subroutine may come before the instruction that opens its cursor.
      for (const open of byCursor.get(cursor)!) {
        const later = Program.opensBtree.has(open.opcode) ? byRootPage.get(asOpen(open).rootPage) : undefined
        if (later !== undefined) searches.set(open, { table: later.table })
      }
    } else if (!fetchesFoundRow(instruction, btree)) {
      const { index, table } = btree
      const column = index?.columns[0] ?? Keys.rowid
      const hasKey = table.keys.has(column) && isEquality(instruction)
      const sources = hasKey ? trace(instruction, asSeek(instruction).keyRegister) : undefined
      searches.set(instruction, sources === undefined ? { table } : { table, key: { column, sources } })
    }
  }
  return Array.from(searches.values())
}

const toConstant = (writer: Instruction | undefined): Sources => {
  if (writer?.opcode === "Variable") return [{ placeholder: Program.asVariable(writer).parameterNumber - 1 }]
  if (writer?.opcode === "Integer") return [{ literal: Program.asInteger(writer).value }]
  if (writer?.opcode === "String8") return [{ literal: Program.asString8(writer).value }]
  return writer?.opcode === "Null" ? [{ literal: null }] : undefined
}
