/**
 * Finds out how the program of a SELECT reaches the rows of its tables.
 *
 * Each instruction that positions a cursor is a search. It has a key if it stays within one value of the
 * rowid or of the first column of an index, and that value can be traced to placeholders or literals. Any
 * other may read the whole table.
 */
import * as Keys from "./Keys.ts"
import * as Program from "./Program.ts"
import type { Instruction } from "./Program.ts"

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
  const byP1 = Map.groupBy(program, ({ p1 }) => p1)
  const listUses = (cursor: number, opcode: string) =>
    byP1.get(cursor)!.filter((use) => use.opcode === opcode)
  /** The terms of an OR use one cursor for several indexes, so this changes while the program is read. */
  const cursors = new Map<number, Btree | undefined>()
  const searches = new Map<Instruction, Search>()

  /** The instruction that has last written a register on every path to `user`. */
  const findWriter = (user: Instruction, register: number): Instruction | undefined => {
    let at = user.addr - 1
    while (at > 0 && !Program.mayWrite(program[at]!, register)) at--
    // A loop over the values of a later column of the index keeps the register of the first.
    const mayLoop = Program.startsRange.has(user.opcode) && Number(user.p4) > 1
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
    const isKey = writer.opcode === "Rowid" || (writer.opcode === "Column" && writer.p2 === 0)
    if (!isKey) return toConstant(writer)
    if (!cursors.has(writer.p1)) return writer.opcode === "Column" ? traceList(writer.p1) : undefined
    // A row that was found with 1 may hold 1.0, whose text differs. "B" is the affinity TEXT.
    const becomesText = program
      .slice(writer.addr, user.addr)
      .some(({ opcode, p1, p4 }) => opcode === "Affinity" && p4?.[register - p1] === "B")
    return becomesText ? undefined : traceJoin(writer)
  }

  /** The values of an IN list, which the program puts into a temporary index. */
  const traceList = (cursor: number): Sources => {
    const isShared = program.some(({ opcode, p2 }) => opcode === "OpenDup" && p2 === cursor)
    if (isShared || listUses(cursor, "OpenEphemeral").length !== 1) return undefined
    const values = listUses(cursor, "IdxInsert").map((insert) => {
      const record = findWriter(insert, insert.p2)
      return record?.opcode === "MakeRecord" ? toConstant(findWriter(record, record.p1)) : undefined
    })
    return values.length > 0 && values.every((value) => value !== undefined) ? values.flat() : undefined
  }

  /** The values of the column by which a row of an outer loop was itself found. */
  const traceJoin = ({ opcode, p1: cursor }: Instruction): Sources => {
    const positions = byP1.get(cursor)!.filter(Program.mayPosition)
    const followsIndex = program.some((each) => each.opcode === "DeferredSeek" && each.p3 === cursor)
    const key = positions.length === 1 && !followsIndex ? searches.get(positions[0]!)?.key : undefined
    if (key === undefined || (key.column === Keys.rowid) !== (opcode === "Rowid")) return undefined
    return listUses(cursor, "NullRow").length > 0 ? [...key.sources, { literal: null }] : key.sources
  }

  /** Whether a range ends at the value of the first column at which it starts. */
  const staysAtKey = (start: Instruction): boolean => {
    for (let at = start.addr + 1; at < program.length; at++) {
      const next = program[at]!
      if (Program.endsRange.has(next.opcode)) return next.p1 === start.p1 && next.p3 === start.p3
      if (Program.mayWrite(next, start.p3)) break
    }
    return false
  }

  const isEquality = (search: Instruction): boolean =>
    search.opcode === "Found" || search.opcode === "NotFound"
      ? Number(search.p4) > 0
      : search.opcode === "SeekRowid" || (Program.startsRange.has(search.opcode) && staysAtKey(search))

  /** Whether it only fetches, from a table WITHOUT ROWID, the row that the search of an index has found. */
  const fetchesFoundRow = (search: Instruction, { index, table }: Btree): boolean =>
    search.opcode === "NotFound" &&
    index?.isPrimary === true &&
    Number(search.p4) === index.declared.length &&
    index.declared.every((column, at) => {
      const writer = findWriter(search, search.p3 + at)
      if (writer?.opcode !== "Column" || writer.p1 !== program[search.addr - 1]!.p1) return false
      const found = cursors.get(writer.p1)
      return found?.table === table && found.index?.columns[writer.p2] === column
    })

  for (const instruction of program) {
    const { opcode, p1, p2, p3 } = instruction
    if (Program.opensBtree.has(opcode)) cursors.set(p1, byRootPage.get(p2))
    if (!Program.mayPosition(instruction)) continue
    const btree = cursors.get(p1)
    if (btree === undefined) {
      // A subroutine may come before the instruction that opens its cursor.
      for (const open of byP1.get(p1)!) {
        const later = Program.opensBtree.has(open.opcode) ? byRootPage.get(open.p2) : undefined
        if (later !== undefined) searches.set(open, { table: later.table })
      }
    } else if (!fetchesFoundRow(instruction, btree)) {
      const { index, table } = btree
      const column = index?.columns[0] ?? Keys.rowid
      const sources = table.keys.has(column) && isEquality(instruction) ? trace(instruction, p3) : undefined
      searches.set(instruction, sources === undefined ? { table } : { table, key: { column, sources } })
    }
  }
  return Array.from(searches.values())
}

const toConstant = (writer: Instruction | undefined): Sources => {
  if (writer?.opcode === "Variable") return [{ placeholder: writer.p1 - 1 }]
  if (writer?.opcode === "Integer") return [{ literal: BigInt(writer.p1) }]
  if (writer?.opcode === "String8") return [{ literal: writer.p4 ?? "" }]
  return writer?.opcode === "Null" ? [{ literal: null }] : undefined
}
