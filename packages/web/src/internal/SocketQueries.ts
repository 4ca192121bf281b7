/**
 * The live queries of a socket. They are one query set of the core, whose states become the messages of
 * `Rpcs.states`.
 */
import * as Caller from "@effect-raft/core/Caller"
import type { Contract } from "@effect-raft/core/Contract"
import type { RaftError } from "@effect-raft/core/RaftError"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { ApiError } from "../ApiError.ts"
import type { Admission } from "./Admission.ts"
import * as WebCalls from "./WebCalls.ts"
import * as Errors from "./Errors.ts"
import * as Patches from "./Patches.ts"
import * as Rpcs from "./Rpcs.ts"
import * as SharedQuerySets from "./SharedQuerySets.ts"

interface Label {
  readonly name: string
  /** Chosen by the page. */
  readonly id: number
}

type Result = SharedQuerySets.Result<Label, Patches.Answer>

const isApiError = Schema.is(ApiError)

/** An error that the contract lacks becomes a 500 here, although the core counts it as an answer. */
const isPartOfState = (error: unknown) => !isApiError(error) || error.status === 401 || error.status === 403

const alreadyOpen = Errors.make(400, `This socket already has a ${Rpcs.states} stream; close it first`)

/**
 * In a separate web process, succeeds only if a node accepts its client. After a restore, none does until the
 * process is restarted.
 */
export const probe = ({ queries = {} }: Contract, service: object, { failures }: Admission) =>
  SharedQuerySets.probe(
    Object.entries(queries).map(([name, method]) => WebCalls.make(service, name, method, failures).changes)
  )

export type SocketQueries = ReturnType<ReturnType<typeof make>>

/** Returns the function that makes the queries of a new socket. */
export const make = ({ queries = {} }: Contract, service: object, { awaitSlice, failures }: Admission) => {
  const methods = Record.map(queries, (method, name) => {
    const calls = WebCalls.make(service, name, method, failures)
    const error = Schema.fromJsonString(Schema.toCodecJson(Rpcs.toResults(method).error))
    const encode = Schema.encodeUnknownSync(Schema.toCodecJson(Rpcs.toResults(method).success))
    const render = (answer: unknown) => Patches.toAnswer(encode(answer))
    return { ...calls, render, errorToJson: Schema.encodeUnknownSync(error) }
  })
  const makeSet = SharedQuerySets.make(methods)

  const renderError = (cause: Cause.Cause<unknown>, { hasEnded, label: { id, name } }: Result) => {
    const { errorToJson, fail } = methods[name]!
    return Effect.failCause(cause).pipe(
      Effect.catch(fail),
      Effect.catchDefect((defect) => failures.hideDefect(name, defect)),
      Effect.flip,
      Effect.map(
        (error) =>
          `{"id":${id},"error":${errorToJson(error)},"hasEnded":${hasEnded || !isPartOfState(error)}}`
      )
    )
  }

  /**
   * The answers are JSON text, which all sockets share. Each may be large, so each has a time slice of its
   * own. `sent` has the latest answer of each query in this stream.
   */
  const renderState = Effect.fnUntraced(function* (
    state: SharedQuerySets.State<Label, Patches.Answer>,
    sent: WeakMap<Label, Patches.Answer>
  ) {
    const rendered: Array<string> = []
    for (const result of state.results) {
      if (rendered.length > 0) yield* awaitSlice
      const [exit, { label }] = [yield* Effect.exit(result.answer), result]
      if (Exit.isSuccess(exit)) {
        rendered.push(`{"id":${label.id},${Patches.render(sent.get(label), exit.value)}}`)
        sent.set(label, exit.value)
      } else {
        rendered.push(yield* renderError(exit.cause, result))
        sent.delete(label)
      }
    }
    const [isFirst, isSlow] = [state.isFirst || undefined, state.isSlow || undefined]
    const includedKeys = state.includedKeys.length > 0 ? state.includedKeys : undefined
    const fields = JSON.stringify({ index: state.index, isFirst, isSlow, includedKeys }).slice(1, -1)
    return `{${fields},"results":[${rendered.join(",")}]}`
  })

  const failStates = (cause: Cause.Cause<RaftError>) =>
    Effect.failCause(cause).pipe(
      Effect.catch(failures.failStates),
      Effect.catchDefect((defect) => failures.hideDefect(Rpcs.states, defect)),
      Stream.fromEffect
    )

  return (caller: Caller.Caller) => {
    const set = makeSet<Label>()
    let isOpen = false

    const open = Effect.acquireRelease(
      Effect.suspend(() => (isOpen ? Effect.fail(alreadyOpen) : Effect.succeed((isOpen = true)))),
      () => Effect.sync(() => (isOpen = false))
    )

    return {
      /** Adds a query until the Scope closes. */
      add: (name: string, id: number, json: unknown) => {
        const { fail, validate } = methods[name]!
        return validate(json).pipe(
          Effect.flatMap((input) => Effect.catch(set.add(name, input, { name, id }), fail)),
          Effect.catchDefect((defect) => failures.hideDefect(name, defect))
        )
      },
      watchKey: set.watchKey,
      states: ({ after, keys = [] }: typeof Rpcs.StatesRequest.Type): Stream.Stream<string, ApiError> => {
        // Before the wait for a time slice, during which the page may send its next command. A request that
        // will be refused must not reach the node, because no limit counts it.
        if (!isOpen) set.replaceKeys(keys)
        const sent = new WeakMap<Label, Patches.Answer>()
        const states = set.states(after).pipe(
          Stream.mapEffect((state) => renderState(state, sent)),
          Stream.provideService(Caller.Current, caller),
          Stream.catchCause(failStates)
        )
        return Stream.unwrap(open.pipe(Effect.andThen(awaitSlice), Effect.as(states)))
      }
    }
  }
}
