/**
 * The 404 of `StaticFiles`. `WrongMethods.ts` tells it from that of an application's route by its identity.
 */
import * as HttpServerResponse from "effect/http/HttpServerResponse"

/** During a deploy, another server may have the file, so this response must not be cached. */
export const noSuchFile = HttpServerResponse.empty({ status: 404, headers: { "cache-control": "no-store" } })
