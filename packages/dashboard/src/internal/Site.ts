/**
 * The files of the page. They are part of the published package; in a checkout they are built at the first request, in a process of its own.
 */
import * as NodePath from "node:path"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as HttpStaticServer from "effect/http/HttpStaticServer"
import * as ChildProcess from "effect/process/ChildProcess"

/** The page loads nothing from elsewhere, and is shown in no frame. A value of a key can never become a script. */
const policy = [
  ...[
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "font-src 'self'",
    "img-src 'self' data:"
  ],
  ...["connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'"],
  ...["require-trusted-types-for 'script'", "trusted-types 'none'"]
].join("; ")

const headers = {
  "content-security-policy": policy,
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff"
}

/** The directory with the files. */
const builtIn = Effect.gen(function* () {
  if (!import.meta.filename.endsWith(".ts")) return NodePath.join(import.meta.dirname, "page")
  const fs = yield* FileSystem.FileSystem
  // One for each server, because a build replaces what is there.
  const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-page-" })
  const script = NodePath.resolve(import.meta.dirname, "../../../../tools/build/dashboard.ts")
  const build = yield* ChildProcess.make(process.execPath, [script, directory])
  const { code, output } = yield* Effect.all(
    { code: build.exitCode, output: Stream.mkString(Stream.decodeText(build.all)) },
    { concurrency: "unbounded" }
  )
  return code === 0
    ? directory
    : yield* Effect.die(new Error(`The page of the dashboard could not be built:\n${output}`))
})

/** The handler of `GET /` and of the files that the page loads. `directory` replaces the page. */
export const make = Effect.fnUntraced(function* (directory: typeof builtIn = builtIn) {
  const scope = yield* Effect.scope
  const context = Context.add(yield* Layer.build(NodeHttpServer.layerHttpServices), Scope.Scope, scope)
  const load = directory.pipe(
    Effect.flatMap((root) => HttpStaticServer.make({ root, cacheControl: "no-cache" })),
    Effect.provideContext(context),
    Effect.orDie
  )
  // After a failure, the next request tries again.
  const files = yield* Effect.cachedWithTTL(load, (exit) => (Exit.isSuccess(exit) ? Infinity : 0))
  // Not in the request's fiber: after each timeout of a client, the next request would start one more build.
  const file = Effect.forkIn(files, scope).pipe(
    Effect.flatMap(Fiber.join),
    Effect.flatten,
    Effect.catch(HttpServerRespondable.toResponse),
    Effect.map(HttpServerResponse.setHeaders(headers))
  )
  return { page: file, files: file }
})
