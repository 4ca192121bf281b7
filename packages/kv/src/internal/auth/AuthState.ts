/**
 * The users, roles and permissions of the key-value store, as a part of its replicated state. As in etcd, a
 * user has roles, and a role has permissions to read or write ranges of keys.
 *
 * They change rarely, so each change makes a new immutable `AuthState` (see `AuthCommand.ts`). They are
 * consulted for every call while authentication is enabled: `Rules.ts` gets a user's ranges from `grantsOf`,
 * and tests them with `covers`.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as Schema from "effect/Schema"
import { Range } from "../machine/RangeRequest.ts"
import type { Bounds } from "../store/KeyRange.ts"
import * as KeyText from "../store/KeyText.ts"

/**
 * The name of the user that must exist while authentication is enabled, and also of the role that allows
 * everything.
 */
export const root = "root"

/**
 * The limit on the encoded size of all users, roles and permissions. Each change encodes and decodes all of
 * them, so it takes time in proportion to that size.
 */
export const maxBytes = 512 * 1024

const encoder = new TextEncoder()

/**
 * A user's name, together with the epoch of its password, must fit into a caller's id; see `CallerId.ts` and
 * `Caller.maxIdBytes`.
 */
export const maxNameBytes = 255

/** Whether a string can be the name of a user or a role. */
export const isName = (name: string): boolean =>
  name !== "" && name.isWellFormed() && encoder.encode(name).byteLength <= maxNameBytes

export const Name = Schema.String.check(
  Schema.makeFilter((name) => isName(name) || `expected a name of 1 to ${maxNameBytes} bytes of UTF-8`)
)

export const saltBytes = 16
export const hashBytes = 32
export const secretBytes = 32

const bytesOfLength = (length: number) =>
  Schema.Uint8Array.check(
    Schema.makeFilter((bytes) => bytes.byteLength === length || `expected ${length} bytes`)
  )

/**
 * A password's salt followed by its hash (see `Secrets.ts`), or `null` for a user who can be identified only
 * by a certificate.
 */
export const PasswordHash = Schema.NullOr(bytesOfLength(saltBytes + hashBytes))

/** The key with which the nodes sign and check tokens. */
export const Secret = bytesOfLength(secretBytes)

export const Permission = Schema.Struct({
  range: Range,
  access: Schema.Literals(["read", "write", "readwrite"])
})
export type Permission = typeof Permission.Type

const User = Schema.Struct({
  name: Name,
  password: PasswordHash,
  /**
   * The `Data.revision` at which the password was set. A caller that has logged in carries this number, and
   * is refused once it no longer matches.
   */
  epoch: Schema.Natural,
  roles: Schema.Array(Name)
})
export type User = typeof User.Type

const Role = Schema.Struct({ name: Name, permissions: Schema.Array(Permission) })
export type Role = typeof Role.Type

/** Everything that is stored. */
const Data = Schema.Struct({
  /**
   * Counts the changes to this data, starting at 1. As in etcd, enabling authentication does not count. It is
   * unrelated to the revisions of keys.
   */
  revision: Schema.Natural,
  /**
   * `null` while authentication is disabled. Each enabling sets a new secret, which invalidates older tokens.
   */
  secret: Schema.NullOr(Secret),
  /** Sorted by name. */
  users: Schema.Array(User),
  /** Sorted by name. */
  roles: Schema.Array(Role)
})
export type Data = typeof Data.Type

const codec = BinaryCodec.fromSchema(Data)

/** Sorted ranges, with a gap between each one and the next. */
type Ranges = ReadonlyArray<Bounds>

/** The keys that a user may read and write, according to all of the user's roles together. */
export interface Grants {
  readonly read: Ranges
  readonly write: Ranges
}

/** One version of the data, with indexes for looking up users and roles by name. */
export class AuthState {
  readonly data: Data
  /** The encoding of `data`, for snapshots and digests. It is empty for the initial state. */
  readonly bytes: Uint8Array
  readonly users: ReadonlyMap<string, User>
  readonly roles: ReadonlyMap<string, Role>
  /** The results of `grantsOf`. They never become stale, because each change makes a new `AuthState`. */
  private readonly grantsCache = new Map<User, Grants>()

  constructor(data: Data, bytes: Uint8Array) {
    this.data = data
    this.bytes = bytes
    this.users = new Map(data.users.map((user) => [user.name, user]))
    this.roles = new Map(data.roles.map((role) => [role.name, role]))
  }

  get isEnabled(): boolean {
    return this.data.secret !== null
  }

  /** The ranges of the user's permissions. The caller must handle the role root, which needs none. */
  grantsOf(user: User): Grants {
    const cached = this.grantsCache.get(user)
    if (cached !== undefined) return cached
    const permissions = user.roles.flatMap((name) => this.roles.get(name)?.permissions ?? [])
    const rangesFor = (wanted: keyof Grants) => {
      const matching = permissions.filter(({ access }) => access === wanted || access === "readwrite")
      return merge(matching.map(({ range }) => range))
    }
    const grants = { read: rangesFor("read"), write: rangesFor("write") }
    if (this.grantsCache.size === maxCachedUsers) this.grantsCache.clear()
    this.grantsCache.set(user, grants)
    return grants
  }
}

/**
 * The cache of grants is emptied when it has this many users. If many users share a role with many
 * permissions, each has a list of all its ranges, so an unlimited cache could be far larger than `maxBytes`.
 */
const maxCachedUsers = 256

export const initial = new AuthState({ revision: 1, secret: null, users: [], roles: [] }, new Uint8Array(0))

export const { encode } = codec

/**
 * Decodes a state from a copy of the bytes, so that it does not keep their buffer. No bytes at all stand for
 * the initial state. Throws a `SchemaError` if the bytes are invalid.
 */
export const decode = (bytes: Uint8Array): AuthState => {
  if (bytes.byteLength === 0) return initial
  const copy = new Uint8Array(bytes)
  return new AuthState(codec.decode(copy), copy)
}

/** Whether a range that ends at `to` ends at or after `bound`. For both, `null` means after the last key. */
const reaches = (to: string | null, bound: string | null): boolean =>
  to === null || (bound !== null && KeyText.compare(to, bound) >= 0)

/** Sorts ranges, and joins those that overlap or touch. */
const merge = (ranges: ReadonlyArray<Bounds>): Ranges => {
  const merged: Array<Bounds> = []
  for (const range of ranges.toSorted((one, other) => KeyText.compare(one.from, other.from))) {
    const last = merged.at(-1)
    if (last === undefined || !reaches(last.to, range.from)) merged.push(range)
    else if (!reaches(last.to, range.to)) merged[merged.length - 1] = { from: last.from, to: range.to }
  }
  return merged
}

/**
 * Whether all of `range` is in `ranges`. Those have gaps between them, so it must lie within a single one:
 * the last that begins at or before it.
 */
export const covers = (ranges: Ranges, range: Bounds): boolean => {
  // No key is empty, so the first possible key is "\0". etcd's clients grant all keys with a range that
  // begins there, and such a permission must also cover a request that begins at "".
  const from = range.from === "" ? "\0" : range.from
  // A binary search, after which `low` is the number of ranges that begin at or before `from`.
  let low = 0
  let high = ranges.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (KeyText.compare(ranges[middle]!.from, from) <= 0) low = middle + 1
    else high = middle
  }
  const candidate = ranges[low - 1]
  // The test of `from` matters only for a reversed range, which ends before it begins.
  return candidate !== undefined && reaches(candidate.to, range.to) && reaches(candidate.to, from)
}
