/**
 * The bytecode to which SQLite compiles a statement, and what we know about its opcodes
 * (https://sqlite.org/opcode.html). `Analysis` and `Searches` read it to find out which tables and rows a
 * statement can touch, so that a live query need not run again after an unrelated write.
 *
 * A program keeps values in numbered _registers_, and reaches the rows of a table or index through a numbered
 * _cursor_. An _affinity_ converts a value to the type that a column prefers.
 *
 * Opcodes may change with SQLite's version. So an opcode that is not listed here is assumed to jump, to write
 * any register and to read any row. These assumptions err toward running a query too often.
 */
import type { DatabaseSync } from "node:sqlite"
import * as SqlText from "../sql/SqlText.ts"

/** One row of the output of `EXPLAIN`: an address, an opcode, and the operands P1 to P4. */
export interface Instruction {
  readonly addr: number
  readonly opcode: string
  readonly p1: number
  readonly p2: number
  readonly p3: number
  readonly p4: string | null
}

export type Program = ReadonlyArray<Instruction>

/**
 * Compiles a statement without running it. In the result, the statement's own program is followed by those of
 * its triggers and of the actions of foreign keys.
 */
export const explain = (db: DatabaseSync, text: string): Program => {
  // A statement may begin with semicolons and comments. Skip them, because "EXPLAIN ;" is a syntax error.
  const start = SqlText.mask(text).search(/[^\s;]/)
  return db.prepare(`EXPLAIN ${text.slice(start)}`).all() as unknown as Program
}

// The meaning of the operands P1 to P4 depends on the opcode. The following functions name them: `asColumn`
// for the opcode `Column`, and so on. They do not check the opcode.

/** For any opcode that works on a cursor. */
export const cursorOf = ({ p1 }: Instruction) => p1
/** For the opcodes in `opensBtree`. The root page identifies the table or index. */
export const asOpen = ({ p2 }: Instruction) => ({ rootPage: p2 })
/**
 * For the opcodes in `startsRange` and `endsRange`, and for `SeekRowid`, `Found` and `NotFound`. The key is
 * in consecutive registers, of which `keyRegister` is the first.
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

/** These open a cursor to read a table or an index. */
export const opensBtree = opcodes("OpenRead ReopenIdx")
/** These move a cursor to the first row of a range of keys. */
export const startsRange = opcodes("SeekGE SeekGT SeekLE SeekLT")
/** These jump when a cursor has passed the end of its range. */
export const endsRange = opcodes("IdxGE IdxGT IdxLE IdxLT")
/** These end one pass of a loop over rows. */
export const repeatsLoop = opcodes("Next Prev DecrJumpZero")

/** These do not jump, and write one register: the one that P2, or P3, names. */
const writesP2 = opcodes("Variable Integer Int64 Real String8 Blob Rowid IdxRowid SCopy IntCopy Not Sequence")
const writesP3 = opcodes("Column MakeRecord Function PureFunc Add Subtract Multiply Divide Remainder Concat")

/**
 * These name no jump target, and change a register at most by applying an affinity. `Return` does jump, but
 * to an address that it takes from a register.
 */
const plainSteps =
  opcodes(`Affinity RealAffinity OpenRead ReopenIdx OpenEphemeral IdxInsert NullRow SeekHit DeferredSeek
  Noop Explain ResultRow Return`)

/** These may jump to P2, and change a register at most by applying an affinity. */
const plainBranches = opcodes("IsNull NotNull Once Goto If IfNot MustBeInt SeekScan Filter Eq Ne Lt Le Gt Ge")

/** Further opcodes that do not jump, because their P2 is not an address. They may write registers. */
const otherSteps =
  opcodes(`Null BeginSubrtn Copy Move Cast AddImm AggStep AggFinal AggValue AggInverse Compare CollSeq
  OffsetLimit OpenPseudo OpenDup OpenAutoindex SorterOpen SorterInsert SorterData NewRowid Insert Delete RowData VColumn
  And Or BitAnd BitOr BitNot ShiftLeft ShiftRight IsTrue ZeroOrNull ClrSubtype FilterAdd Transaction Halt Close`)

/**
 * Further opcodes of control flow, which reach no row by themselves. `IfEmpty` and `IfNoHope` do look at a
 * table or index, but only to skip searches that would find nothing.
 */
const otherControlFlow =
  opcodes(`Init Gosub InitCoroutine EndCoroutine Yield Jump IfPos IfNotZero IfNullRow IfNotOpen IsType
  ElseEq Permutation RowSetTest IfEmpty IfNoHope`)

const isIn = (opcode: string, ...sets: ReadonlyArray<ReadonlySet<string>>) =>
  sets.some((set) => set.has(opcode))

/** Whether an instruction may put another value into `register`. Applying an affinity does not count. */
export const mayWrite = ({ opcode, p1, p2, p3 }: Instruction, register: number): boolean => {
  if (writesP2.has(opcode)) return register === p2
  if (writesP3.has(opcode)) return register === p3
  if (opcode === "Cast") return register === p1
  if (opcode === "Copy") return register >= p2 && register <= p2 + p3
  if (opcode === "Null" || opcode === "BeginSubrtn") return register >= p2 && register <= Math.max(p2, p3)
  if (opcode === "Rewind" || opcode === "Last") return false
  return !isIn(opcode, plainSteps, plainBranches, startsRange)
}

/** The addresses that an instruction names as jump targets. By SQLite's convention, a target is in P2. */
export const listJumpTargets = ({ opcode, p1, p2, p3 }: Instruction): ReadonlyArray<number> => {
  if (opcode === "Jump") return [p1, p2, p3]
  if (opcode === "InitCoroutine") return [p2, p3]
  return isIn(opcode, writesP2, writesP3, plainSteps, otherSteps) ? [] : [p2]
}

/** Whether an instruction may begin a search or a scan with the cursor P1. */
export const mayPosition = ({ opcode }: Instruction): boolean =>
  !isIn(
    opcode,
    writesP2,
    writesP3,
    plainSteps,
    plainBranches,
    otherSteps,
    otherControlFlow,
    endsRange,
    repeatsLoop
  )
