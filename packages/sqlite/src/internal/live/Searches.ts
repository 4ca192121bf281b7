/**
 * Finds out from the bytecode of a SELECT (https://sqlite.org/opcode.html) which rows it may read. `Analysis`
 * calls it, and `Program` explains registers, cursors and the opcodes.
 *
 * Each instruction that positions a cursor is a _search_. A search has a _key_ if it stays within one value
 * of a key column, which is the rowid or the first column of an index, and if that value can be traced back
 * to placeholders or literals. For example, `WHERE team = ? AND due > 3` on an index of `(team, due)` has a
 * key, so a write to the rows of another team cannot change its result.
 *
 * Any other search counts as a read of the whole table. That is always safe, and only makes a live query run
 * more often. So the functions below give up at anything that they don't recognize.
 */
import * as Program from "./Program.ts"
import { asColumn, asOpen, asSeek, cursorOf, type Instruction } from "./Program.ts"
import * as Tables from "./Tables.ts"

/**
 * What a cursor can be opened on: an index, or a table with rowids, whose `index` is `undefined`. A table
 * WITHOUT ROWID is stored as the index of its primary key.
 */
export interface Btree {
  readonly table: Tables.Table
  readonly index: Tables.Index | undefined
}

/** Where a searched value comes from. Placeholders count from 0. */
type Source = { readonly placeholder: number } | { readonly literal: bigint | string | null }

/** All values that a register can have, or `undefined` if they are unknown. */
type Sources = ReadonlyArray<Source> | undefined

export interface Search {
  readonly table: Tables.Table
  /** If it is present, the search reads only rows whose `column` has the value of one of the `sources`. */
  readonly key?: { readonly column: number; readonly sources: ReadonlyArray<Source> }
}

/** The state of `find`, which goes through the program once, in the order of the addresses. */
interface Walk {
  readonly program: Program.Program
  /** For each address, the instructions that may jump to it. */
  readonly jumpsTo: ReadonlyMap<number, ReadonlyArray<{ readonly from: Instruction }>>
  /** The instructions by their operand P1, which is the cursor for all opcodes that have one. */
  readonly byCursor: ReadonlyMap<number, ReadonlyArray<Instruction>>
  /**
   * The b-tree on which each cursor was last opened, or `undefined` if that is not one of the known b-trees.
   * An entry can change, because the terms of an OR use one cursor for several indexes. The cursors of
   * temporary tables and indexes have no entry.
   */
  readonly openCursors: Map<number, Btree | undefined>
  /** The searches that have been found so far. */
  readonly searches: Map<Instruction, Search>
}

/** Returns the searches of a program in the b-trees of `byRootPage`. */
export const find = (
  program: Program.Program,
  byRootPage: ReadonlyMap<number, Btree>
): ReadonlyArray<Search> => {
  const jumps = program.flatMap((from) => Program.listJumpTargets(from).map((target) => ({ from, target })))
  const walk: Walk = {
    program,
    jumpsTo: Map.groupBy(jumps, ({ target }) => target),
    byCursor: Map.groupBy(program, cursorOf),
    openCursors: new Map(),
    searches: new Map()
  }
  const { byCursor, openCursors, searches } = walk

  for (const instruction of program) {
    const cursor = cursorOf(instruction)
    if (Program.opensBtree.has(instruction.opcode))
      openCursors.set(cursor, byRootPage.get(asOpen(instruction).rootPage))
    if (!Program.mayPosition(instruction)) continue

    const btree = openCursors.get(cursor)
    if (btree === undefined) {
      // The cursor may still read a table, because a subroutine can come before the instruction that opens
      // its cursor. So each table on which the cursor is ever opened counts as read in full.
      const opens = byCursor.get(cursor)!.filter(({ opcode }) => Program.opensBtree.has(opcode))
      for (const open of opens) {
        const opened = byRootPage.get(asOpen(open).rootPage)
        if (opened !== undefined) searches.set(open, { table: opened.table })
      }
    } else if (!onlyFetchesFoundRow(walk, instruction, btree)) {
      searches.set(instruction, describeSearch(walk, instruction, btree))
    }
  }
  return Array.from(searches.values())
}

const describeSearch = (walk: Walk, search: Instruction, { index, table }: Btree): Search => {
  const column = index?.columns[0] ?? Tables.rowid
  if (!table.keys.has(column) || !isEquality(walk, search)) return { table }
  const sources = traceRegister(walk, search, asSeek(search).keyRegister)
  return sources === undefined ? { table } : { table, key: { column, sources } }
}

/** Whether a search reaches only rows that have one value in the first column of its b-tree. */
const isEquality = (walk: Walk, search: Instruction): boolean => {
  switch (search.opcode) {
    case "SeekRowid":
      return true
    case "Found":
    case "NotFound":
      // With a length of 0, the register holds a whole record instead of the value of the first column.
      return asSeek(search).keyLength > 0
    default:
      return Program.startsRange.has(search.opcode) && rangeStaysAtKey(walk, search)
  }
}

/**
 * Whether a range ends at the same value of the first column at which it starts. That is so if the next check
 * for the end of a range uses the same cursor and the same register, and nothing writes that register in
 * between.
 */
const rangeStaysAtKey = ({ program }: Walk, start: Instruction): boolean => {
  const { keyRegister } = asSeek(start)
  for (let address = start.addr + 1; address < program.length; address++) {
    const next = program[address]!
    if (Program.endsRange.has(next.opcode))
      return cursorOf(next) === cursorOf(start) && asSeek(next).keyRegister === keyRegister
    if (Program.mayWrite(next, keyRegister)) return false
  }
  return false
}

/**
 * Whether a search only fetches a row that the search of an index has already found, and so reads no further
 * rows. For a table WITHOUT ROWID, SQLite does that by copying the columns of the primary key from the
 * index's entry into registers, and looking them up with `NotFound`.
 */
const onlyFetchesFoundRow = (walk: Walk, search: Instruction, { index, table }: Btree): boolean => {
  if (search.opcode !== "NotFound" || index?.isPrimary !== true) return false
  const { keyLength, keyRegister } = asSeek(search)
  if (keyLength !== index.declared.length) return false
  // All columns must come from one cursor, that of the instruction just before the search.
  const indexCursor = cursorOf(walk.program[search.addr - 1]!)
  const source = walk.openCursors.get(indexCursor)
  if (source?.table !== table) return false
  return index.declared.every((column, offset) => {
    const writer = findWriter(walk, search, keyRegister + offset)
    if (writer?.opcode !== "Column" || cursorOf(writer) !== indexCursor) return false
    return source.index?.columns[asColumn(writer).column] === column
  })
}

/** The letter with which the opcode `Affinity` converts a register to text. */
const textAffinity = "B"

/**
 * The values that `register` can have when `reader` runs. We can trace a placeholder or a literal, the items
 * of an IN list, and the key of a row in an outer loop.
 */
const traceRegister = (walk: Walk, reader: Instruction, register: number): Sources => {
  const writer = findWriter(walk, reader, register)
  if (writer === undefined) return undefined
  const readsRowid = writer.opcode === "Rowid"
  const readsFirstColumn = writer.opcode === "Column" && asColumn(writer).column === 0
  if (!readsRowid && !readsFirstColumn) return toConstant(writer)

  const cursor = cursorOf(writer)
  if (!walk.openCursors.has(cursor)) return readsFirstColumn ? traceInList(walk, cursor) : undefined

  // An outer row that was found with the value 1 may hold 1.0. As numbers the two are equal, but as texts
  // they are not. So the outer search tells us nothing about a value that is converted to text.
  const becomesText = walk.program
    .slice(writer.addr, reader.addr)
    .filter(({ opcode }) => opcode === "Affinity")
    .map(Program.asAffinity)
    .some(({ affinities, firstRegister }) => affinities?.[register - firstRegister] === textAffinity)
  return becomesText ? undefined : traceOuterRow(walk, cursor, readsRowid)
}

/**
 * The values of an IN list. The program inserts them into a temporary index, and loops over that with
 * `cursor`. They are known if each of them is a placeholder or a literal.
 */
const traceInList = (walk: Walk, cursor: number): Sources => {
  // A second cursor on the same index could insert values that we would not see.
  const hasSecondCursor = walk.program.some(
    (each) => each.opcode === "OpenDup" && Program.asOpenDup(each).originalCursor === cursor
  )
  if (hasSecondCursor || listUses(walk, cursor, "OpenEphemeral").length !== 1) return undefined
  const values = listUses(walk, cursor, "IdxInsert").map((insert) => {
    const record = findWriter(walk, insert, Program.asIdxInsert(insert).recordRegister)
    if (record?.opcode !== "MakeRecord") return undefined
    return toConstant(findWriter(walk, record, Program.asMakeRecord(record).firstRegister))
  })
  return values.length > 0 && values.every((value) => value !== undefined) ? values.flat() : undefined
}

/**
 * The values of the rowid, or else of the first column, of the row at `cursor`, which belongs to an outer
 * loop. They are known if that row was itself found by this column. For example, in `teams JOIN issues ON
 * issues.team = teams.id WHERE teams.id = ?`, the search of `issues` has the placeholder as its key too.
 */
const traceOuterRow = (walk: Walk, cursor: number, readsRowid: boolean): Sources => {
  // Exactly one search must move the cursor. `DeferredSeek` moves it too, to a row that an index has found.
  const positionings = walk.byCursor.get(cursor)!.filter(Program.mayPosition)
  const followsIndex = walk.program.some(
    (each) => each.opcode === "DeferredSeek" && Program.asDeferredSeek(each).tableCursor === cursor
  )
  if (positionings.length !== 1 || followsIndex) return undefined
  const key = walk.searches.get(positionings[0]!)?.key
  if (key === undefined) return undefined
  const wasFoundByRowid = key.column === Tables.rowid
  if (wasFoundByRowid !== readsRowid) return undefined
  // If an outer join finds no row, `NullRow` makes all of the cursor's columns NULL.
  const mayBeNull = listUses(walk, cursor, "NullRow").length > 0
  return mayBeNull ? [...key.sources, { literal: null }] : key.sources
}

/** The placeholder or literal that an instruction puts into its register, if it is one of those we know. */
const toConstant = (writer: Instruction | undefined): Sources => {
  switch (writer?.opcode) {
    case "Variable":
      return [{ placeholder: Program.asVariable(writer).parameterNumber - 1 }]
    case "Integer":
      return [{ literal: Program.asInteger(writer).value }]
    case "String8":
      return [{ literal: Program.asString8(writer).value }]
    case "Null":
      return [{ literal: null }]
    default:
      return undefined
  }
}

/**
 * The instruction that has last written `register` on every path to `reader`, or `undefined` if that is
 * uncertain. The candidate is the nearest instruction before `reader` that may write the register. It is
 * rejected if a jump from elsewhere lands between the two, because the register may then have any value.
 */
const findWriter = (
  { jumpsTo, program }: Walk,
  reader: Instruction,
  register: number
): Instruction | undefined => {
  let writerAddress = reader.addr - 1
  while (writerAddress > 0 && !Program.mayWrite(program[writerAddress]!, register)) writerAddress--

  // There is one exception. For `team = ? AND due IN (4, 5)`, the program jumps back to search again with
  // each value of the second column. Such a loop keeps the register of the first column.
  const mayLoopOverLaterColumn = Program.startsRange.has(reader.opcode) && asSeek(reader).keyLength > 1
  for (let target = writerAddress + 1; target <= reader.addr; target++) {
    for (const { from } of jumpsTo.get(target) ?? []) {
      const skipsWriter = from.addr < writerAddress
      const comesFromLater = from.addr > reader.addr
      const isHarmlessLoop = mayLoopOverLaterColumn && Program.repeatsLoop.has(from.opcode)
      if (skipsWriter || (comesFromLater && !isHarmlessLoop)) return undefined
    }
  }
  return program[writerAddress]
}

const listUses = ({ byCursor }: Walk, cursor: number, opcode: string): ReadonlyArray<Instruction> =>
  byCursor.get(cursor)!.filter((use) => use.opcode === opcode)
