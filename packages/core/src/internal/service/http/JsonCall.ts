/**
 * Calls a method of a node's state machines by its name, with JSON in and out, for a caller that lacks their
 * code.
 */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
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
  readonly machine?: string | undefined
  readonly payload?: Schema.JsonObject | undefined
}

/** `value` is the success, `null` if the method has none, or the error that the method declares. */
export interface Answer {
  readonly isError: boolean
  readonly value: Schema.Json
}

const invalid = (method: string, detail: string) =>
  fromReason(new InvalidArgument({ method: isBuiltIn(method) ? "sql" : method.slice(0, 200), detail }))

/** A state machine with the methods of its service. */
interface MachineService {
  readonly machine: Machine
  readonly methods: object
  readonly node: {
    readonly owner: { readonly nodeId: string }
    readonly releases: { readonly apisDiffer: () => boolean }
  }
}

const schemasOf = ({ machine: { definition } }: MachineService): Record<string, AnySchemas> => ({
  ...definition.commands,
  ...definition.queries
})

const nameOf = ({ machine }: MachineService) => machine.name

/** Another member's release may understand a call that this node does not. */
const apisDiffer = ({ machine, node }: MachineService): boolean =>
  machine.isDatabase && node.releases.apisDiffer()

const toMismatch = ({ machine, node }: MachineService, detail: string) =>
  fromReason(new ApiMismatch({ machine: machine.name, nodeId: node.owner.nodeId, detail }))

/**
 * Refuses unknown fields. Otherwise the misspelled name of an optional field would silently leave its
 * default.
 */
const decodePayload = (service: MachineService, { name, payload = {} }: Request) => {
  const schema = payloadOf(schemasOf(service)[name]!)
  const decoded = Payloads.makeDecoder(schema, { onExcessProperty: "error" })(payload)
  if (isBuiltIn(name) || !apisDiffer(service))
    return Effect.mapError(decoded, ({ message }) => invalid(name, message))
  // A Struct without fields accepts every key.
  if (Record.isEmptyReadonlyRecord(schema.fields) && !Record.isEmptyReadonlyRecord(payload))
    return Effect.fail(toMismatch(service, `${name} has no fields`))
  return Effect.mapError(decoded, ({ message }) => toMismatch(service, message))
}

const prepare = Effect.fnUntraced(function* (machines: ReadonlyArray<MachineService>, request: Request) {
  const { machine, name } = request
  const candidates = machines.filter((each) => machine === undefined || machine === nameOf(each))
  const [found, ...others] = candidates.filter((each) => Object.hasOwn(schemasOf(each), name))
  if (found === undefined && isBuiltIn(name)) {
    const named = machine === undefined ? "" : ` named ${machine.slice(0, 200)}`
    return yield* invalid(name, `there is no SQL machine${named} among ${machines.map(nameOf).join(", ")}`)
  }
  if (found === undefined) {
    const deploying = candidates.find(apisDiffer)
    if (deploying !== undefined)
      return yield* toMismatch(deploying, `it has no command or query ${name.slice(0, 200)}`)
    const known = machines.map(
      (each) => `${nameOf(each)} has ${Object.keys(withoutBuiltIns(schemasOf(each))).join(", ")}`
    )
    const where = machine === undefined ? "" : ` in ${machine.slice(0, 200)}`
    return yield* invalid(name, `there is no such command or query${where}. ${known.join("; ")}`)
  }
  if (others.length > 0)
    return yield* invalid(name, `specify its machine, one of: ${[found, ...others].map(nameOf).join(", ")}`)
  const schemas = schemasOf(found)[name]!
  const payload = yield* decodePayload(found, request)
  if (isBuiltIn(name) && Object.hasOwn(found.machine.definition.commands, name)) {
    // The statement may contain secrets, so only the Raft log has it.
    const caller = (yield* Caller.Current)?.id ?? "an anonymous operator"
    yield* Effect.logInfo(`${nameOf(found)}: ${ErrorText.escape(caller)} requested sql --write`)
  }
  const toAnswer = (isError: boolean, value: unknown): Answer => {
    const schema = isError ? schemas.error : schemas.success
    return { isError, value: schema === undefined ? null : toJson(schema, value) }
  }
  return {
    method: (found.methods as Record<string, Method>)[name]!,
    payload,
    onSuccess: (value: unknown) => toAnswer(false, value),
    onFailure: (error: unknown) =>
      error instanceof RaftError ? Effect.fail(error as RaftError) : Effect.succeed(toAnswer(true, error))
  }
})

const toJson = (schema: object, value: unknown): Schema.Json =>
  Schema.encodeSync(Schema.toCodecJson(schema as Schema.Codec<unknown>))(value)

/**
 * An application that calls the admin API has the role `writer`, and so cannot use up the operators' reserve.
 */
const withReserve = Effect.updateService(Caller.Current, (caller): Sender | undefined =>
  caller?.kind === "client" && (caller.role ?? "operator") === "operator"
    ? { ...caller, mayUseReserve: true }
    : caller
)

/**
 * Runs on behalf of `Caller.Current`. An unknown name or an invalid payload fails with `InvalidArgument`, or
 * with `ApiMismatch` while the members run different releases.
 */
export const call = (
  machines: ReadonlyArray<MachineService>,
  request: Request
): Effect.Effect<Answer, RaftError> =>
  Effect.flatMap(prepare(machines, request), ({ method, onFailure, onSuccess, payload }) =>
    Effect.catch(Effect.map(withReserve(method(payload)), onSuccess), onFailure)
  )

/** Subscribes to the live query that `request` names. A declared error is its last answer. */
export const follow = (
  machines: ReadonlyArray<MachineService>,
  request: Request
): Stream.Stream<Answer, RaftError> =>
  Stream.unwrap(
    Effect.map(prepare(machines, request), ({ method, onFailure, onSuccess, payload }) =>
      "changes" in (method as object)
        ? Stream.catch(Stream.map(method.changes(payload), onSuccess), (error) =>
            Stream.fromEffect(onFailure(error))
          )
        : Stream.fail(invalid(request.name, "it is a command, and you can only subscribe to a query"))
    )
  )
