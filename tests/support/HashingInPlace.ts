/**
 * Effect hashes a workflow's id with WebCrypto, whose threads answer in real time. On a busy host, minutes of
 * a `TestClock` could pass meanwhile. This `WebCrypto` answers at once, as the guide on workflows advises for
 * tests. A simulation doesn't need it.
 */
import { WebCrypto } from "effect/crypto/WebCrypto"
import * as Layer from "effect/Layer"
import { createHash } from "node:crypto"

export const layerHashingInPlace = Layer.succeed(WebCrypto, {
  getRandomValues: crypto.getRandomValues.bind(crypto),
  randomUUID: crypto.randomUUID.bind(crypto),
  subtle: {
    digest: (algorithm: string, data: Uint8Array) =>
      Promise.resolve(new Uint8Array(createHash(algorithm).update(data).digest()).buffer)
  }
} as never)
