/**
 * The interface of the service `Auth`, which `AuthService.ts` implements. As in etcd, a user has roles, and a
 * role has permissions for ranges of keys. A server turns a client's credentials into a `Caller` with
 * `identify`, and then serves that client from `kvFor(caller)`.
 *
 * An operation fails with an `AuthError` if the request itself is wrong, for example if it names a user that
 * does not exist. It fails with a `KvError` if access is denied or the cluster cannot serve it.
 */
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
  /** The role that this certificate names, such as `node`. It is unrelated to the roles of a user. */
  readonly role?: Caller["role"]
  /**
   * The client's IP address. A node checks passwords one at a time, and lets the addresses take turns, so
   * that a client with many attempts delays mostly itself.
   */
  readonly address?: string | undefined
}

/** An operation that only reads. */
type Answer<A> = Effect.Effect<A, AuthError | KvError<ReadReason>>
/** An operation that changes users or roles, or turns authentication on or off. */
type Result = Effect.Effect<void, AuthError | KvError<ReadReason | WriteReason>>

/** The operations on users and roles, and the authentication of clients. */
export interface AuthApi {
  /**
   * Whether authentication is enabled. `revision` is 1 in a new store, and increases by one with each change
   * to users or roles, and when authentication is turned off.
   */
  readonly status: Effect.Effect<
    { readonly enabled: boolean; readonly revision: number },
    KvError<ReadReason>
  >
  /** Turns authentication on. Fails unless a user named `root` exists and has the role `root`. */
  readonly enable: Result
  /** Turns authentication off, and invalidates all tokens. */
  readonly disable: Result

  /** A name has 1 to 255 bytes of UTF-8. All users, roles and permissions together are limited to 512 KiB. */
  readonly users: {
    readonly list: Effect.Effect<ReadonlyArray<string>, KvError<ReadReason>>
    /** Returns the roles of a user. Users may read their own record without the role `root`. */
    readonly get: (name: string) => Answer<{ readonly roles: ReadonlyArray<string> }>
    /**
     * Adds a user. If the password is `null` or empty, the user can be identified only by a certificate whose
     * common name is `name`.
     */
    readonly add: (name: string, password: Password | null) => Result
    /** Invalidates the user's tokens, and closes the watches that were opened with the previous password. */
    readonly changePassword: (name: string, password: Password | null) => Result
    readonly delete: (name: string) => Result
    /** Gives a user a role. The role `root` allows everything, and can be granted without `roles.add`. */
    readonly grantRole: (name: string, role: string) => Result
    readonly revokeRole: (name: string, role: string) => Result
  }

  readonly roles: {
    readonly list: Effect.Effect<ReadonlyArray<string>, KvError<ReadReason>>
    /** Returns the permissions of a role. Users may read the roles that they have without the role `root`. */
    readonly get: (name: string) => Answer<{ readonly permissions: ReadonlyArray<Permission> }>
    readonly add: (name: string) => Result
    /** Deletes a role, and revokes it from all users. */
    readonly delete: (name: string) => Result
    /** Gives a role a permission. If the role already has one for the same range, that one is replaced. */
    readonly grantPermission: (name: string, access: Permission["access"], range: KeyRange) => Result
    /** Takes a permission from a role. `range` must be exactly the range that was granted. */
    readonly revokePermission: (name: string, range: KeyRange) => Result
  }

  /**
   * Checks a password, and returns a token. A node accepts the token for an hour after it was issued, or
   * after it was last used at that node.
   */
  readonly authenticate: (
    name: string,
    password: Password,
    options?: Pick<Credentials, "address">
  ) => Answer<string>
  /**
   * Finds out who a client is. Fails if its token or password is wrong. While authentication is disabled,
   * tokens and passwords are ignored.
   */
  readonly identify: (credentials: Credentials) => Effect.Effect<Caller, KvError<ReadReason>>
  /**
   * Returns a store whose calls are made on behalf of `caller`. Each call fails unless the caller's roles
   * allow it at the moment at which it takes effect.
   */
  readonly kvFor: (caller: Caller) => Store
  /** Fails unless the caller may do everything. The check is linearizable. */
  readonly requireRoot: (caller: Caller) => Effect.Effect<void, KvError<ReadReason>>
  /**
   * Succeeds if the caller is a user, or if authentication is disabled. This node's own state, which may be
   * stale, is enough to accept a caller. A refusal is first confirmed with a linearizable read.
   */
  readonly requireUser: (caller: Caller) => Effect.Effect<void, KvError<ReadReason>>
  /**
   * Returns the reason why the caller may not read the range in this state, or `undefined` if it may. Call it
   * inside `RaftNode.read`. A cursor of `LocalWatch.open` becomes ready when permissions change, so that its
   * reader can repeat this check.
   */
  readonly checkRead: (state: KvState, caller: Caller, range: KeyRange) => KvError<Denied> | undefined
}
