/**
 * Parses the URL of an archive, and opens the object store that it names, for `ObjectStore.open`. A malformed
 * URL fails with the reason `Misconfigured`. That error never quotes the URL, since a user may have put a
 * secret into it.
 */
import * as Path from "node:path"
import { fileURLToPath } from "node:url"
import * as Effect from "effect/Effect"
import * as FileStore from "./FileStore.ts"
import { misconfigured } from "./ObjectStoreError.ts"
import * as S3Store from "./S3Store.ts"

const invalid = (problem: string) =>
  misconfigured(
    `The archive's URL ${problem}. Expected file:DIRECTORY, or s3://BUCKET/PREFIX with an optional ?endpoint=URL&region=NAME&pathStyle=false.`
  )

/** Accepts a standard URL such as `file:///mnt/archive`, and also `file:` followed by a plain path. */
const parseDirectory = (text: string) =>
  Effect.try({
    try: () => (text.startsWith("file://") ? fileURLToPath(text) : text.slice("file:".length)),
    catch: () => invalid("is not a path on this host")
  })

/**
 * Matches `s3://BUCKET/PREFIX?QUERY`, and captures the bucket, the path and the query. The path is empty or
 * has the form "/a/b", without a final slash. None of its names may begin with a dot, which rules out "..".
 */
const s3UrlPattern = /^s3:\/\/([\w.-]+)((?:\/[\w-][\w.=-]*)*)\/?(\?.*)?$/

const isHttpUrl = (text: string): boolean => /^https?:\/\//.test(text) && URL.canParse(text)

export const open = Effect.fnUntraced(function* (text: string) {
  if (/^file:./.test(text)) {
    const directory = yield* parseDirectory(text)
    return FileStore.make(Path.resolve(directory))
  }
  // An "@" indicates `user:password@host`. Inside the parameter `endpoint`, it may be encoded as "%40".
  if (/@|%40/.test(text))
    return yield* invalid("must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
  const [, bucket, path, query] = s3UrlPattern.exec(text) ?? []
  if (bucket === undefined) return yield* invalid("is not valid")
  const { endpoint, pathStyle, region, ...unknownParameters } = Object.fromEntries(new URLSearchParams(query))
  if (Object.keys(unknownParameters).length > 0) return yield* invalid("has an unknown parameter")
  if (endpoint !== undefined && !isHttpUrl(endpoint))
    return yield* invalid("has an endpoint that is not an http:// or https:// URL")
  if (pathStyle !== undefined && pathStyle !== "true" && pathStyle !== "false")
    return yield* invalid("has a pathStyle that is neither true nor false")
  // The path "/a/b" becomes the prefix "a/b/", and an empty path an empty prefix.
  const prefix = `${path}/`.slice(1)
  const isPathStyle = pathStyle === undefined ? undefined : pathStyle === "true"
  return yield* S3Store.make({ bucket, prefix, endpoint, region, pathStyle: isPathStyle })
})
