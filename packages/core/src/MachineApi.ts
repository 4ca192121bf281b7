/**
 * An HTTP API for a state machine, on your own server: a {@link group} for Effect's `HttpApi`, and the {@link layer} with its
 * handlers. OpenAPI, the typed client and middleware work as for any group.
 *
 * Import it by its path; it is not in the package's index, so that other applications load nothing of it.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Schema from "effect/Schema"
import type * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import type * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import type * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import type { RaftError } from "./RaftError.ts"
import type * as StateMachine from "./StateMachine.ts"
import type { ApiError } from "./internal/http/ApiError.ts"
import * as Routes from "./internal/http/Routes.ts"
import type { AnyClass } from "./internal/layers/MachineLayers.ts"

export type { ApiError } from "./internal/http/ApiError.ts"

/**
 * What a group can expose: the name of a command or query, or a query's name with ".changes" for its live form.
 *
 * @category models
 * @since 0.1.0
 */
export type Name<Methods> = {
  [K in Exclude<keyof Methods & string, "state">]: Methods[K] extends { readonly changes: unknown }
    ? K | `${K}.changes`
    : Methods[K] extends (...args: never) => Effect.Effect<unknown, unknown>
      ? K
      : never
}[Exclude<keyof Methods & string, "state">]

type Codec<A> = Schema.Codec<A, unknown>

/** A query without fields takes no payload. A command always has a body. */
type Payload<Method, Input> = [Method, keyof Input] extends [{ readonly changes: unknown }, never]
  ? never
  : Codec<Input>

type Endpoint<Id extends string, Methods, N extends string> = Methods[(N extends `${infer Query}.changes`
  ? Query
  : N) &
  keyof Methods] extends infer Method extends (payload: never) => unknown
  ? ReturnType<Method> extends Effect.Effect<infer A, infer E>
    ? HttpApiEndpoint.HttpApiEndpoint<
        N,
        Method extends { readonly changes: unknown } ? "GET" : "POST",
        `/${Id}/${string}`,
        never,
        never,
        Payload<Method, NonNullable<Parameters<Method>[0]>>,
        never,
        N extends `${string}.changes`
          ? HttpApiSchema.StreamSse<
              HttpApiSchema.SseEventFromData<Codec<A>>,
              Codec<Exclude<E, RaftError> | ApiError>,
              A
            >
          : Codec<A>,
        Codec<Exclude<E, RaftError> | ApiError>
      >
    : never
  : never

/**
 * The routes for the methods with these `names`, and for no others. Throws if the machine lacks one.
 *
 * - A command is `POST /<id>/<Name>`, with its payload as a JSON object; `{}` if it has none.
 * - A query is `GET /<id>/<Name>`, with a parameter for each field: a string as it is, any other value as JSON.
 * - A live query, "Name.changes", is `GET /<id>/<Name>/changes`: server-sent events, each with a whole answer. It continues
 *   through a change of leader, and fails when its node stops or has not been up to date for 10 seconds.
 *
 * The response is the success as JSON, or 204 if there is none. A declared error has its `httpApiStatus` annotation as its
 * status; by default 409 for a command, and 404 for a query. Any other failure is an {@link ApiError}.
 *
 * @example
 * ```ts
 * import * as MachineApi from "@effect-raft/core/MachineApi"
 * import * as StateMachine from "@effect-raft/core/StateMachine"
 * import { Layer, Schema } from "effect"
 * import { HttpApi, HttpApiBuilder } from "effect/http-api"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } },
 *   queries: { Total: { success: Schema.Int, read: (total) => total } }
 * }) {}
 *
 * const Api = HttpApi.make("app").add(MachineApi.group("counter", Counter, ["Increment", "Total.changes"]))
 * const Routes = Layer.provide(HttpApiBuilder.layer(Api), MachineApi.layer(Api, "counter", Counter))
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const group = <
  const Id extends string,
  M extends StateMachine.Any,
  const N extends Name<M["Service"]>
>(
  id: Id,
  machine: M,
  names: ReadonlyArray<N>
): HttpApiGroup.HttpApiGroup<Id, N extends string ? Endpoint<Id, M["Service"], N> : never> =>
  names.reduce(
    (all, name) => all.add(Routes.makeEndpoint(id, machine.internals.machine, name)),
    HttpApiGroup.make(id) as unknown as HttpApiGroup.Top
  ) as never

type EndpointsIn<Groups, Id extends string> = HttpApiGroup.Endpoints<HttpApiGroup.WithIdentifier<Groups, Id>>

/**
 * The handlers of the {@link group} `id` in `api`. They call the machine's service, so they work in a node, in a remote
 * client and in `layerMemory`. Put endpoints of your own into another group.
 *
 * A request is validated before it is proposed. Its body may have `HttpIncomingMessage.MaxBodySize`, by default 1 MiB.
 * Unknown fields in it are ignored, but get a 503 from a node while the members run different releases of a SQL machine.
 *
 * The machine's `allow` is asked only in a node, and only if a middleware provides `Caller.Current`. Otherwise anyone who
 * reaches the server can call the exposed methods.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = <
  ApiId extends string,
  Groups extends HttpApiGroup.Constraint,
  const Id extends HttpApiGroup.Identifier<Groups>,
  M extends StateMachine.Any
>(
  api: HttpApi.HttpApi<ApiId, Groups>,
  id: Id,
  machine: M
): Layer.Layer<
  HttpApiGroup.Service<ApiId, Id>,
  never,
  | M["Identifier"]
  | HttpApiEndpoint.Middleware<EndpointsIn<Groups, Id>>
  | HttpApiEndpoint.MiddlewareServices<EndpointsIn<Groups, Id>>
> =>
  // The code below works with schemas and does not know their types.
  HttpApiBuilder.group(api, id, ((handlers: HttpApiBuilder.Handlers.FromGroup<HttpApiGroup.Top>) =>
    Effect.map(machine as unknown as AnyClass, (methods) => {
      const { endpoints } = (api as unknown as HttpApi.Top).groups[id]!
      for (const name of Object.keys(endpoints))
        handlers.handleRaw(name, Routes.makeHandler(machine.internals.machine, methods, name))
      return handlers
    })) as never) as never
