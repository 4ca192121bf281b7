/**
 * The object store behind `ObjectStore.makeMemory`, for tests. It copies bytes on their way in and out, so
 * that a caller who reuses a buffer can't change an object.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Service } from "./Service.ts"
import { notFound } from "./ObjectStoreError.ts"

const url = "memory:"

export const make = (): Service => {
  const objects = new Map<string, Uint8Array>()
  return {
    url,
    put: (key, content) => {
      const copies = Stream.map(content, (chunk) => new Uint8Array(chunk))
      return Effect.map(Stream.runCollect(copies), (chunks) => {
        if (!objects.has(key)) objects.set(key, Buffer.concat(chunks))
      })
    },
    get: (key) =>
      Stream.suspend(() => {
        const bytes = objects.get(key)
        return bytes === undefined ? Stream.fail(notFound(url, key)) : Stream.succeed(new Uint8Array(bytes))
      }),
    list: (prefix, after = "") =>
      Stream.suspend(() =>
        Stream.fromArray(
          [...objects.keys()]
            .filter((key) => key.startsWith(prefix) && key > after)
            .toSorted()
            .map((key) => ({ key, sizeBytes: objects.get(key)!.byteLength }))
        )
      ),
    delete: (key) =>
      Effect.sync(() => {
        objects.delete(key)
      })
  }
}
