/** The interface of the service `Auth`. */
import type { Denied } from "@effect-raft/core/RaftError"
import type { Caller } from "@effect-raft/core/Caller"
import type * as Effect from "effect/Effect"
import type * as Redacted from "effect/Redacted"
import type { KvError, ReadReason, WriteReason } from "../../KvError.ts"
import type { Store } from "../Store.ts"
import type { KvState } from "../machine/KvState.ts"
import type { Bounds, KeyRange } from "../store/KeyRange.ts"
import type { AuthError } from "./AuthError.ts"

/**
 * A password. Only its scrypt hash is stored.
 *
 * @since 0.1.0
 * @category models
 */
export type Password = string | Redacted.Redacted

/**
 * What a role allows for the keys of a range.
 *
 * @since 0.1.0
 * @category models
 */
export interface Permission {
  readonly range: Bounds
  readonly access: "read" | "write" | "readwrite"
}

/**
 * The credentials that a client presented. A token takes precedence over a password, and a password over a
 * certificate.
 *
 * @since 0.1.0
 * @category models
 */
export interface Credentials {
  readonly token?: string | undefined
  readonly user?: { readonly name: string; readonly password: Password } | undefined
  /** The name in a verified certificate, as extracted by the node's servers. */
  readonly certificateName?: string | undefined
  /** The role that this certificate names. */
  readonly role?: Caller["role"]
  /** The client's IP address. Passwords are checked one at a time, and addresses take turns. */
  readonly address?: string | undefined
}

type Answer<A> = Effect.Effect<A, AuthError | KvError<ReadReason>>
type Result = Effect.Effect<void, AuthError | KvError<ReadReason | WriteReason>>

/** The operations on users and roles, and the authentication of clients. */
export interface AuthApi {
  /** `revision` is 1 in a new store, and increases by one with each change to users or roles. */
  readonly status: Effect.Effect<
    { readonly enabled: boolean; readonly revision: number },
    KvError<ReadReason>
  >
  /** Needs the user root with the role root. */
  readonly enable: Result
  /** Also invalidates all tokens. */
  readonly disable: Result

  /** A name has 1 to 255 bytes of UTF-8. All users, roles and permissions together are limited to 512 KiB. */
  readonly users: {
    readonly list: Effect.Effect<ReadonlyArray<string>, KvError<ReadReason>>
    /** A user may read their own record. */
    readonly get: (name: string) => Answer<{ readonly roles: ReadonlyArray<string> }>
    /** With `null` or an empty password, only a certificate with this common name identifies the user. */
    readonly add: (name: string, password: Password | null) => Result
    /** Invalidates the user's tokens, and closes the watches that were opened with the previous password. */
    readonly changePassword: (name: string, password: Password | null) => Result
    readonly delete: (name: string) => Result
    /** The role root allows everything, and need not be added first. */
    readonly grantRole: (name: string, role: string) => Result
    readonly revokeRole: (name: string, role: string) => Result
  }

  readonly roles: {
    readonly list: Effect.Effect<ReadonlyArray<string>, KvError<ReadReason>>
    /** A user may read their own roles. */
    readonly get: (name: string) => Answer<{ readonly permissions: ReadonlyArray<Permission> }>
    readonly add: (name: string) => Result
    /** Also revokes it from all users. */
    readonly delete: (name: string) => Result
    /** Replaces a permission for the same range. */
    readonly grantPermission: (name: string, access: Permission["access"], range: KeyRange) => Result
    /** The range must be the one that was granted. */
    readonly revokePermission: (name: string, range: KeyRange) => Result
  }

  /**
   * Checks a password, and returns a token. A node accepts it for an hour after it was issued, or last used
   * there.
   */
  readonly authenticate: (
    name: string,
    password: Password,
    options?: Pick<Credentials, "address">
  ) => Answer<string>
  /**
   * Identifies a client. Fails if a token or password is wrong; while authentication is disabled they are
   * ignored.
   */
  readonly identify: (credentials: Credentials) => Effect.Effect<Caller, KvError<ReadReason>>
  /**
   * The store on behalf of a caller. Each call fails unless the caller's roles allow it when it takes effect.
   */
  readonly kvFor: (caller: Caller) => Store
  /** Fails unless the caller may do everything. Linearizable. */
  readonly requireRoot: (caller: Caller) => Effect.Effect<void, KvError<ReadReason>>
  /** Fails unless the caller is a user, or authentication is disabled, as far as this node knows. */
  readonly requireUser: (caller: Caller) => Effect.Effect<void, KvError<ReadReason>>
  /**
   * Why the caller may not read the range in this state; call it inside `RaftNode.read`. A cursor of
   * `LocalWatch.open` becomes ready when permissions change.
   */
  readonly checkRead: (state: KvState, caller: Caller, range: KeyRange) => KvError<Denied> | undefined
}
