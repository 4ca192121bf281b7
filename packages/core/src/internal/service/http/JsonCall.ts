/**
 * Calls a command or query of a node's state machines by its name, with JSON in and out. The admin API uses
 * it for callers that lack the code of the state machines, such as the CLI.
 *
 * An error that the method declares is a regular `Answer`. Any other failure is a `RaftError`, for which
 * `toStatus` gives the HTTP status.
 *
 * The _built-in_ methods are those that every SQL machine has for the CLI's `sql`.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../../Caller.ts"
import { fromReason, InvalidArgument, RaftError, ApiMismatch } from "../../../RaftError.ts"
import { payloadOf } from "../../machines/definition/Codecs.ts"
import {
  type AnySchemas,
  isBuiltIn,
  type Machine,
  withoutBuiltIns
} from "../../machines/definition/Machine.ts"
import type { Sender } from "../../machines/model/Sender.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import * as Payloads from "./Payloads.ts"

export { toStatus } from "./Status.ts"

/** A command or query without its types. Only a query has `changes`. */
export type Method = ((payload: object) => Effect.Effect<unknown, unknown>) & {
  readonly changes: (payload: object) => Stream.Stream<unknown, unknown>
}

export interface Request {
  readonly name: string
  /** The name of the state machine. It is needed only if several of them have a method with this `name`. */
  readonly machine?: string | undefined
  readonly payload?: Schema.JsonObject | undefined
  /** The id of a web user, who then makes the call. The admin API accepts requests only from operators. */
  readonly asUser?: string | undefined
}

/**
 * `value` is the result of the method, or its declared error if `isError`. It is `null` if the method has no
 * Schema for it.
 */
export interface Answer {
  readonly isError: boolean
  readonly value: Schema.Json
}

/** A state machine with the methods of its service. */
interface MachineService {
  readonly machine: Machine
  readonly methods: object
  readonly node: {
    readonly owner: { readonly nodeId: string }
    readonly releases: { readonly apisDiffer: () => boolean }
  }
}

/**
 * Calls the method that `request` names, on behalf of its `asUser`, or else of `Caller.Current`. An unknown
 * name or an invalid payload fails with `InvalidArgument`, or with `ApiMismatch` while the members run
 * different releases of a SQL machine.
 */
export const call = (
  machines: ReadonlyArray<MachineService>,
  request: Request
): Effect.Effect<Answer, RaftError> =>
  Effect.flatMap(prepare(machines, request), ({ caller, method, onFailure, onSuccess, payload }) =>
    method(payload).pipe(
      Effect.provideService(Caller.Current, withReserve(caller)),
      Effect.map(onSuccess),
      Effect.catch(onFailure)
    )
  )

/** Subscribes to the live query that `request` names. A declared error is its last answer. */
export const follow = (
  machines: ReadonlyArray<MachineService>,
  request: Request
): Stream.Stream<Answer, RaftError> =>
  Stream.unwrap(
    Effect.map(prepare(machines, request), ({ caller, method, onFailure, onSuccess, payload }) =>
      isQuery(method)
        ? method.changes(payload).pipe(
            Stream.provideService(Caller.Current, caller),
            Stream.map(onSuccess),
            Stream.catch((error) => Stream.fromEffect(onFailure(error)))
          )
        : Stream.fail(
            toInvalidArgument(request.name, "it is a command, and you can only subscribe to a query")
          )
    )
  )

const isQuery = (method: Method): boolean => "changes" in method

/**
 * Lets an operator's command use the operators' reserve, by which a database that is over its quota may grow
 * a little further. An application that calls the admin API has the role `writer`, and so cannot use it up.
 */
const withReserve = (caller: Caller.Caller | undefined): Sender | undefined =>
  caller?.kind === "client" && (caller.role ?? "operator") === "operator"
    ? { ...caller, mayUseReserve: true }
    : caller

/**
 * Finds the method that `request` names, and decodes its payload. Also returns who calls it, and the
 * functions that turn the method's outcome into an `Answer`.
 */
const prepare = Effect.fnUntraced(function* (machines: ReadonlyArray<MachineService>, request: Request) {
  const { asUser, machine: machineName, name } = request
  const candidates = machines.filter((each) => machineName === undefined || machineName === nameOf(each))
  const matches = candidates.filter((each) => Object.hasOwn(schemasOf(each), name))
  const [service] = matches
  if (service === undefined) return yield* toUnknownMethod(machines, candidates, request)
  if (matches.length > 1)
    return yield* toInvalidArgument(
      name,
      `specify its state machine, one of: ${matches.map(nameOf).join(", ")}`
    )
  // The service was chosen for having these Schemas, and it has a method for each of them.
  const schemas = schemasOf(service)[name]!
  const method = (service.methods as Record<string, Method>)[name]!
  const payload = yield* decodePayload(service, schemas, request)
  const client = yield* Caller.Current
  if (!isQuery(method)) yield* logUnusualCommand(service, client, request)
  return {
    // The client's role still applies, so that naming a user gives the client no further rights.
    caller: asUser === undefined ? client : { ...Caller.web(asUser), role: client?.role },
    method,
    payload,
    onSuccess: (value: unknown): Answer => ({ isError: false, value: toJson(schemas.success, value) }),
    onFailure: (error: unknown): Effect.Effect<Answer, RaftError> =>
      error instanceof RaftError
        ? Effect.fail(error as RaftError)
        : Effect.succeed({ isError: true, value: toJson(schemas.error, error) })
  }
})

/**
 * Logs who has sent a command in a user's name, because the Raft log names only the user, and who has sent a
 * SQL statement. The payload is left out, because it may contain secrets.
 */
const logUnusualCommand = (
  service: MachineService,
  client: Caller.Caller | undefined,
  { asUser, name }: Request
): Effect.Effect<void> => {
  const log = (what: string) =>
    Effect.logInfo(
      `${nameOf(service)}: ${ErrorText.escape(client?.id ?? "an anonymous operator")} requested ${what}`
    )
  if (asUser !== undefined) return log(`${name} as the web user ${ErrorText.escape(asUser)}`)
  return isBuiltIn(name) ? log("sql --write") : Effect.void
}

/** The error if none of the `candidates`, the state machines that the request may mean, has the method. */
const toUnknownMethod = (
  machines: ReadonlyArray<MachineService>,
  candidates: ReadonlyArray<MachineService>,
  { machine: machineName, name }: Request
) => {
  if (isBuiltIn(name)) {
    const named = machineName === undefined ? "" : ` named ${shorten(machineName)}`
    return toInvalidArgument(name, `there is no SQL machine${named} among ${machines.map(nameOf).join(", ")}`)
  }
  const deploying = candidates.find(apisDiffer)
  if (deploying !== undefined) return toApiMismatch(deploying, `it has no command or query ${shorten(name)}`)
  const known = machines.map(
    (each) => `${nameOf(each)} has ${Object.keys(withoutBuiltIns(schemasOf(each))).join(", ")}`
  )
  const where = machineName === undefined ? "" : ` in ${shorten(machineName)}`
  return toInvalidArgument(name, `there is no such command or query${where}. ${known.join("; ")}`)
}

/**
 * Decodes the payload, and refuses unknown fields. Otherwise a misspelled optional field would silently keep
 * its default.
 */
const decodePayload = (service: MachineService, schemas: AnySchemas, { name, payload = {} }: Request) => {
  const decoded = Payloads.makeDecoder(payloadOf(schemas), { onExcessProperty: "error" })(payload)
  return Effect.mapError(decoded, ({ message }) =>
    !isBuiltIn(name) && apisDiffer(service)
      ? toApiMismatch(service, message)
      : toInvalidArgument(name, message)
  )
}

/**
 * Whether a deploy is in progress in which the members have different methods or Schemas for this SQL
 * machine. A call that this node does not understand may then be valid in another release, so it fails with
 * the retryable `ApiMismatch` instead of `InvalidArgument`.
 */
const apisDiffer = ({ machine, node }: MachineService): boolean =>
  machine.isDatabase && node.releases.apisDiffer()

const toApiMismatch = ({ machine, node }: MachineService, detail: string) =>
  fromReason(new ApiMismatch({ machine: machine.name, nodeId: node.owner.nodeId, detail }))

/** A built-in method has an internal name, so the error calls it "sql", as the CLI does. */
const toInvalidArgument = (method: string, detail: string) =>
  fromReason(new InvalidArgument({ method: isBuiltIn(method) ? "sql" : shorten(method), detail }))

/** Errors quote names from the request, which can have any length. */
const maxQuotedLength = 200

const shorten = (name: string): string => name.slice(0, maxQuotedLength)

const schemasOf = ({ machine: { definition } }: MachineService): Record<string, AnySchemas> => ({
  ...definition.commands,
  ...definition.queries
})

const nameOf = ({ machine }: MachineService) => machine.name

const toJson = (schema: object | undefined, value: unknown): Schema.Json =>
  schema === undefined ? null : Schema.encodeSync(Schema.toCodecJson(schema as Schema.Codec<unknown>))(value)
