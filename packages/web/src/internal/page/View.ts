/**
 * What a page shows: one state of the machine, and on top of it the optimistic updates of the commands that this state lacks.
 * `LiveQueries.ts` feeds it from the socket.
 *
 * The states of one stream are consistent by themselves. A new stream may answer the queries a few at a time, so its results
 * wait here until every query that shows a result has a new one. `Atom.optimistic` does not fit: it compares wall clocks, and
 * knows only one query.
 */
import * as Cause from "effect/Cause"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as AsyncResult from "effect/reactivity/AsyncResult"

export type Result = AsyncResult.AsyncResult<unknown, unknown>

/**
 * A query shows `shown`. A result that arrives waits in `next` until the state is complete, which it is when each query that
 * `isOfState` either `isCurrent` or has a `refusal`.
 */
export interface Query {
  /** The atom, by which updates name the query. */
  readonly atom: object
  readonly onChange: (result: Result) => void
  /** Without optimistic updates. */
  shown: Result
  /** Whether `shown` is an answer, a declared error or a denial, and so must agree with those of the other queries. */
  isOfState: boolean
  /** Whether the current stream has sent a result for it. */
  isCurrent: boolean
  /** What it shows in the next state. */
  next?: { readonly result: Result; readonly isOfState: boolean } | undefined
  /** The server has refused it for now. It keeps its result for as long as the other queries keep theirs. */
  refusal?: Result | undefined
}

export interface Update {
  readonly atom: object
  /** `read` returns the answer of another atom in the same state, without updates. */
  readonly apply: (answer: unknown, read: (atom: object) => unknown) => unknown
}

export interface Command {
  readonly key: string
  updates: ReadonlyArray<Update>
  /** Opens when the page shows a state that includes the command, or has no state to show. */
  readonly included: Latch.Latch
  /** Whether the server has said that it has run. */
  hasRun: boolean
}

/** `batch` runs the changes of one state, which all listeners must see together. */
export const make = (batch: (changes: () => void) => void) => {
  const queries = new Map<object, Query>()
  /** The commands that the shown state may lack, in their order. */
  const commands = new Set<Command>()
  /** The state that waits for the results of further queries. */
  let next: { index: number; readonly included: Set<Command> } | undefined
  let index = 0
  /** Why no stream can be opened, if that is no passing failure. All queries show it. */
  let failure: Result | undefined

  const isStale = (query: Query) => !query.isCurrent || query.next !== undefined

  const read = (atom: object): unknown => {
    const shown = queries.get(atom)?.shown
    return shown !== undefined && AsyncResult.isSuccess(shown) ? shown.value : undefined
  }

  const render = (query: Query): Result => {
    if (!AsyncResult.isSuccess(query.shown)) return query.shown
    const updates = Array.from(commands).flatMap((command) =>
      command.updates.filter(({ atom }) => atom === query.atom)
    )
    try {
      const value = updates.reduce((updated, { apply }) => apply(updated, read), query.shown.value)
      return AsyncResult.success(value, { waiting: isStale(query) || updates.length > 0 })
    } catch (defect) {
      return AsyncResult.failure(Cause.die(defect))
    }
  }

  const listUpdated = ({ updates }: Command) => updates.flatMap(({ atom }) => queries.get(atom) ?? [])

  /** Shows the `changed` queries, and drops the updates of the `ended` commands in the same batch. */
  const show = (changed: Iterable<Query>, ended: ReadonlyArray<Command> = []): void => {
    const all = new Set([...changed, ...ended.filter((each) => commands.delete(each)).flatMap(listUpdated)])
    batch(() => all.forEach((query) => query.onChange(render(query))))
    for (const { included } of ended) included.openUnsafe()
  }

  const advance = (): void => {
    const all = Array.from(queries.values())
    if (next === undefined || all.some((each) => each.isOfState && !each.isCurrent && !each.refusal)) return
    for (const query of all)
      if (query.isOfState && query.refusal !== undefined)
        query.next = { result: query.refusal, isOfState: false }
    const changed = all.filter((query) => query.next !== undefined)
    for (const query of changed)
      Object.assign(query, { shown: query.next!.result, isOfState: query.next!.isOfState, next: undefined })
    const { included } = next
    index = next.index
    next = undefined
    // An update may read any query, so all of them run again.
    show([...changed, ...Array.from(commands).flatMap(listUpdated)], Array.from(included))
  }

  /** A query that is added later gets a linearizable answer, which includes the commands that have run. */
  const releaseIfEmpty = (): void => {
    if (queries.size > 0 && failure === undefined) return
    show(
      [],
      Array.from(commands).filter(({ hasRun }) => hasRun)
    )
  }

  const forgetStream = (): void => {
    next = undefined
    for (const query of queries.values()) Object.assign(query, { isCurrent: false, next: undefined })
  }

  const showInstead = (query: Query, result: Result): Query =>
    Object.assign(query, { shown: result, isOfState: false, next: undefined })

  return {
    queries,
    index: () => index,
    isStale: () =>
      Array.from(queries.values()).some(
        (query) => query.refusal !== undefined || (query.isOfState && isStale(query))
      ),

    add: (atom: object, onChange: Query["onChange"]): Query => {
      const query = { atom, onChange, shown: AsyncResult.initial(true), isOfState: false, isCurrent: false }
      queries.set(atom, query)
      return query
    },
    remove: ({ atom }: Query): void => {
      queries.delete(atom)
      // In a microtask, because a query may be removed while the registry rebuilds atoms.
      queueMicrotask(() => {
        // No atom changes, but the status of the connection may.
        batch(constVoid)
        advance()
        releaseIfEmpty()
      })
    },
    askAgain: (query: Query): void => void (query.refusal = undefined),
    /** The server has refused the call of a query. */
    refuse: (query: Query, error: Result, isRetryable: boolean): void => {
      if (isRetryable) Object.assign(query, { isCurrent: false, next: undefined, refusal: error })
      show([isRetryable ? query : showInstead(query, error)])
      advance()
    },

    /**
     * Call it when a stream is requested, and pass each of its states to the returned function. Its answers are linearizable, so they
     * include all commands that have run by now.
     */
    beginStream: () => {
      const earlier = Array.from(commands).filter(({ hasRun }) => hasRun)
      failure = undefined
      return (
        state: { readonly index: number; readonly isFirst?: boolean; readonly includedKey?: string },
        results: ReadonlyMap<Query, Query["next"]>
      ): void => {
        if (state.isFirst === true) forgetStream()
        next ??= { index: 0, included: new Set(earlier) }
        next.index = state.index
        for (const command of commands) if (command.key === state.includedKey) next.included.add(command)
        for (const [query, result] of results) Object.assign(query, { isCurrent: true, next: result })
        advance()
      }
    },
    /** The stream has ended. Without an `error`, the page keeps its state until the next stream has a complete one. */
    endStream: (error?: Result): void => {
      forgetStream()
      failure = error
      const all = Array.from(queries.values())
      show(error === undefined ? all : all.map((query) => showInstead(query, error)))
      releaseIfEmpty()
    },
    /** Forgets all results and updates, which were those of another caller. */
    reset: (): void => {
      forgetStream()
      for (const command of commands) command.updates = []
      show(Array.from(queries.values(), (query) => showInstead(query, AsyncResult.initial(true))))
    },

    addCommand: (key: string, updates: ReadonlyArray<Update>): Command => {
      const command = { key, updates, included: Latch.makeUnsafe(), hasRun: false }
      commands.add(command)
      show(listUpdated(command))
      return command
    },
    /** The command has run. Its updates stay until a state includes it. */
    confirmCommand: (command: Command): void => {
      command.hasRun = true
      releaseIfEmpty()
    },
    /** The command was refused, or the page has given up. */
    dropCommand: (command: Command): void => show([], [command])
  }
}

export type View = ReturnType<typeof make>
