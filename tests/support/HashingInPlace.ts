/**
 * A `WebCrypto` that hashes on the calling thread, for tests that run workflows on a `TestClock`.
 *
 * Effect hashes a workflow's id with WebCrypto, which normally does that on another thread, in real time. On
 * a busy host, a test could advance its clock by minutes before the hash arrives and the workflow starts.
 * docs/guides/workflows/run-workflows.md gives users the same advice. A simulation doesn't need this layer.
 */
import { WebCrypto } from "effect/crypto/WebCrypto"
import * as Layer from "effect/Layer"
import { createHash } from "node:crypto"

/** Of `subtle`, it implements only `digest`, which is why it needs the cast. */
export const layerHashingInPlace = Layer.succeed(WebCrypto, {
  getRandomValues: crypto.getRandomValues.bind(crypto),
  randomUUID: crypto.randomUUID.bind(crypto),
  subtle: {
    digest: (algorithm: string, data: Uint8Array) =>
      Promise.resolve(new Uint8Array(createHash(algorithm).update(data).digest()).buffer)
  }
} as never)
