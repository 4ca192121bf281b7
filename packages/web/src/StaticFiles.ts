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
import { noSuchFile } from "./internal/WrongMethods.ts"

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

const schema = OptionSchema.struct<Options>()({
  root: OptionSchema.string("the path of a directory"),
  immutable: Schema.optional(Schema.String)
})

/** The gzip version of a file is kept only if it is smaller than this fraction of the original. */
const maxCompressionRatio = 0.9

/**
 * Whether an `Accept-Encoding` header lists gzip. With a quality of zero, as in `gzip;q=0`, it refuses gzip.
 */
const acceptsGzip = (header = "") =>
  header.split(",").some((item) => {
    const coding = item.trim()
    return /^gzip\b/i.test(coding) && !/q=0(\.0*)?$/i.test(coding)
  })

/**
 * Whether a browser is navigating to the request's URL. Only then does it name HTML in `Accept`, and not for
 * scripts, images or `fetch`. The header `Sec-Fetch-Mode` would be more exact, but browsers omit it over
 * plain HTTP.
 */
const isNavigation = ({ headers }: HttpServerRequest) => headers["accept"]?.includes("text/html") === true

/**
 * If a file is hidden, returns its path up to the first name that begins with a dot, as `.git` for
 * `.git/config`. Such files often hold secrets. Only `.well-known` is meant to be public (RFC 8615).
 */
const findHiddenPart = (path: string): string | undefined => {
  const names = path.split("/")
  const index = names.findIndex((name) => name.startsWith(".") && name !== ".well-known")
  return index === -1 ? undefined : names.slice(0, index + 1).join("/")
}

/** Chooses among the prepared responses of one file. */
type Respond = (request: HttpServerRequest) => HttpServerResponse.HttpServerResponse

/** Builds all responses for a file in advance, so that a request needs neither the disk nor compression. */
const prepareFile = Effect.fnUntraced(function* (
  path: string,
  bytes: Uint8Array,
  isImmutable: boolean
): Effect.fn.Return<Respond> {
  const type = Option.getOrElse(Mime.getType(path), () => "application/octet-stream")
  const contentType = type.startsWith("text/") ? `${type}; charset=utf-8` : type
  // The ETag is a hash of the content, so that all servers agree on it. It is sent as a weak one (`W/`),
  // because the plain and the compressed response share it.
  const tag = `"${hash("sha256", bytes, "base64url")}"`
  const headers = {
    "cache-control": isImmutable ? "public, max-age=31536000, immutable" : "no-cache",
    etag: `W/${tag}`,
    vary: "accept-encoding"
  }
  const unchanged = HttpServerResponse.empty({ status: 304, headers })
  const plain = HttpServerResponse.uint8Array(bytes, { contentType, headers })
  const zipped = yield* Effect.promise(() => promisify(gzip)(bytes))
  const forGzipClients =
    zipped.length < maxCompressionRatio * bytes.length
      ? HttpServerResponse.uint8Array(zipped, {
          contentType,
          headers: { ...headers, "content-encoding": "gzip" }
        })
      : plain
  return (request) => {
    if (request.headers["if-none-match"]?.includes(tag) === true) return unchanged
    return acceptsGzip(request.headers["accept-encoding"]) ? forGzipClients : plain
  }
})

/**
 * Adds the route `GET /*`. It reads all files once, when it starts, and compresses them with gzip. A request
 * for a folder gets its `index.html`. Source maps (`*.map`) are not served, nor are files and folders whose
 * names begin with a dot, except `.well-known`. Range requests are not supported, so put videos elsewhere.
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

      /** The files by their paths within `root`, without a leading slash. */
      const files = new Map<string, Respond>()
      const names = (yield* fs.exists(root)) ? yield* fs.readDirectory(root, { recursive: true }) : []
      const hidden = new Set<string>()
      for (const name of names) {
        if (name.endsWith(".map")) continue
        // On Windows, the names have backslashes.
        const path = name.replaceAll("\\", "/")
        const hiddenPart = findHiddenPart(path)
        if (hiddenPart !== undefined) {
          hidden.add(hiddenPart)
          continue
        }
        const { type } = yield* fs.stat(`${root}/${name}`)
        if (type !== "File") continue
        const isImmutable = immutable !== undefined && path.startsWith(`${immutable}/`)
        const bytes = yield* fs.readFile(`${root}/${name}`)
        files.set(path, yield* prepareFile(path, bytes, isImmutable))
      }
      if (hidden.size > 0)
        yield* Effect.logWarning(
          `StaticFiles does not serve names that begin with a dot: ${[...hidden].toSorted().join(", ")}. Remove them from ${root}, or rename those that your page needs.`
        )

      const findFile = (path: string, request: HttpServerRequest): Respond | undefined => {
        const file = files.get(path) ?? files.get(`${path}/index.html`)
        if (file !== undefined) return file
        return path === "" || isNavigation(request) ? files.get("index.html") : undefined
      }

      yield* router.add("GET", "/*", (request) =>
        Effect.map(HttpRouter.params, ({ "*": path = "" }) => {
          const respond = findFile(path, request)
          return respond?.(request) ?? noSuchFile
        })
      )
    })
  )
