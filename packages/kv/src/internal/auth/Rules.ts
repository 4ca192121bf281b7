/**
 * Decides who may call which method of the key-value store. A _rule_ looks at the state, the payload and the
 * caller, and returns an `AccessDenied`, or `undefined` if the call is allowed. `KvMachine` assigns the rules
 * to its methods, and a method without one is only for operators (see `operate`). Code that reads a node's
 * state directly, such as the HTTP API, calls the rules itself.
 *
 * While authentication is disabled, the rules let every client pass. While it is enabled, a client must be a
 * user, and is limited to the ranges of keys that its roles may read or write. The role `root` allows
 * everything.
 *
 * A write needs the permission to read too if it asks about the state of a key: through a condition, a
 * comparison in a transaction, or a request for the previous value. A plain deletion does not, although its
 * reply says whether the key existed.
 */
import type { Caller } from "@effect-raft/core/Caller"
import { AccessDenied } from "@effect-raft/core/RaftError"
import type { Txn } from "../machine/TxnCommand.ts"
import * as KeyRange from "../store/KeyRange.ts"
import type { KvStore } from "../store/KvStore.ts"
import { type AuthState, covers, type Grants, root, type User } from "./AuthState.ts"
import * as CallerId from "./CallerId.ts"

/** The part of `KvState` that the rules need. */
interface State {
  readonly store: KvStore
}

type LeaseId = Parameters<KvStore["leases"]["get"]>[0]

type Rule<Payload> = (state: State, payload: Payload, caller: Caller) => AccessDenied | undefined

export const invalidCredentials = (detail: string): AccessDenied =>
  new AccessDenied({ kind: "InvalidCredentials", detail })

const permissionDenied = (name: string, detail: string): AccessDenied =>
  new AccessDenied({ kind: "PermissionDenied", detail: `the user ${JSON.stringify(name)} ${detail}` })

/**
 * Finds the user that a caller's id names, or returns why there is none.
 *
 * The id of a caller who has logged in contains the _epoch_ of the password, which is the revision at which
 * it was set. Comparing the epoch on every call ends that caller's access as soon as the password changes.
 * The id from a certificate has no epoch.
 */
const userOf = ({ users }: AuthState, { id }: Caller): User | AccessDenied => {
  if (id === null)
    return new AccessDenied({
      kind: "Unauthenticated",
      detail:
        "authentication is enabled: provide a user and a password (--user), a token, or a certificate with the user's name"
    })
  if (id === CallerId.rejected) return invalidCredentials("wrong user, password or token")
  const { epoch, name } = CallerId.parse(id)
  const user = users.get(name)
  if (epoch !== undefined && epoch !== user?.epoch)
    return invalidCredentials("the password was changed, or the user was deleted")
  return user ?? permissionDenied(name, "named in this certificate does not exist")
}

/**
 * Whether the caller's permissions must be checked. A client whose certificate has the role `node` is exempt,
 * because it could write to the log anyway. The core does not run rules for such a client, and this gives
 * code that calls a rule directly the same result.
 *
 * Certificate roles are not written to the log. So `role` is absent when a command is applied, and all nodes
 * decide alike.
 */
const isChecked = (auth: AuthState, { role }: Caller): boolean => auth.isEnabled && role !== "node"

/**
 * The state machine's rule `allow.operate`: whether a client is an operator, who skips all other rules. While
 * authentication is enabled, only users with the role `root` are.
 */
export const operate = ({ store: { auth } }: State, caller: Caller): true | AccessDenied => {
  if (!auth.isEnabled) return true
  const user = userOf(auth, caller)
  if (user instanceof AccessDenied) return user
  return user.roles.includes(root) ? true : permissionDenied(user.name, "does not have the role root")
}

/**
 * Checks one call against the permissions of one user. Each method returns `undefined` if the user has the
 * permission. Otherwise it returns the end of a sentence about the user, such as `may not read "a"`.
 */
class Permissions {
  readonly user: User
  private readonly store: KvStore
  /** The ranges that the user's roles together may read and write. */
  private readonly grants: Grants
  /**
   * The leases that have already passed `checkLeaseChange` in this call. A lease can have thousands of keys,
   * and a transaction can name it many times, so its keys are checked only once.
   */
  private readonly writableLeases = new Set<LeaseId>()

  constructor(store: KvStore, user: User) {
    this.store = store
    this.user = user
    this.grants = store.auth.grantsOf(user)
  }

  /** The user must have this access to the whole range, which may be a single key. */
  checkRange(access: keyof Grants, range: KeyRange.KeyRange): string | undefined {
    if (covers(this.grants[access], KeyRange.from(range))) return undefined
    return `may not ${access} ${typeof range === "string" ? JSON.stringify(range) : "all keys in this range"}`
  }

  /** A write that has a condition, or returns the previous entries, needs read access too. */
  checkWrite(range: KeyRange.KeyRange, revealsPrevious: boolean): string | undefined {
    return this.checkRange("write", range) ?? (revealsPrevious ? this.checkRange("read", range) : undefined)
  }

  /** The user must be allowed to write at least one key. */
  checkIsWriter(): string | undefined {
    return this.grants.write.length > 0 ? undefined : "may not write any key"
  }

  /**
   * The user must have this access to every key of the lease. The message does not name the offending key,
   * because that would reveal it to the user. A lease that does not exist passes, and the command then fails
   * with `LeaseNotFound`.
   */
  checkLeaseKeys(access: keyof Grants, id: LeaseId): string | undefined {
    for (const key of this.store.leases.get(id)?.keys ?? [])
      if (this.checkRange(access, key) !== undefined) return `may not ${access} all keys of this lease`
    return undefined
  }

  /**
   * To revoke or renew a lease, or to attach a key to it, the user must be allowed to write all of its keys.
   *
   * Revoking needs this because it deletes the keys. Attaching needs it because a user could otherwise add a
   * key to someone else's lease. If the lease's owner may not write that key, the owner could no longer
   * revoke the lease.
   */
  checkLeaseChange(id: LeaseId): string | undefined {
    if (this.writableLeases.has(id)) return undefined
    const problem = this.checkIsWriter() ?? this.checkLeaseKeys("write", id)
    if (problem === undefined) this.writableLeases.add(id)
    return problem
  }

  /**
   * Checks the operations of both branches, as etcd does. If only the branch that runs were checked, a
   * refusal would reveal the result of the comparisons.
   */
  checkTxn(txn: Txn): string | undefined {
    for (const { range } of txn.if) {
      const problem = this.checkRange("read", range)
      if (problem !== undefined) return problem
    }
    for (const operation of [...txn.then, ...txn.else]) {
      const problem = this.checkOperation(operation)
      if (problem !== undefined) return problem
    }
    return undefined
  }

  private checkOperation(operation: Txn["then"][number]): string | undefined {
    switch (operation._tag) {
      case "Put": {
        const { key, lease, previous } = operation
        const attachesToLease = lease !== null && lease !== "keep"
        return this.checkWrite(key, previous) ?? (attachesToLease ? this.checkLeaseChange(lease) : undefined)
      }
      case "Delete":
        return this.checkWrite(operation.range, operation.previous)
      case "Range":
        return this.checkRange("read", operation.range)
      case "Txn":
        return this.checkTxn(operation)
    }
  }
}

/**
 * Makes a rule from a check of the user's permissions. The rule first does what all rules have in common: it
 * finds the caller's user, and lets exempt callers and the role `root` pass.
 */
const rule =
  <Payload>(findProblem: (permissions: Permissions, payload: Payload) => string | undefined): Rule<Payload> =>
  ({ store }, payload, caller) => {
    // Web users belong to the application, and their ids are unrelated to the store's user names. Without
    // this check, a web user with the id "root" would get the permissions of the store's user root.
    if (caller.kind === "web")
      return new AccessDenied({ kind: "PermissionDenied", detail: "the store has no web users" })
    if (!isChecked(store.auth, caller)) return undefined
    const user = userOf(store.auth, caller)
    if (user instanceof AccessDenied) return user
    if (user.roles.includes(root)) return undefined
    const problem = findProblem(new Permissions(store, user), payload)
    return problem === undefined ? undefined : permissionDenied(user.name, problem)
  }

/** Adapts a rule to a method's `allow`, which returns `true` for an allowed call. */
export const toAllow =
  <Payload>(findDenial: Rule<Payload>) =>
  (state: State, payload: Payload, caller: Caller): true | AccessDenied =>
    findDenial(state, payload, caller) ?? true

/** Allows every user, even one without permissions. */
export const anyUser = rule<object>(() => undefined)

export const readKey = rule<{ readonly key: string }>((permissions, { key }) =>
  permissions.checkRange("read", key)
)

export const readRange = rule<{ readonly range: KeyRange.KeyRange }>((permissions, { range }) =>
  permissions.checkRange("read", range)
)

/** For a put or a deletion of one key. A condition reveals the revision of the key. */
export const writeKey = rule<{ readonly key: string; readonly condition?: object; readonly lease?: LeaseId }>(
  (permissions, { condition, key, lease }) =>
    permissions.checkWrite(key, condition !== undefined) ??
    (lease === undefined ? undefined : permissions.checkLeaseChange(lease))
)

export const txn = rule<Txn>((permissions, payload) => permissions.checkTxn(payload))

/**
 * Allows a user who may write at least one key. It guards the creation of leases and sessions: their numbers
 * are limited, so a user who may only read must not be able to use them up.
 */
export const anyWriter = rule<object>((permissions) => permissions.checkIsWriter())

/** The state machine's rule `allow.session`: whether a client may open a session. */
export const session = (state: State, caller: Caller): true | AccessDenied =>
  anyWriter(state, {}, caller) ?? true

export const changeLease = rule<{ readonly lease: LeaseId }>((permissions, { lease }) =>
  permissions.checkLeaseChange(lease)
)

export const changeLeases = rule<{ readonly leases: ReadonlyArray<LeaseId> }>((permissions, { leases }) => {
  for (const lease of leases) {
    const problem = permissions.checkLeaseChange(lease)
    if (problem !== undefined) return problem
  }
  return undefined
})

/** The status of a lease lists its keys, so the user must be allowed to read them all. */
export const readLease = rule<{ readonly lease: LeaseId }>((permissions, { lease }) =>
  permissions.checkLeaseKeys("read", lease)
)

/** Lets users look up only themselves. */
export const ownUser = rule<{ readonly name: string }>(({ user }, { name }) =>
  user.name === name ? undefined : "may not read other users"
)

/** Lets users look up only the roles that they have. */
export const ownRole = rule<{ readonly name: string }>(({ user }, { name }) =>
  user.roles.includes(name) ? undefined : "may not read the roles of other users"
)
