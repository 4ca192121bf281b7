/** Password hashes and tokens. It needs Node, so it is loaded on demand. */
import { Overloaded } from "@effect-raft/core/RaftError"
import * as Crypto from "node:crypto"
import * as Effect from "effect/Effect"
import type * as KvError from "../../KvError.ts"
import * as Errors from "../Errors.ts"
import { hashBytes, saltBytes, secretBytes, type User } from "./AuthState.ts"
import * as FairQueue from "./FairQueue.ts"

/** About 50 ms and 16 MiB, as long as etcd's bcrypt. Stored hashes depend on it. */
const cost = { N: 2 ** 14, r: 8, p: 1 }

/** About a minute of work, and enough for the clients of a large deployment that start together. */
const maxWaiting = 1024

/** One at a time in the process: scrypt runs in Node's four threads for files, which fsync needs too. */
const enqueue = FairQueue.make(
  maxWaiting,
  Errors.fail(new Overloaded({ bound: Errors.passwordsBound, limit: maxWaiting }))
)

const derive = (
  password: string,
  salt: Uint8Array,
  source: FairQueue.Source
): Effect.Effect<Uint8Array, KvError.KvError<Overloaded>> =>
  enqueue(
    source,
    // The thread continues in any case.
    Effect.uninterruptible(
      Effect.callback<Uint8Array>((resume) =>
        Crypto.scrypt(password, salt, hashBytes, cost, (error, key) =>
          resume(error === null ? Effect.succeed(key) : Effect.die(error))
        )
      )
    )
  )

/** Only root sets passwords, and it does not wait behind logins. */
const management: FairQueue.Source = ["management", ""]

export const hash = (password: string): Effect.Effect<Uint8Array, KvError.KvError<Overloaded>> =>
  Effect.suspend(() => {
    const salt = Crypto.randomBytes(saltBytes)
    return Effect.map(derive(password, salt, management), (key) => Uint8Array.of(...salt, ...key))
  })

/** Takes as long without a hash, so that the time does not show which users exist. */
export const verify = (
  password: string,
  stored: Uint8Array | null,
  source: FairQueue.Source
): Effect.Effect<boolean, KvError.KvError<Overloaded>> =>
  Effect.map(
    derive(password, stored?.subarray(0, saltBytes) ?? new Uint8Array(saltBytes), source),
    (key) => stored !== null && Crypto.timingSafeEqual(key, stored.subarray(saltBytes))
  )

export const newSecret = (): Uint8Array => new Uint8Array(Crypto.randomBytes(secretBytes))

/**
 * `NAME.EXPIRY.SIGNATURE`. Every node can check it without a log entry. The signature covers the password's
 * salted hash, so the token ends with the password.
 */
export const tokenOf = (secret: Uint8Array, { name, password }: User, expiresMillis: number): string => {
  const claims = `${Buffer.from(name).toString("base64url")}.${expiresMillis}`
  const signature = Crypto.createHmac("sha256", secret)
    .update(password ?? "")
    .update(claims)
  return `${claims}.${signature.digest("base64url")}`
}

/** What a token says, unchecked. */
export const claimsOf = (token: string): { readonly name: string; readonly expiresMillis: number } => {
  const [name = "", expiry] = token.split(".", 2)
  return { name: Buffer.from(name, "base64url").toString(), expiresMillis: Number(expiry) }
}

export const isSame = (one: string, other: string): boolean => {
  const [left, right] = [Buffer.from(one), Buffer.from(other)]
  return left.byteLength === right.byteLength && Crypto.timingSafeEqual(left, right)
}
