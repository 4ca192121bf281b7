/**
 * The compiled program of a statement, and what is known about its opcodes (https://sqlite.org/opcode.html).
 * They may change with SQLite's version, so an opcode that is not listed here is assumed to jump, to write
 * any register and to read any row.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Rules from "../sql/Rules.ts"

export interface Instruction {
  readonly addr: number
  readonly opcode: string
  readonly p1: number
  readonly p2: number
  readonly p3: number
  readonly p4: string | null
}

export type Program = ReadonlyArray<Instruction>

/** The programs of triggers and of the actions of foreign keys follow that of the statement. */
export const explain = (db: DatabaseSync, text: string): Program =>
  // A statement may begin with semicolons and comments, but EXPLAIN allows no semicolon after it.
  db.prepare(`EXPLAIN ${text.slice(Rules.mask(text).search(/[^\s;]/))}`).all() as unknown as Program

// The meaning of the operands P1 to P4 depends on the opcode. These functions name them.
/** For any opcode that works on a cursor. */
export const cursorOf = ({ p1 }: Instruction) => p1
/** For `opensBtree`. */
export const asOpen = ({ p2 }: Instruction) => ({ rootPage: p2 })
/**
 * For `startsRange`, `endsRange`, `SeekRowid`, `Found` and `NotFound`. The key is in consecutive registers.
 */
export const asSeek = ({ p3, p4 }: Instruction) => ({ keyRegister: p3, keyLength: Number(p4) })
export const asColumn = ({ p2 }: Instruction) => ({ column: p2 })
export const asAffinity = ({ p1, p4 }: Instruction) => ({ firstRegister: p1, affinities: p4 })
export const asOpenDup = ({ p2 }: Instruction) => ({ originalCursor: p2 })
export const asIdxInsert = ({ p2 }: Instruction) => ({ recordRegister: p2 })
export const asMakeRecord = ({ p1 }: Instruction) => ({ firstRegister: p1 })
export const asDeferredSeek = ({ p3 }: Instruction) => ({ tableCursor: p3 })
export const asVariable = ({ p1 }: Instruction) => ({ parameterNumber: p1 })
export const asInteger = ({ p1 }: Instruction) => ({ value: BigInt(p1) })
export const asString8 = ({ p4 }: Instruction) => ({ value: p4 ?? "" })

const opcodes = (names: string): ReadonlySet<string> => new Set(names.split(/\s+/))

export const opensBtree = opcodes("OpenRead ReopenIdx")
export const startsRange = opcodes("SeekGE SeekGT SeekLE SeekLT")
export const endsRange = opcodes("IdxGE IdxGT IdxLE IdxLT")
export const repeatsLoop = opcodes("Next Prev DecrJumpZero")

const writesP2 = opcodes("Variable Integer Int64 Real String8 Blob Rowid IdxRowid SCopy IntCopy Not Sequence")
const writesP3 = opcodes("Column MakeRecord Function PureFunc Add Subtract Multiply Divide Remainder Concat")

/** They do not jump, and change a register at most by an affinity. */
const passes =
  opcodes(`Affinity RealAffinity OpenRead ReopenIdx OpenEphemeral IdxInsert NullRow SeekHit DeferredSeek
  Noop Explain ResultRow Return`)

/** They jump, and change a register at most by an affinity. */
const branches = opcodes("IsNull NotNull Once Goto If IfNot MustBeInt SeekScan Filter Eq Ne Lt Le Gt Ge")

/** Further opcodes whose P2 is not an address. */
const continues =
  opcodes(`Null BeginSubrtn Copy Move Cast AddImm AggStep AggFinal AggValue AggInverse Compare CollSeq
  OffsetLimit OpenPseudo OpenDup OpenAutoindex SorterOpen SorterInsert SorterData NewRowid Insert Delete RowData VColumn
  And Or BitAnd BitOr BitNot ShiftLeft ShiftRight IsTrue ZeroOrNull ClrSubtype FilterAdd Transaction Halt Close`)

/**
 * Further opcodes that reach no row by themselves. `IfEmpty` and `IfNoHope` only skip searches that would
 * find nothing.
 */
const controls =
  opcodes(`Init Gosub InitCoroutine EndCoroutine Yield Jump IfPos IfNotZero IfNullRow IfNotOpen IsType
  ElseEq Permutation RowSetTest IfEmpty IfNoHope`)

const isIn = (opcode: string, ...sets: ReadonlyArray<ReadonlySet<string>>) =>
  sets.some((set) => set.has(opcode))

export const mayWrite = ({ opcode, p1, p2, p3 }: Instruction, register: number): boolean => {
  if (writesP2.has(opcode)) return register === p2
  if (writesP3.has(opcode)) return register === p3
  if (opcode === "Cast") return register === p1
  if (opcode === "Copy") return register >= p2 && register <= p2 + p3
  if (opcode === "Null" || opcode === "BeginSubrtn") return register >= p2 && register <= Math.max(p2, p3)
  return opcode !== "Rewind" && opcode !== "Last" && !isIn(opcode, passes, branches, startsRange)
}

export const listJumpTargets = ({ opcode, p1, p2, p3 }: Instruction): ReadonlyArray<number> => {
  if (opcode === "Jump") return [p1, p2, p3]
  if (opcode === "InitCoroutine") return [p2, p3]
  return isIn(opcode, writesP2, writesP3, passes, continues) ? [] : [p2]
}

/** Whether it may begin a search or scan with the cursor P1. */
export const mayPosition = ({ opcode }: Instruction): boolean =>
  !isIn(opcode, writesP2, writesP3, passes, branches, continues, controls, endsRange, repeatsLoop)
