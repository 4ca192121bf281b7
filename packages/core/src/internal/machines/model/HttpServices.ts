/**
 * The two services that Effect's HTTP servers put into the context of a request, with only the fields that
 * the core reads. They are declared again here, under Effect's own keys, because importing them would load
 * Effect's HTTP modules into every program. `http-services.test.ts` compares the keys with Effect's.
 */
import * as Context from "effect/Context"

export const HttpServerRequest = Context.Service<{
  /** The platform's request object. A middleware that changes the request makes a copy with the same one. */
  readonly source: object
  readonly method: string
  readonly originalUrl: string
}>("effect/http/HttpServerRequest")

/** Present only while the handler of a matched route runs. */
export const RouteContext = Context.Service<{
  readonly route: { readonly method: string; readonly path: string }
}>("effect/http/HttpRouter/RouteContext")
