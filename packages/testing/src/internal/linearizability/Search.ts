/**
 * Searches for an order of a history's operations that agrees with their times and that the model accepts.
 * `Linearizability.check` runs it for each part of a history. This is the algorithm of Wing and Gong with
 * Lowe's cache, and five rules that avoid unnecessary work.
 *
 * The search builds the order from its start. To _place_ an operation is to append it to the order.
 * Successful operations are _required_: all of them must be placed. Those with an unknown outcome are
 * _optional_ (see `SearchInput`). The _candidates_ for the next place are the remaining required operations
 * that were called before the first of them returned. An optional operation that was called by then may be
 * placed too.
 *
 * A _configuration_ is a point in the search. It consists of the remaining required operations, the object's
 * state, and the optional operations that have been used. A _move_ places one operation, and so leads to
 * another configuration. The search is depth-first, and backtracks when a configuration has no move left. It
 * has a stack of its own, because a long history would overflow the call stack.
 *
 * The rules are:
 *
 * 1. A read-only operation is placed as soon as it fits, because a later place has no advantage.
 * 2. Optional operations are tried after the required ones, and only if they matter to an operation that
 *    could come next.
 * 3. Of the unused optional operations with the same effect, only the one that was called first is tried.
 * 4. A configuration is skipped if the search has already entered one that is the same, except that it may
 *    have used only some of the optional operations (see `Visited`).
 * 5. A configuration is skipped if a state that is still needed can no longer occur (see `Demand`).
 *
 * No rule changes the verdict: if a valid order breaks a rule, it can be rewritten into one that follows it.
 *
 * Wing, Gong: "Testing and verifying concurrent objects" (1993). Lowe: "Testing for linearizability" (2016).
 */
import type { Demand } from "./Demand.ts"
import type { Operation } from "./History.ts"
import { type Model, type Need, Unknown } from "./Model.ts"
import {
  type BitSet,
  type Candidates,
  emptyBits,
  hasBit,
  RemainingOperations,
  Visited,
  withBit
} from "./SearchState.ts"
import type { OptionalGroup, SearchInput } from "./SearchInput.ts"

/** An order that cannot be completed. The search reports the one with the most successful operations. */
export interface DeadEnd<State, Input, Output> {
  /** The order itself, including the operations with an unknown outcome that it uses. */
  readonly placed: ReadonlyArray<Operation<Input, Output>>
  /** The state at the end of the order. */
  readonly state: State
  /**
   * The successful operations that could come next according to their times. Each of them either does not fit
   * the state, or leaves a rest that cannot be ordered.
   */
  readonly unplaced: ReadonlyArray<Operation<Input, Output>>
  /** The one of `unplaced` that returns first. */
  readonly overdue: Operation<Input, Output>
  /** The successful operations that are not in the order, and need exactly this state. */
  readonly needLater: ReadonlyArray<Operation<Input, Output>>
}

/** `steps` is the number of times that the search has called the model's `step`. */
export type SearchResult<State, Input, Output> =
  | {
      readonly _tag: "Order"
      readonly steps: number
      readonly order: ReadonlyArray<Operation<Input, Output>>
      /** The state at the end of the order. */
      readonly state: State
    }
  | { readonly _tag: "NoOrder"; readonly steps: number; readonly longest: DeadEnd<State, Input, Output> }
  | { readonly _tag: "OutOfSteps"; readonly steps: number }

/** A required operation's id is its index in `SearchInput.required`. All optional ones have this instead. */
const optionalId = -1

/** The arrival at a configuration. Its remaining operations are in `Search.remaining`. */
interface Arrival<State> {
  /** The state before the move that leads here, or `undefined` at the start of the search. */
  readonly previousState: State | undefined
  readonly state: State
  /** The optional operations that have been placed. */
  readonly used: BitSet
}

/** An operation to place, and the configuration at which the search then arrives. */
interface Move<State, Input, Output> extends Arrival<State> {
  readonly id: number
  readonly operation: Operation<Input, Output>
}

/** A configuration on the search's stack. */
interface Frame<State, Input, Output> {
  readonly state: State
  readonly used: BitSet
  /** The length of the order in this configuration. Backtracking cuts the order to it. */
  readonly placedCount: number
  readonly candidates: Candidates
  /** Which operations `moves` has. The optional ones replace the required ones once those have all failed. */
  phase: "Required" | "Optional"
  moves: Array<Move<State, Input, Output>>
  /** The index in `moves` of the move to try next. */
  nextMove: number
}

/** An operation that could come directly after an optional one. */
interface NextOperation<State> {
  readonly need: Need<State>
  /** Returns the state after the operation, or `undefined` if it does not fit. */
  readonly step: (state: State) => State | undefined
}

/**
 * Gives up with `OutOfSteps` soon after it has exceeded `maxSteps`. The search updates `demand` as it goes,
 * so each search needs a new one.
 */
export const search = <State, Input, Output>(
  model: Model<State, Input, Output>,
  searchInput: SearchInput<State, Input, Output>,
  demand: Demand<State, Input, Output>,
  maxSteps: number
): SearchResult<State, Input, Output> => new Search(model, searchInput, demand).run(maxSteps)

class Search<State, Input, Output> {
  private readonly model: Model<State, Input, Output>
  private readonly required: SearchInput<State, Input, Output>["required"]
  private readonly optional: SearchInput<State, Input, Output>["optional"]
  private readonly optionalCount: number
  private readonly demand: Demand<State, Input, Output>
  /** The required operations that are not in `placed`. */
  private readonly remaining: RemainingOperations
  private readonly visited = new Visited()
  /**
   * The order so far. Only `place` and `takeBackTo` change it, and they keep `remaining` and `demand` in
   * step.
   */
  private readonly placed: Array<{ readonly id: number; readonly operation: Operation<Input, Output> }> = []
  /** The configurations on the path from the start to the current one. */
  private readonly frames: Array<Frame<State, Input, Output>> = []
  /** The number of required operations in `placed`. */
  private requiredPlaced = 0
  /** The dead end with the most required operations so far, and their number. */
  private longest: DeadEnd<State, Input, Output> | undefined
  private requiredInLongest = 0
  private steps = 0

  constructor(
    model: Model<State, Input, Output>,
    searchInput: SearchInput<State, Input, Output>,
    demand: Demand<State, Input, Output>
  ) {
    this.model = model
    this.required = searchInput.required
    this.optional = searchInput.optional
    this.optionalCount = searchInput.optionalCount
    this.demand = demand
    this.remaining = new RemainingOperations(this.required.map(({ operation }) => operation))
  }

  run(maxSteps: number): SearchResult<State, Input, Output> {
    let arrival: Arrival<State> | undefined = {
      previousState: undefined,
      state: this.model.initial,
      used: emptyBits(this.optionalCount)
    }
    while (arrival !== undefined) {
      const outcome = this.enter(arrival)
      if (outcome === "Complete") {
        const order = this.placed.map(({ operation }) => operation)
        return { _tag: "Order", steps: this.steps, order, state: arrival.state }
      }
      if (this.steps > maxSteps) return { _tag: "OutOfSteps", steps: this.steps }
      arrival = this.makeNextMove()
    }
    // The first configuration is never skipped, so at least one dead end has been recorded.
    return { _tag: "NoOrder", steps: this.steps, longest: this.longest! }
  }

  /**
   * Places the read-only operations that fit, and pushes a frame for the resulting configuration, unless rule
   * 4 or 5 skips it. `Complete` means that all required operations are placed, which ends the search.
   */
  private enter({ previousState, state, used }: Arrival<State>): "Complete" | "Pushed" | "Skipped" {
    if (previousState !== undefined && this.demand.isNeededStateLost(previousState, state, used))
      return "Skipped"
    const candidates = this.placeAllReadOnly(state)
    if (candidates === "NoneRemain") return "Complete"
    // The remaining operations are the candidates, plus all that are called after the first candidate
    // returns. The key therefore needs only the candidates. Its size depends on the concurrency, and not on
    // the length of the history.
    const configurationKey = `${candidates.ids.join()}|${this.model.key(state)}`
    const isNew = this.visited.add(configurationKey, used)
    if (!isNew) return "Skipped"
    this.frames.push({
      state,
      used,
      placedCount: this.placed.length,
      candidates,
      phase: "Required",
      moves: this.requiredMoves(candidates.ids, state, used),
      nextMove: 0
    })
    return "Pushed"
  }

  /**
   * Rule 1: places read-only candidates until none fits any more. That takes several passes, because placing
   * one can make later operations candidates. Returns the candidates that are left.
   */
  private placeAllReadOnly(state: State): Candidates | "NoneRemain" {
    while (!this.remaining.isEmpty) {
      const candidates = this.remaining.candidates()
      const didPlace = this.placeReadOnly(candidates.ids, state)
      if (!didPlace) return candidates
    }
    return "NoneRemain"
  }

  /**
   * Places those of the given operations that are read-only and fit the state. Returns whether there were
   * any.
   */
  private placeReadOnly(ids: ReadonlyArray<number>, state: State): boolean {
    let didPlace = false
    for (const id of ids) {
      const { isReadOnly, operation } = this.required[id]!
      if (!isReadOnly || this.stepRequired(state, id) === undefined) continue
      this.place(id, operation)
      didPlace = true
    }
    return didPlace
  }

  /**
   * Backtracks to the newest configuration that has an untried move, and makes that move. Returns `undefined`
   * if there is none, which means that no valid order exists.
   */
  private makeNextMove(): Move<State, Input, Output> | undefined {
    while (this.frames.length > 0) {
      const frame = this.frames.at(-1)!
      this.takeBackTo(frame.placedCount)
      if (frame.nextMove < frame.moves.length) {
        const move = frame.moves[frame.nextMove]!
        frame.nextMove++
        this.place(move.id, move.operation)
        return move
      }
      if (frame.phase === "Required") {
        frame.phase = "Optional"
        frame.moves = this.optionalMoves(frame)
        frame.nextMove = 0
      } else {
        this.recordDeadEnd(frame)
        this.frames.pop()
      }
    }
    return undefined
  }

  /** A move for each candidate that fits the state. */
  private requiredMoves(candidateIds: ReadonlyArray<number>, state: State, used: BitSet) {
    const moves: Array<Move<State, Input, Output>> = []
    for (const id of candidateIds) {
      const after = this.stepRequired(state, id)
      if (after === undefined) continue
      moves.push({ previousState: state, state: after, used, id, operation: this.required[id]!.operation })
    }
    return moves
  }

  /** A move for each optional operation that can take effect now, and that rules 2 and 3 allow. */
  private optionalMoves(frame: Frame<State, Input, Output>): Array<Move<State, Input, Output>> {
    // An operation that is called after a candidate has returned cannot take effect before that candidate.
    const deadlineNanos = this.required[frame.candidates.returnsFirst]!.operation.returnNanos
    const available = this.optional.flatMap((group) => {
      const bit = firstUnusedBit(group, frame.used)
      const operation = group.operations[bit - group.firstBit]
      return operation !== undefined && operation.callNanos <= deadlineNanos
        ? [{ group, bit, operation }]
        : []
    })
    // Other optional operations count too, because it may take several of them to explain a required one.
    const isRelevant = this.makeRelevanceTest(frame.state, [
      ...frame.candidates.ids.map((id) => ({
        need: this.required[id]!.need,
        step: (state: State) => this.stepRequired(state, id)
      })),
      ...available.map(({ group, operation }) => ({
        need: group.need,
        step: (state: State) => this.stepOptional(state, operation)
      }))
    ])
    const moves: Array<Move<State, Input, Output>> = []
    for (const { bit, operation } of available) {
      const state = this.stepOptional(frame.state, operation)
      if (state === undefined || !isRelevant(state)) continue
      const used = withBit(frame.used, bit)
      moves.push({ previousState: frame.state, state, used, id: optionalId, operation })
    }
    return moves
  }

  /**
   * Rule 2: returns a function that tells whether changing the state from `before` to `after` matters to any
   * of `nextOperations`. If not, there is no point in placing the optional operation that causes the change
   * here. The answer depends on what the next operation needs:
   *
   * - `State`: the change matters if it leads to that state.
   * - `Anything`: it matters if the operation fits after the change, and either would not fit without it or
   *   would lead to a different state.
   * - `Nothing`: it never matters.
   */
  private makeRelevanceTest(
    before: State,
    nextOperations: ReadonlyArray<NextOperation<State>>
  ): (after: State) => boolean {
    const { key } = this.model
    const beforeKey = key(before)
    const neededKeys = new Set<string>()
    const needingAnything: Array<{
      step: NextOperation<State>["step"]
      keyWithoutChange: string | undefined
    }> = []
    for (const { need, step } of nextOperations) {
      if (need._tag === "State") neededKeys.add(key(need.state))
      if (need._tag === "Anything")
        needingAnything.push({ step, keyWithoutChange: keyOf(this.model, step(before)) })
    }
    return (after) => {
      const afterKey = key(after)
      if (afterKey === beforeKey) return false
      if (neededKeys.has(afterKey)) return true
      return needingAnything.some(({ step, keyWithoutChange }) => {
        const keyWithChange = keyOf(this.model, step(after))
        return keyWithChange !== undefined && keyWithChange !== keyWithoutChange
      })
    }
  }

  private stepRequired(state: State, id: number): State | undefined {
    this.steps++
    const { operation, output } = this.required[id]!
    return this.model.step(state, operation.input, output)
  }

  private stepOptional(state: State, operation: Operation<Input, Output>): State | undefined {
    this.steps++
    return this.model.step(state, operation.input, Unknown)
  }

  private place(id: number, operation: Operation<Input, Output>): void {
    this.placed.push({ id, operation })
    if (id === optionalId) return
    this.remaining.remove(id)
    this.demand.place(id)
    this.requiredPlaced++
  }

  /** Undoes the latest calls of `place`, until the order has this length. */
  private takeBackTo(placedCount: number): void {
    while (this.placed.length > placedCount) {
      const { id } = this.placed.pop()!
      if (id === optionalId) continue
      this.remaining.restore(id)
      this.demand.takeBack(id)
      this.requiredPlaced--
    }
  }

  /** Keeps the current order for the counterexample, if it has got further than all earlier dead ends. */
  private recordDeadEnd(frame: Frame<State, Input, Output>): void {
    if (this.longest !== undefined && this.requiredPlaced <= this.requiredInLongest) return
    this.requiredInLongest = this.requiredPlaced
    this.longest = {
      placed: this.placed.map(({ operation }) => operation),
      state: frame.state,
      unplaced: frame.candidates.ids.map((id) => this.required[id]!.operation),
      overdue: this.required[frame.candidates.returnsFirst]!.operation,
      needLater: this.demand.unplacedNeeding(frame.state).map((id) => this.required[id]!.operation)
    }
  }
}

const keyOf = <State, Input, Output>(
  model: Model<State, Input, Output>,
  state: State | undefined
): string | undefined => (state === undefined ? undefined : model.key(state))

/** The bit of the group's first unused operation, or the bit after its last one if all are used. */
const firstUnusedBit = <State, Input, Output>(
  group: OptionalGroup<State, Input, Output>,
  used: BitSet
): number => {
  let bit = group.firstBit
  while (bit < group.firstBit + group.operations.length && hasBit(used, bit)) bit++
  return bit
}
