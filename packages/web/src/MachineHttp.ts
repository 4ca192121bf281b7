/**
 * A contract as an Effect `HttpApi` group. OpenAPI, the typed client and middleware work as for any group.
 * This module does not load any server code; `MachineWeb` has the handlers.
 *
 * @since 0.1.0
 */
import type * as Contract from "@effect-raft/core/Contract"
import type * as Schema from "effect/Schema"
import type * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import type * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import type { ApiError } from "./ApiError.ts"
import * as Endpoints from "./internal/Endpoints.ts"

// `internal/Endpoints.ts` builds the endpoints at run time, without types. The types below describe them to
// the compiler, and must be kept in step with that file. `M` is one method of a contract, and `All` is all
// its commands or all its queries, by name.

type Codec<A> = Schema.Codec<A, unknown>
type Success<M> = Codec<Contract.Success<M>>
type Failure<M> = Codec<Contract.Failure<M> | ApiError>
/** The response of a live query: server-sent events, each with a complete answer. */
type Events<M> = HttpApiSchema.StreamSse<
  HttpApiSchema.SseEventFromData<Success<M>>,
  Failure<M>,
  Contract.Success<M>
>

/** The union of the endpoints of all commands. */
type Commands<Id extends string, All> = {
  [N in keyof All & string]: HttpApiEndpoint.HttpApiEndpoint<
    N,
    "POST",
    `/${Id}/${string}`,
    never, // path parameters
    never, // query parameters
    Codec<Contract.Input<All[N]>>, // payload
    Codec<{ readonly "idempotency-key"?: string }>, // headers
    Success<All[N]>,
    Failure<All[N]>
  >
}[keyof All & string]

/** One endpoint of a query. A query without fields takes no payload. */
type Query<
  Id extends string,
  N extends string,
  M,
  Response extends Schema.Top
> = HttpApiEndpoint.HttpApiEndpoint<
  N,
  "GET",
  `/${Id}/${string}`,
  never, // path parameters
  never, // query parameters
  [keyof Contract.Input<M>] extends [never] ? never : Codec<Contract.Input<M>>, // payload, sent in the URL
  never, // headers
  Response,
  Failure<M>
>

/**
 * The union of the endpoints of all queries. Each has two: one for a single answer, and one for a live query.
 */
type Queries<Id extends string, All> = {
  [N in keyof All & string]:
    | Query<Id, N, All[N], Success<All[N]>>
    | Query<Id, `${N}.changes`, All[N], Events<All[N]>>
}[keyof All & string]

/**
 * The routes for the commands and queries of `contract`, and for no others.
 *
 * - A command is `POST /<id>/<Name>`, with its payload as a JSON object; `{}` if it has none. With an
 *   `Idempotency-Key` header, a retry gets the first reply and is not applied again.
 * - A query is `GET /<id>/<Name>`, with a parameter for each field. Values are JSON, except that strings (and
 *   `Date`s) are not quoted.
 * - A live query, "Name.changes", is `GET /<id>/<Name>/changes`: server-sent events, each with a complete
 *   answer. It survives a leader change. It fails with 503 when it expires, or when its node stops or has not
 *   been up to date for 10 seconds.
 * - `GET /<id>` is the WebSocket of `MachineAtoms`.
 *
 * The response is the success value as JSON, or 204 if there is none. A declared error uses its
 * `httpApiStatus` annotation as its status; by default 409 for a command, and 404 for a query. Any other
 * failure is an `ApiError`.
 *
 * **Example**
 *
 * ```ts
 * import { MachineHttp } from "@effect-raft/web"
 * import { Schema } from "effect"
 * import { HttpApi } from "effect/http-api"
 *
 * const contract = {
 *   commands: { Add: { payload: { title: Schema.String } } },
 *   queries: { Titles: { success: Schema.Array(Schema.String) } }
 * }
 *
 * const Api = HttpApi.make("todos").add(MachineHttp.group("todos", contract))
 * ```
 *
 * @since 0.1.0
 * @category constructors
 */
export const group = <const Id extends string, C extends Contract.Contract>(
  id: Id,
  contract: C
): HttpApiGroup.HttpApiGroup<
  Id,
  Commands<Id, Contract.Methods<C, "commands">> | Queries<Id, Contract.Methods<C, "queries">>
> => {
  let routes = HttpApiGroup.make(id) as unknown as HttpApiGroup.Top
  for (const endpoint of Endpoints.make(id, contract)) routes = routes.add(endpoint)
  return routes as never
}
