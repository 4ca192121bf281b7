/**
 * The cryptography of the store's authentication: it hashes and verifies passwords, and signs tokens. This
 * module needs `node:crypto`, so `AuthService` imports it dynamically, and the rest of the package loads
 * without it.
 *
 * Hashing a password is slow on purpose, so hashes wait in a queue. If too many are waiting, `hash` and
 * `verify` fail with `Overloaded`.
 */
import { Overloaded } from "@effect-raft/core/RaftError"
import * as Crypto from "node:crypto"
import * as Effect from "effect/Effect"
import type * as KvError from "../../KvError.ts"
import * as Errors from "../Errors.ts"
import { hashBytes, saltBytes, secretBytes, type User } from "./AuthState.ts"
import * as FairQueue from "./FairQueue.ts"

/**
 * With these parameters, one hash takes 16 MiB, and about as long as etcd's bcrypt takes. They are not stored
 * with a hash, so changing them would invalidate all stored passwords.
 */
const scryptCost = { N: 2 ** 14, r: 8, p: 1 }

/**
 * The most hashes that may wait. That is about a minute of work, and enough for the clients of a large
 * deployment that all start at once.
 */
const maxWaiting = 1024

/**
 * Runs one hash at a time in the whole process. Node runs scrypt in the same pool of four threads as file
 * operations, so a burst of logins could otherwise occupy them all, and delay the log's fsyncs.
 *
 * The _source_ of a hash is a client's address and a user name. Sources take turns, so a client that floods
 * the queue mostly delays itself.
 */
const enqueue = FairQueue.make(
  maxWaiting,
  Errors.fail(new Overloaded({ bound: Errors.passwordsBound, limit: maxWaiting }))
)

const scrypt = (
  password: string,
  salt: Uint8Array,
  source: FairQueue.Source
): Effect.Effect<Uint8Array, KvError.KvError<Overloaded>> =>
  enqueue(
    source,
    // The thread cannot be stopped. If this effect could be interrupted, the queue would start the next hash
    // while this one is still running.
    Effect.uninterruptible(
      Effect.callback<Uint8Array>((resume) =>
        Crypto.scrypt(password, salt, hashBytes, scryptCost, (error, key) =>
          resume(error === null ? Effect.succeed(key) : Effect.die(error))
        )
      )
    )
  )

/**
 * New passwords, which only operators may set, have a source of their own. So they get their turn without
 * waiting for all the logins in the queue.
 */
const newPasswordsSource: FairQueue.Source = ["management", ""]

/** Returns what is stored for a new password: a random salt, followed by the hash. */
export const hash = (password: string): Effect.Effect<Uint8Array, KvError.KvError<Overloaded>> =>
  Effect.suspend(() => {
    const salt = Crypto.randomBytes(saltBytes)
    return Effect.map(scrypt(password, salt, newPasswordsSource), (hashed) =>
      Uint8Array.of(...salt, ...hashed)
    )
  })

/**
 * Checks a password against a result of `hash`. `stored` is `null` if the user does not exist or has no
 * password. The password is hashed even then, because a faster refusal would reveal which users exist.
 */
export const verify = (
  password: string,
  stored: Uint8Array | null,
  source: FairQueue.Source
): Effect.Effect<boolean, KvError.KvError<Overloaded>> => {
  const salt = stored?.subarray(0, saltBytes) ?? new Uint8Array(saltBytes)
  return Effect.map(
    scrypt(password, salt, source),
    (hashed) => stored !== null && Crypto.timingSafeEqual(hashed, stored.subarray(saltBytes))
  )
}

/** Generates the secret that signs tokens. Enabling authentication puts it into the replicated state. */
export const newSecret = (): Uint8Array => new Uint8Array(Crypto.randomBytes(secretBytes))

/**
 * Makes a token, `NAME.EXPIRY.SIGNATURE`. Tokens are not stored, so a login needs no log entry: any node
 * verifies a token by making it again from its claims, and comparing the two.
 *
 * The signature also covers the user's stored password hash, so changing the password invalidates the token.
 */
export const tokenOf = (
  secret: Uint8Array,
  { name, password: passwordHash }: User,
  expiresMillis: number
): string => {
  const claims = `${Buffer.from(name).toString("base64url")}.${expiresMillis}`
  const signature = Crypto.createHmac("sha256", secret)
    .update(passwordHash ?? "")
    .update(claims)
  return `${claims}.${signature.digest("base64url")}`
}

/** Reads the user name and the expiry from a token, without verifying its signature. */
export const claimsOf = (token: string): { readonly name: string; readonly expiresMillis: number } => {
  const [name = "", expiry] = token.split(".", 2)
  return { name: Buffer.from(name, "base64url").toString(), expiresMillis: Number(expiry) }
}

/** Compares two tokens in a time that does not reveal how much of a guess was right. */
export const isSame = (one: string, other: string): boolean => {
  const left = Buffer.from(one)
  const right = Buffer.from(other)
  return left.byteLength === right.byteLength && Crypto.timingSafeEqual(left, right)
}
