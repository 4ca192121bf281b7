/**
 * The live queries of one WebSocket, for `SocketHandler`. Together they form a query set, whose results
 * always describe one state of the state machine (see docs/decisions/consistent-pages.md).
 *
 * A browser page adds each query with a call of its own, and receives the results of all of them in one
 * stream, `Rpcs.states`. Each message of that stream is a _state_ (`Rpcs.State`): the results that have
 * changed, and the idempotency keys of the page's commands that have taken effect. We build its JSON text by
 * hand, so that an answer is encoded only once for all the sockets that get it.
 *
 * If a query fails, its error is a result like any other. If the whole set fails, the stream does, but the
 * queries remain for the next stream that the page opens.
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

/** Identifies a query in the set, which returns it with each result. */
interface Label {
  readonly name: string
  /** The id under which the page expects the results. The page has chosen it. */
  readonly id: number
}

type Result = SharedQuerySets.Result<Label, Patches.Answer>

const isApiError = Schema.is(ApiError)

/**
 * Whether an error, in the form that the page gets, is an ordinary result after which the query stays live.
 * Declared errors and denials are. An error of the state machine that the contract lacks is not: the query
 * set treats it as an answer, but it becomes a 500 here.
 */
const isPartOfState = (error: unknown) => !isApiError(error) || error.status === 401 || error.status === 403

const alreadyOpen = Errors.make(400, `This socket already has a ${Rpcs.states} stream; close it first`)

/**
 * A check for `/readyz`. In a web process without a node of its own, it succeeds only if a node accepts the
 * process's client. After the cluster was restored from a backup, none does until the process is restarted.
 */
export const probe = ({ queries = {} }: Contract, service: WebCalls.Service, { failures }: Admission) =>
  SharedQuerySets.probe(
    Object.entries(queries).map(([name, method]) => WebCalls.make(service, name, method, failures).changes)
  )

export type SocketQueries = ReturnType<ReturnType<typeof make>>

/** Returns the function that makes the queries of a new socket. */
export const make = (
  { queries = {} }: Contract,
  service: WebCalls.Service,
  { awaitSlice, failures }: Admission
) => {
  const methods = Record.map(queries, (method, name) => {
    const calls = WebCalls.make(service, name, method, failures)
    const { error, success } = Rpcs.toResults(method)
    const errorToJson = Schema.encodeUnknownSync(Schema.fromJsonString(Schema.toCodecJson(error)))
    const encode = Schema.encodeUnknownSync(Schema.toCodecJson(success))
    const render = (answer: unknown) => Patches.toAnswer(encode(answer))
    return { ...calls, render, errorToJson }
  })
  const makeSet = SharedQuerySets.make(methods)

  /** The JSON of a failed result. It contains only what a web user may see of the failure. */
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
   * The JSON of a state. `sent` holds the answer that this stream has last sent for each query, so that the
   * next one can be sent as a patch. Any answer may be large, so we wait for a new time slice between two of
   * them, which lets the event loop do other work.
   */
  const renderState = Effect.fnUntraced(function* (
    state: SharedQuerySets.State<Label, Patches.Answer>,
    sent: WeakMap<Label, Patches.Answer>
  ) {
    const rendered: Array<string> = []
    for (const result of state.results) {
      if (rendered.length > 0) yield* awaitSlice
      const { label } = result
      const exit = yield* Effect.exit(result.answer)
      if (Exit.isSuccess(exit)) {
        rendered.push(`{"id":${label.id},${Patches.render(sent.get(label), exit.value)}}`)
        sent.set(label, exit.value)
      } else {
        rendered.push(yield* renderError(exit.cause, result))
        sent.delete(label)
      }
    }
    // `JSON.stringify` omits the fields that are `undefined`.
    const header = JSON.stringify({
      index: state.index,
      isFirst: state.isFirst || undefined,
      isSlow: state.isSlow || undefined,
      includedKeys: state.includedKeys.length > 0 ? state.includedKeys : undefined
    })
    const headerWithoutBraces = header.slice(1, -1)
    return `{${headerWithoutBraces},"results":[${rendered.join(",")}]}`
  })

  /** Ends the stream of states with what a web user may see of its failure. */
  const failStates = (cause: Cause.Cause<RaftError>) =>
    Effect.failCause(cause).pipe(
      Effect.catch(failures.failStates),
      Effect.catchDefect((defect) => failures.hideDefect(Rpcs.states, defect)),
      Stream.fromEffect
    )

  return (caller: Caller.Caller) => {
    const set = makeSet<Label>()
    /** Whether the socket has a stream of states. It may have only one at a time. */
    let hasStream = false

    const claimStream = Effect.acquireRelease(
      Effect.suspend(() => {
        if (hasStream) return Effect.fail(alreadyOpen)
        hasStream = true
        return Effect.void
      }),
      () =>
        Effect.sync(() => {
          hasStream = false
        })
    )

    return {
      /** Validates a query's input, and adds the query to the set until the Scope closes. */
      add: (name: string, id: number, json: unknown) => {
        const { fail, validate } = methods[name]!
        return validate(json).pipe(
          Effect.flatMap((input) => Effect.catch(set.add(name, input, { name, id }), fail)),
          Effect.catchDefect((defect) => failures.hideDefect(name, defect))
        )
      },
      /** Call it before a command runs, so that the first state that includes the command reports its key. */
      watchKey: set.watchKey,
      states: ({ after, keys = [] }: typeof Rpcs.StatesRequest.Type): Stream.Stream<string, ApiError> => {
        // Replace the keys now, and not after the wait for a time slice. The page may send its next command
        // during that wait, and we would then erase that command's key.
        //
        // If there is a stream already, this request will be refused. Its keys must not reach the node,
        // because no limit counts such requests.
        if (!hasStream) set.replaceKeys(keys)
        const sent = new WeakMap<Label, Patches.Answer>()
        const states = set.states(after).pipe(
          Stream.mapEffect((state) => renderState(state, sent)),
          Stream.provideService(Caller.Current, caller),
          Stream.catchCause(failStates)
        )
        return Stream.unwrap(claimStream.pipe(Effect.andThen(awaitSlice), Effect.as(states)))
      }
    }
  }
}
