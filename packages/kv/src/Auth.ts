/**
 * Users, roles and permissions for key ranges, as in etcd's Auth service. They are part of the replicated
 * state. Once authentication is enabled, the permissions are enforced on every API of the key-value store;
 * see docs/guides/store/etcd-api.md.
 *
 * Code that runs in the node's own process is trusted. Its calls of `Kv` and `Auth` are checked only if it
 * makes them on somebody's behalf, by providing `Caller.Current`.
 *
 * @since 0.1.0
 */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Kv } from "./Kv.ts"
import type { KvMachine } from "./KvMachine.ts"
import type { AuthApi } from "./internal/auth/AuthApi.ts"
import * as AuthService from "./internal/auth/AuthService.ts"

export type { Credentials, Password, Permission } from "./internal/auth/AuthApi.ts"
export { AuthError } from "./internal/auth/AuthError.ts"

/**
 * Manages users and roles, and authenticates clients.
 *
 * While authentication is enabled, only a user with the role `root` may change users, roles or permissions. A
 * client that connects with a certificate also needs the role `operator` in that certificate. A call that is
 * not allowed fails with a `KvError` whose reason is `Denied`.
 *
 * **Example**
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Auth } from "@effect-raft/kv/Auth"
 *
 * const setUp = Effect.gen(function* () {
 *   const { enable, roles, users } = yield* Auth
 *   yield* users.add("root", "a long password")
 *   yield* users.grantRole("root", "root")
 *   yield* roles.add("shop")
 *   yield* roles.grantPermission("shop", "readwrite", { prefix: "shop/" })
 *   yield* users.add("shop", "another long password")
 *   yield* users.grantRole("shop", "shop")
 *   yield* enable
 * })
 * ```
 *
 * @since 0.1.0
 * @category services
 */
export class Auth extends Context.Service<Auth, AuthApi>()("effect-raft/kv/Auth") {
  /**
   * Provides `Auth` on a node of the store, and lets native clients log in to that node. Permissions are
   * enforced even without this layer.
   */
  static readonly layer: Layer.Layer<
    Auth,
    never,
    Kv | KvMachine | RaftNode.Of<KvMachine> | RaftNode.RaftNode
  > = Layer.fresh(
    Layer.effect(
      Auth,
      Effect.suspend(() => AuthService.make())
    )
  )
}
