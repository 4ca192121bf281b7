/**
 * Who may use which method of the store while authentication is enabled. `KvMachine` names the rule of each
 * method.
 *
 * Whatever shows something about a key needs the permission to read it: a condition, a comparison, a previous
 * value.
 */
import type { Caller } from "@effect-raft/core/Caller"
import { AccessDenied } from "@effect-raft/core/RaftError"
import type { Txn } from "../machine/TxnCommand.ts"
import * as KeyRange from "../store/KeyRange.ts"
import type { KvStore } from "../store/KvStore.ts"
import { type AuthState, covers, type Grants, root, type User } from "./AuthState.ts"
import * as CallerId from "./CallerId.ts"

interface State {
  readonly store: KvStore
}

type LeaseId = Parameters<KvStore["leases"]["get"]>[0]

type Rule<Payload> = (state: State, payload: Payload, caller: Caller) => AccessDenied | undefined

export const invalidCredentials = (detail: string): AccessDenied =>
  new AccessDenied({ kind: "InvalidCredentials", detail })

const denied = (name: string, detail: string): AccessDenied =>
  new AccessDenied({ kind: "PermissionDenied", detail: `the user ${JSON.stringify(name)} ${detail}` })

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
  return user ?? denied(name, "named in this certificate does not exist")
}

/** As in the core, which asks no rule about a node. The caller of a command in the log has no role. */
const isChecked = (auth: AuthState, { role }: Caller): boolean => auth.isEnabled && role !== "node"

/** Whether a client may do everything. */
export const operate = ({ store: { auth } }: State, caller: Caller): true | AccessDenied => {
  if (!auth.isEnabled) return true
  const user = userOf(auth, caller)
  if (user instanceof AccessDenied) return user
  return user.roles.includes(root) || denied(user.name, "does not have the role root")
}

/** The checks for one user. Each returns what the user may not do, or `undefined`. */
class Checks {
  readonly user: User
  private readonly store: KvStore
  private readonly grants: Grants
  /** A lease can have thousands of keys, and a transaction can name it many times. */
  private readonly writableLeases = new Set<LeaseId>()

  constructor(store: KvStore, user: User) {
    this.store = store
    this.user = user
    this.grants = store.auth.grantsOf(user)
  }

  may(access: keyof Grants, range: KeyRange.KeyRange): string | undefined {
    if (covers(this.grants[access], KeyRange.from(range))) return undefined
    return `may not ${access} ${typeof range === "string" ? JSON.stringify(range) : "all keys in this range"}`
  }

  /** A write that can also show what was there before. */
  mayWrite(range: KeyRange.KeyRange, isRead: boolean): string | undefined {
    return this.may("write", range) ?? (isRead ? this.may("read", range) : undefined)
  }

  mayWriteAny(): string | undefined {
    return this.grants.write.length > 0 ? undefined : "may not write any key"
  }

  /** Does not name the key, which the user may not know. */
  mayUseLease(access: keyof Grants, id: LeaseId): string | undefined {
    for (const key of this.store.leases.get(id)?.keys ?? [])
      if (this.may(access, key) !== undefined) return `may not ${access} all keys of this lease`
    return undefined
  }

  /**
   * Revoking a lease deletes its keys. Otherwise a user could add a key that keeps the owner from revoking
   * it.
   */
  mayChangeLease(id: LeaseId): string | undefined {
    if (this.writableLeases.has(id)) return undefined
    const problem = this.mayWriteAny() ?? this.mayUseLease("write", id)
    if (problem === undefined) this.writableLeases.add(id)
    return problem
  }

  /** Both branches, as in etcd, so that a refusal shows nothing about the comparisons. */
  mayRun(txn: Txn): string | undefined {
    for (const { range } of txn.if) {
      const problem = this.may("read", range)
      if (problem !== undefined) return problem
    }
    for (const operation of [...txn.then, ...txn.else]) {
      const problem = this.mayApply(operation)
      if (problem !== undefined) return problem
    }
    return undefined
  }

  private mayApply(operation: Txn["then"][number]): string | undefined {
    switch (operation._tag) {
      case "Put": {
        const { key, lease, previous } = operation
        const isAttached = lease !== null && lease !== "keep"
        return this.mayWrite(key, previous) ?? (isAttached ? this.mayChangeLease(lease) : undefined)
      }
      case "Delete":
        return this.mayWrite(operation.range, operation.previous)
      case "Range":
        return this.may("read", operation.range)
      case "Txn":
        return this.mayRun(operation)
    }
  }
}

const rule =
  <Payload>(problemOf: (checks: Checks, payload: Payload) => string | undefined): Rule<Payload> =>
  ({ store }, payload, caller) => {
    // Otherwise a web user named root would be that user of the store.
    if (caller.kind === "web")
      return new AccessDenied({ kind: "PermissionDenied", detail: "the store has no web users" })
    if (!isChecked(store.auth, caller)) return undefined
    const user = userOf(store.auth, caller)
    if (user instanceof AccessDenied) return user
    const problem = user.roles.includes(root) ? undefined : problemOf(new Checks(store, user), payload)
    return problem === undefined ? undefined : denied(user.name, problem)
  }

/** A rule as the `allow` of a method. */
export const toAllow =
  <Payload>(findDenial: Rule<Payload>) =>
  (state: State, payload: Payload, caller: Caller): true | AccessDenied =>
    findDenial(state, payload, caller) ?? true

export const anyUser = rule<object>(() => undefined)

export const readKey = rule<{ readonly key: string }>((checks, { key }) => checks.may("read", key))

export const readRange = rule<{ readonly range: KeyRange.KeyRange }>((checks, { range }) =>
  checks.may("read", range)
)

export const writeKey = rule<{ readonly key: string; readonly condition?: object; readonly lease?: LeaseId }>(
  (checks, { condition, key, lease }) =>
    checks.mayWrite(key, condition !== undefined) ??
    (lease === undefined ? undefined : checks.mayChangeLease(lease))
)

export const txn = rule<Txn>((checks, payload) => checks.mayRun(payload))

/** For leases and sessions. Their numbers are limited, so a user who only reads must not take them. */
export const anyWriter = rule<object>((checks) => checks.mayWriteAny())

export const session = (state: State, caller: Caller): true | AccessDenied =>
  anyWriter(state, {}, caller) ?? true

export const changeLease = rule<{ readonly lease: LeaseId }>((checks, { lease }) =>
  checks.mayChangeLease(lease)
)

export const readLease = rule<{ readonly lease: LeaseId }>((checks, { lease }) =>
  checks.mayUseLease("read", lease)
)

export const ownUser = rule<{ readonly name: string }>(({ user }, { name }) =>
  user.name === name ? undefined : "may not read other users"
)

export const ownRole = rule<{ readonly name: string }>(({ user }, { name }) =>
  user.roles.includes(name) ? undefined : "may not read the roles of other users"
)
