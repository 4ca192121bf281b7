/**
 * Tracks which states are still needed, and whether they can still occur.
 *
 * A read needs the state with the value that it returned. While it has no place in the order, the search must
 * not leave that state if no remaining operation can restore it. Without this rule a wrong order is detected
 * only when the read has returned, after all orders of the operations in between were tried.
 *
 * "Lost" is certain. States for which the model does not say how they occur count as reachable.
 */
import type { Model } from "./Model.ts"
import { type BitSet, hasBit } from "./SearchState.ts"
import type { Optional, SearchInput } from "./SearchInput.ts"

/** Number of operations that are checked in each step, in the order of their returns. */
const lookahead = 8

/** One needed state. */
interface Wanted<State> {
  readonly state: State
  readonly key: string
  /** The operations that need it. */
  readonly by: Array<number>
  /** Number of those operations without a place in the order. */
  open: number
  /** The operations that can produce it; computed when first needed. */
  sources: Sources | undefined
}

interface Sources {
  /** Operations whose result is this state. */
  readonly direct: Operations
  /** Operations that can be the last of several steps to it. */
  readonly last: Operations
  /** Operations from whose result further steps can lead to it; computed when first needed. */
  bases: Operations | undefined
}

interface Operations {
  readonly required: Array<number>
  /** The last bit of each group. While it is unset, the group has an unused operation. */
  readonly optionalBits: Array<number>
}

const noOperations: Operations = { required: [], optionalBits: [] }

/** A state that only one operation can produce, and that operation if it must be placed. */
export interface Unique {
  readonly origin: number | undefined
  readonly neededBy: ReadonlyArray<number>
}

export class Demand<State, Input, Output> {
  private readonly model: Model<State, Input, Output>
  private readonly optional: ReadonlyArray<Optional<State, Input, Output>>
  private readonly wanted = new Map<string, Wanted<State>>()
  private readonly wantedBy: ReadonlyArray<Wanted<State> | undefined>
  private readonly isPlaced: Uint8Array
  /** The operations that need a state, by return time. All before `firstOpen` are placed. */
  private readonly byReturn: ReadonlyArray<number>
  private readonly rank: Int32Array
  private firstOpen = 0
  /** Whether the model does not say how some states occur, so that none counts as lost. */
  private readonly isIncomplete: boolean
  private readonly byResult = new Map<string, { readonly result: State; readonly operations: Operations }>()
  private readonly steppers: Array<{ readonly input: Input; readonly operations: Operations }> = []

  constructor(model: Model<State, Input, Output>, { required, optional }: SearchInput<State, Input, Output>) {
    this.model = model
    this.optional = optional
    this.isPlaced = new Uint8Array(required.length)
    this.wantedBy = required.map(({ need }, id) =>
      need._tag === "State" ? this.want(need.state, id) : undefined
    )
    this.byReturn = required
      .flatMap((_, id) => (this.wantedBy[id] === undefined ? [] : [id]))
      .sort((a, b) => required[a]!.operation.returnNanos - required[b]!.operation.returnNanos)
    this.rank = new Int32Array(required.length)
    for (const [rank, id] of this.byReturn.entries()) this.rank[id] = rank
    for (const [id, operation] of required.entries()) {
      this.addSource(operation.operation.input, operation, { required: [id], optionalBits: [] })
    }
    for (const group of optional) {
      const lastBit = group.firstBit + group.operations.length - 1
      this.addSource(group.operations[0]!.input, group, { required: [], optionalBits: [lastBit] })
    }
    const { canComplete, canGrow } = model
    this.isIncomplete = this.steppers.length > 0 && (canGrow === undefined || canComplete === undefined)
  }

  place(id: number): void {
    this.isPlaced[id] = 1
    const wanted = this.wantedBy[id]
    if (wanted !== undefined) wanted.open--
  }

  takeBack(id: number): void {
    this.isPlaced[id] = 0
    const wanted = this.wantedBy[id]
    if (wanted === undefined) return
    wanted.open++
    this.firstOpen = Math.min(this.firstOpen, this.rank[id]!)
  }

  /** Whether a needed state can certainly not occur any more: the one just left or those needed next. */
  isLost(left: State | undefined, state: State, used: BitSet): boolean {
    if (this.isIncomplete) return false
    const key = this.model.key(state)
    if (left !== undefined && this.isUnreachable(this.wanted.get(this.model.key(left)), state, key, used))
      return true
    this.skipPlaced()
    let looked = 0
    for (let rank = this.firstOpen; rank < this.byReturn.length && looked < lookahead; rank++) {
      const id = this.byReturn[rank]!
      if (this.isPlaced[id]) continue
      looked++
      if (this.isUnreachable(this.wantedBy[id], state, key, used)) return true
    }
    return false
  }

  /** The operations without a place that need a state. */
  openFor(state: State): Array<number> {
    const wanted = this.wanted.get(this.model.key(state))
    return wanted === undefined ? [] : wanted.by.filter((id) => !this.isPlaced[id])
  }

  /** The needed states that only one operation can produce. */
  unique(): Array<Unique> {
    if (this.isIncomplete) return []
    const initialKey = this.model.key(this.model.initial)
    return [...this.wanted.values()].flatMap((wanted) => {
      const { direct, last } = (wanted.sources ??= this.sourcesOf(wanted))
      const required = [...direct.required, ...last.required]
      const optional = [...direct.optionalBits, ...last.optionalBits]
      const isUnique = required.length + optional.length === 1 && this.isSingle(optional[0])
      if (wanted.key === initialKey || !isUnique) return []
      return [{ origin: required[0], neededBy: wanted.by }]
    })
  }

  private want(state: State, id: number): Wanted<State> {
    const key = this.model.key(state)
    let wanted = this.wanted.get(key)
    if (wanted === undefined)
      this.wanted.set(key, (wanted = { state, key, by: [], open: 0, sources: undefined }))
    wanted.by.push(id)
    wanted.open++
    return wanted
  }

  private skipPlaced(): void {
    while (this.firstOpen < this.byReturn.length && this.isPlaced[this.byReturn[this.firstOpen]!])
      this.firstOpen++
  }

  private isUnreachable(wanted: Wanted<State> | undefined, state: State, key: string, used: BitSet): boolean {
    if (wanted === undefined || wanted.open === 0 || wanted.key === key) return false
    const { direct, last } = (wanted.sources ??= this.sourcesOf(wanted))
    if (this.hasLeft(direct, used)) return false
    if (!this.hasLeft(last, used)) return true
    return (
      !this.model.canGrow!(state, wanted.state) && !this.hasLeft(this.basesOf(wanted, wanted.sources), used)
    )
  }

  private hasLeft({ required, optionalBits }: Operations, used: BitSet): boolean {
    return required.some((id) => !this.isPlaced[id]) || optionalBits.some((bit) => !hasBit(used, bit))
  }

  private sourcesOf({ state, key }: Wanted<State>): Sources {
    return {
      direct: this.byResult.get(key)?.operations ?? noOperations,
      last: union(this.steppers.filter(({ input }) => this.model.canComplete!(input, state))),
      bases: undefined
    }
  }

  private basesOf({ state }: Wanted<State>, sources: Sources): Operations {
    return (sources.bases ??= union(
      [...this.byResult.values()].filter(({ result }) => this.model.canGrow!(result, state))
    ))
  }

  private addSource(
    input: Input,
    { isReadOnly, result }: { readonly isReadOnly: boolean; readonly result: State | undefined },
    operations: Operations
  ): void {
    if (isReadOnly) return
    if (result === undefined) {
      this.steppers.push({ input, operations })
      return
    }
    const key = this.model.key(result)
    const known = this.byResult.get(key)?.operations ?? { required: [], optionalBits: [] }
    known.required.push(...operations.required)
    known.optionalBits.push(...operations.optionalBits)
    this.byResult.set(key, { result, operations: known })
  }

  /** Whether the group with this last bit has only one operation. */
  private isSingle(lastBit: number | undefined): boolean {
    return (
      lastBit === undefined ||
      this.optional.some((group) => group.firstBit === lastBit && group.operations.length === 1)
    )
  }
}

const union = (sources: ReadonlyArray<{ readonly operations: Operations }>): Operations => ({
  required: sources.flatMap(({ operations }) => operations.required),
  optionalBits: sources.flatMap(({ operations }) => operations.optionalBits)
})
