/**
 * The Schemas of a state machine's methods, without their handlers. A contract is a plain object, and is all
 * that a web page needs to import: this module loads no server code.
 *
 * @since 0.1.0
 */
import type * as Schema from "effect/Schema"
import type { Simplify, UnionToIntersection } from "effect/Types"
import type * as Definition from "./internal/machines/definition/Definition.ts"
import { cronsKey } from "./internal/machines/model/CronsKey.ts"

/**
 * The Schemas of a command, query or job. By default it has no fields, no result and no error.
 *
 * @since 0.1.0
 * @category models
 */
export interface Method {
  readonly payload?: Definition.PayloadSchema
  readonly success?: Definition.PlainSchema
  readonly error?: Definition.PlainSchema
}

/**
 * Methods, keyed by name.
 *
 * @since 0.1.0
 * @category models
 */
export interface Contract<M = Method> {
  readonly commands?: Readonly<Record<string, M>>
  readonly queries?: Readonly<Record<string, M>>
  readonly jobs?: Readonly<Record<string, M>>
}

/**
 * The commands, queries or jobs of the contract `C`; `{}` if it has none.
 *
 * @since 0.1.0
 * @category models
 */
export type Methods<C, Kind extends keyof Contract> = C extends { readonly [K in Kind]: infer All } ? All : {}

/**
 * The payload of the {@link Method} `M`, as its handler receives it.
 *
 * @since 0.1.0
 * @category models
 */
export type Payload<M> = Definition.Payload<Definition.At<M, "payload">>

/**
 * The payload of the {@link Method} `M`, as a caller passes it: fields with a constructor default are
 * optional.
 *
 * @since 0.1.0
 * @category models
 */
export type Input<M> = M extends { readonly payload: infer P }
  ? P extends Definition.AnyStruct
    ? Schema.Struct.MakeIn<P["fields"]>
    : P extends Schema.Struct.Fields
      ? Schema.Struct.MakeIn<P>
      : {}
  : {}

/**
 * The result of the {@link Method} `M`.
 *
 * @since 0.1.0
 * @category models
 */
export type Success<M> = Definition.Success<Definition.At<M, "success">>

/**
 * The declared error of the {@link Method} `M`.
 *
 * @since 0.1.0
 * @category models
 */
export type Failure<M> = Definition.Failure<Definition.At<M, "error">>

/**
 * Merges contracts, or their implementations. Throws if a name occurs twice, which a spread would hide.
 *
 * **Example**
 *
 * ```ts
 * import * as Contract from "@effect-raft/core/Contract"
 * import { Schema } from "effect"
 *
 * const cards = { commands: { Add: { payload: { title: Schema.String } } } }
 * const members = { queries: { Members: { success: Schema.Array(Schema.String) } } }
 * export const contract = Contract.merge(cards, members)
 * ```
 *
 * @since 0.1.0
 * @category combinators
 */
export const merge = <const Parts extends ReadonlyArray<Contract<object>>>(
  ...parts: Parts
): { readonly [Kind in keyof Contract]-?: Simplify<UnionToIntersection<Methods<Parts[number], Kind>>> } => {
  const unknown = parts.flatMap(Object.keys).find((key) => !/^(commands|queries|jobs|crons)$/.test(key))
  if (unknown !== undefined)
    throw new Error(
      `Contract.merge: a part has the field ${unknown}, which would be lost; expected only commands, queries, jobs and crons`
    )
  const entriesOf = (kind: keyof Contract | "crons" | typeof cronsKey) =>
    parts.flatMap((part: Contract<object> & { readonly crons?: {}; readonly [cronsKey]?: {} }) =>
      Object.entries(part[kind] ?? {})
    )
  const [commands, queries, jobs] = [entriesOf("commands"), entriesOf("queries"), entriesOf("jobs")]
  const crons = [...entriesOf("crons"), ...entriesOf(cronsKey)]
  const names = [...commands, ...queries, ...jobs].map(([name]) => name)
  names.push(...crons.map(([name]) => `the cron ${name}`))
  const repeated = names.find((name, at) => names.indexOf(name) !== at)
  if (repeated !== undefined)
    throw new Error(`Contract.merge: ${repeated} is defined twice; rename one of them`)
  return {
    commands: Object.fromEntries(commands),
    queries: Object.fromEntries(queries),
    jobs: Object.fromEntries(jobs),
    ...(crons.length > 0 && { [cronsKey]: Object.fromEntries(crons) })
  } as never
}
