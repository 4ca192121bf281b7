/**
 * The test cases that every implementation of `ObjectStore.Service` must pass. `stores.test.ts` runs them on
 * the in-memory store and on a directory, and `tests/interop/archive.clients.test.ts` runs them on S3.
 */
import { randomBytes } from "node:crypto"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Service } from "../../src/ObjectStore.ts"
import { listAll } from "./Archiving.ts"

const toStream = (text: string) => Stream.succeed(Buffer.from(text))
const read = (store: Service, key: string) =>
  Effect.map(Stream.runCollect(store.get(key)), (chunks) => Buffer.concat(chunks))

/**
 * Random chunks of uneven sizes. Their 9 MB exceed the 8 MiB above which an upload to S3 is sent in parts.
 */
const makeLargeChunks = () => [1, 5_000_000, 4_000_000, 7].map((size) => randomBytes(size))

/** Pairs of a title and a test. Each test needs an empty store. */
export const cases = Object.entries<(store: Service) => Effect.Effect<void, unknown>>({
  "an empty, a small and a large object are read back, and a second put does not change them":
    Effect.fnUntraced(function* (store) {
      for (const chunks of [[], [randomBytes(9)], makeLargeChunks()]) {
        const key = `a/b/${chunks.length}`
        yield* store.put(key, Stream.fromArray(chunks))
        yield* store.put(key, Stream.fromArray([...chunks, randomBytes(1)]))
        expect((yield* read(store, key)).equals(Buffer.concat(chunks)), key).toBe(true)
      }
    }),
  "an object is invisible while it is written, and after its source has failed": Effect.fnUntraced(
    function* (store) {
      // In the middle of the upload, the source lists the store, and fails with that listing as its error.
      const failWithListing = Stream.fromEffect(Effect.flatMap(listAll(store), Effect.fail))
      const content = Stream.concat(Stream.fromArray(makeLargeChunks()), failWithListing)
      const listedDuringUpload = yield* Effect.flip(store.put("a", content))
      expect(listedDuringUpload).toEqual([])
      expect(yield* listAll(store)).toEqual([])
    }
  ),
  "a listing is sorted, and has only the keys that match `prefix` and follow `after`": Effect.fnUntraced(
    function* (store) {
      // Each object contains its own key, so its size is the length of that key.
      for (const key of ["b", "a/s/30", "a/s/10", "ab/1", "a/s/20"]) yield* store.put(key, toStream(key))
      const toObjects = (...keys: Array<string>) => keys.map((key) => ({ key, sizeBytes: key.length }))

      expect(yield* listAll(store)).toEqual(toObjects("a/s/10", "a/s/20", "a/s/30", "ab/1", "b"))
      expect(yield* listAll(store, "a/")).toEqual(toObjects("a/s/10", "a/s/20", "a/s/30"))
      // A prefix may end in the middle of a name.
      expect(yield* listAll(store, "a/s/1")).toEqual(toObjects("a/s/10"))
      // `after` is exclusive. It need not be an existing key, nor lie in an existing directory.
      expect(yield* listAll(store, "a/s/", "a/s/10")).toEqual(toObjects("a/s/20", "a/s/30"))
      expect(yield* listAll(store, "", "a/s/2")).toEqual(toObjects("a/s/20", "a/s/30", "ab/1", "b"))
      expect(yield* listAll(store, "a/s/", "a/s/1/missing/1")).toHaveLength(3)
      // A prefix that matches nothing is not an error.
      expect(yield* listAll(store, "c/")).toEqual([])
    }
  ),
  // Before a node creates a cluster, it lists the archive like this, to skip the many segments of each
  // earlier cluster. Its prefix is never a directory's whole name, which SeaweedFS (an S3 server) would take
  // for that directory alone.
  "a listing whose prefix is part of a name skips a directory, and continues in the next": Effect.fnUntraced(
    function* (store) {
      for (const key of ["g_1/s/1/1", "g_1/s/2/1", "g_2/b/1", "g_probe", "h"])
        yield* store.put(key, toStream(key))
      // "0" is the character after "/", so "g_1/s0" sorts just after everything in "g_1/s/".
      const listed = yield* listAll(store, "g_", "g_1/s0")
      expect(listed.map(({ key }) => key)).toEqual(["g_2/b/1", "g_probe"])
    }
  ),
  "a deleted object is not found, and can be deleted again": Effect.fnUntraced(function* (store) {
    yield* store.put("a/b", toStream("x"))
    yield* store.delete("a/b")
    yield* store.delete("a/b")
    expect(yield* Effect.flip(read(store, "a/b"))).toMatchObject({ reason: "NotFound" })
    expect(yield* listAll(store)).toEqual([])
  }),
  "put, delete and get refuse a malformed key, such as one that points outside the store": Effect.fnUntraced(
    function* (store) {
      for (const key of ["../a", "/a", "a//b", ""])
        for (const call of [store.put(key, Stream.empty), store.delete(key), Stream.runDrain(store.get(key))])
          expect(yield* Effect.flip(call)).toMatchObject({ reason: "Misconfigured" })
    }
  )
})
