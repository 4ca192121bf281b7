/**
 * Opens the store that a URL names. No message quotes the URL, since a user may have put a secret into it.
 */
import * as Path from "node:path"
import { fileURLToPath } from "node:url"
import * as Effect from "effect/Effect"
import * as FileStore from "./FileStore.ts"
import { misconfigured } from "./ObjectStoreError.ts"
import * as S3Store from "./S3Store.ts"

const invalid = (problem: string) =>
  misconfigured(
    `The archive's URL ${problem}. Expected file:DIRECTORY, or s3://BUCKET/PREFIX with an optional ?endpoint=URL&region=NAME.`
  )

const parseDirectory = (text: string) =>
  Effect.try({
    try: () => (text.startsWith("file://") ? fileURLToPath(text) : text.slice("file:".length)),
    catch: () => invalid("is not a path on this host")
  })

export const open = Effect.fnUntraced(function* (text: string) {
  if (/^file:./.test(text)) return FileStore.make(Path.resolve(yield* parseDirectory(text)))
  if (/@|%40/.test(text))
    return yield* invalid("must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
  const [, bucket, path, query] = /^s3:\/\/([\w.-]+)((?:\/[\w-][\w.=-]*)*)\/?(\?.*)?$/.exec(text) ?? []
  if (bucket === undefined) return yield* invalid("is not valid")
  const { endpoint, region, ...unknown } = Object.fromEntries(new URLSearchParams(query))
  if (Object.keys(unknown).length > 0) return yield* invalid("has an unknown parameter")
  if (endpoint !== undefined && !(/^https?:\/\//.test(endpoint) && URL.canParse(endpoint)))
    return yield* invalid("has an endpoint that is not an http:// or https:// URL")
  return yield* S3Store.make({ bucket, prefix: `${path}/`.slice(1), endpoint, region })
})
