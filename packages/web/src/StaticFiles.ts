/**
 * Serves a page's built files from memory. Effect's `HttpStaticServer` opens a file for each request. In a
 * node's process, an attacker could use that to exhaust the file descriptors and the threads that the Raft
 * log needs.
 *
 * @since 0.1.0
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { PlatformError } from "effect/PlatformError"
import * as Schema from "effect/Schema"
import * as HttpRouter from "effect/http/HttpRouter"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Mime from "effect/http/Mime"
import { hash } from "node:crypto"
import { promisify } from "node:util"
import { gzip } from "node:zlib"

/**
 * Where the files are, and which of them never change.
 *
 * @since 0.1.0
 * @category models
 */
export interface Options {
  /** The build directory. It may be missing, as it is while a development server is serving the page. */
  readonly root: string
  /**
   * The folder in `root` whose files have a hash in their names, such as Vite's "assets". Browsers cache
   * those for a year, and revalidate all other files on each use. Default: none.
   */
  readonly immutable?: string | undefined
}

/** During a deploy, another server may have the file, so this response must not be cached. */
const schema = OptionSchema.struct<Options>()({
  root: OptionSchema.string("the path of a directory"),
  immutable: Schema.optional(Schema.String)
})

const notFound = HttpServerResponse.empty({ status: 404, headers: { "cache-control": "no-store" } })

const acceptsGzip = (header = "") =>
  header.split(",").some((coding) => /^gzip\b/i.test(coding.trim()) && !/q=0(\.0*)?$/i.test(coding.trim()))

/**
 * Browsers ask for HTML by name only when they navigate, not for scripts, images or `fetch`. `Sec-Fetch-Mode`
 * would be more exact, but they omit it over plain HTTP.
 */
const isNavigation = ({ headers }: HttpServerRequest) => headers["accept"]?.includes("text/html") === true

type Respond = (request: HttpServerRequest) => HttpServerResponse.HttpServerResponse

const prepareFile = Effect.fnUntraced(function* (
  path: string,
  bytes: Uint8Array,
  isImmutable: boolean
): Effect.fn.Return<Respond> {
  const type = Option.getOrElse(Mime.getType(path), () => "application/octet-stream")
  const contentType = type.startsWith("text/") ? `${type}; charset=utf-8` : type
  // From the content, so that all servers agree on it.
  const tag = `"${hash("sha256", bytes, "base64url")}"`
  const headers = {
    "cache-control": isImmutable ? "public, max-age=31536000, immutable" : "no-cache",
    etag: `W/${tag}`,
    vary: "accept-encoding"
  }
  const unchanged = HttpServerResponse.empty({ status: 304, headers })
  const plain = HttpServerResponse.uint8Array(bytes, { contentType, headers })
  const zipped = yield* Effect.promise(() => promisify(gzip)(bytes))
  const smallest =
    zipped.length < 0.9 * bytes.length
      ? HttpServerResponse.uint8Array(zipped, {
          contentType,
          headers: { ...headers, "content-encoding": "gzip" }
        })
      : plain
  return (request) => {
    if (request.headers["if-none-match"]?.includes(tag) === true) return unchanged
    return acceptsGzip(request.headers["accept-encoding"]) ? smallest : plain
  }
})

/**
 * Adds the route `GET /*`. It reads all files once, when it starts, and compresses them with gzip. A request
 * for a folder gets its `index.html`. Source maps (`*.map`) are not served. Range requests are not supported,
 * so put videos elsewhere.
 *
 * When a browser navigates to a path that has no file and no other route, such as `/channels/2`, it gets the
 * `index.html` of `root`, so that the page's own router can handle the path. A navigation is a request whose
 * `Accept` header names `text/html`. Other requests for such a path get 404.
 *
 * **Example**
 *
 * ```ts
 * import { StaticFiles, WebServer } from "@effect-raft/web"
 * import { Layer } from "effect"
 * import { HttpRouter } from "effect/http"
 *
 * const Page = StaticFiles.layer({ root: "dist" })
 * const Server = HttpRouter.serve(Page).pipe(Layer.provide(WebServer.layer({ port: 3000 })))
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = (
  options: Options
): Layer.Layer<never, InvalidOptions | PlatformError, HttpRouter.HttpRouter | FileSystem.FileSystem> =>
  HttpRouter.use(
    Effect.fnUntraced(function* (router) {
      const { immutable, root } = yield* OptionSchema.decode(schema, options)
      const fs = yield* FileSystem.FileSystem
      const files = new Map<string, Respond>()
      const names = (yield* fs.exists(root)) ? yield* fs.readDirectory(root, { recursive: true }) : []
      for (const name of names) {
        if (name.endsWith(".map") || (yield* fs.stat(`${root}/${name}`)).type !== "File") continue
        const path = name.replaceAll("\\", "/")
        const isImmutable = immutable !== undefined && path.startsWith(`${immutable}/`)
        files.set(path, yield* prepareFile(path, yield* fs.readFile(`${root}/${name}`), isImmutable))
      }
      yield* router.add("GET", "/*", (request) =>
        Effect.map(HttpRouter.params, ({ "*": path = "" }) => {
          const respond =
            files.get(path) ??
            files.get(`${path}/index.html`) ??
            (path === "" || isNavigation(request) ? files.get("index.html") : undefined)
          return respond?.(request) ?? notFound
        })
      )
    })
  )
