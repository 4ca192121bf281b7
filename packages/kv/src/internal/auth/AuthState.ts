/**
 * The users, roles and permissions of the store. They change rarely, so each change makes a new immutable
 * value.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as Schema from "effect/Schema"
import { Range } from "../machine/RangeRequest.ts"
import type { Bounds } from "../store/KeyRange.ts"
import * as KeyText from "../store/KeyText.ts"

/** The user that must exist while authentication is enabled, and the role that allows everything. */
export const root = "root"

/** The most that all users, roles and permissions take, encoded. Each change costs time in proportion. */
export const maxBytes = 512 * 1024

const encoder = new TextEncoder()

/** With the epoch of a password, a name must fit into a caller's id. */
export const maxNameBytes = 255

export const isName = (name: string): boolean =>
  name !== "" && name.isWellFormed() && encoder.encode(name).byteLength <= maxNameBytes

export const Name = Schema.String.check(
  Schema.makeFilter((name) => isName(name) || `expected a name of 1 to ${maxNameBytes} bytes of UTF-8`)
)

export const saltBytes = 16
export const hashBytes = 32
export const secretBytes = 32

const bytesOf = (length: number) =>
  Schema.Uint8Array.check(
    Schema.makeFilter((bytes) => bytes.byteLength === length || `expected ${length} bytes`)
  )

/** A password's salt and hash (`Secrets`), or `null` for a user who has only a certificate. */
export const PasswordHash = Schema.NullOr(bytesOf(saltBytes + hashBytes))

export const Secret = bytesOf(secretBytes)

export const Permission = Schema.Struct({
  range: Range,
  access: Schema.Literals(["read", "write", "readwrite"])
})
export type Permission = typeof Permission.Type

const User = Schema.Struct({
  name: Name,
  password: PasswordHash,
  /** The revision at which the password was set. */
  epoch: Schema.Natural,
  roles: Schema.Array(Name)
})
export type User = typeof User.Type

const Role = Schema.Struct({ name: Name, permissions: Schema.Array(Permission) })
export type Role = typeof Role.Type

const Data = Schema.Struct({
  /** 1 in a new store, and one more with each change. */
  revision: Schema.Natural,
  /** Signs tokens; `null` while authentication is disabled. */
  secret: Schema.NullOr(Secret),
  /** Like `roles`, in the order of their names. */
  users: Schema.Array(User),
  roles: Schema.Array(Role)
})
export type Data = typeof Data.Type

const codec = BinaryCodec.fromSchema(Data)

/** Disjoint ranges that do not touch, in order. */
type Ranges = ReadonlyArray<Bounds>

/** What the roles of a user allow together. */
export interface Grants {
  readonly read: Ranges
  readonly write: Ranges
}

export class AuthState {
  readonly data: Data
  /** For snapshots and digests. Empty in a new store. */
  readonly bytes: Uint8Array
  readonly users: ReadonlyMap<string, User>
  readonly roles: ReadonlyMap<string, Role>
  private readonly grants = new Map<User, Grants>()

  constructor(data: Data, bytes: Uint8Array) {
    this.data = data
    this.bytes = bytes
    this.users = new Map(data.users.map((user) => [user.name, user]))
    this.roles = new Map(data.roles.map((role) => [role.name, role]))
  }

  get isEnabled(): boolean {
    return this.data.secret !== null
  }

  grantsOf(user: User): Grants {
    const known = this.grants.get(user)
    if (known !== undefined) return known
    const all = user.roles.flatMap((name) => this.roles.get(name)?.permissions ?? [])
    const without = (other: Permission["access"]) =>
      merge(all.filter(({ access }) => access !== other).map(({ range }) => range))
    const grants = { read: without("write"), write: without("read") }
    // Many users can have a role with many permissions.
    if (this.grants.size === maxCachedUsers) this.grants.clear()
    this.grants.set(user, grants)
    return grants
  }
}

const maxCachedUsers = 256

export const initial = new AuthState({ revision: 1, secret: null, users: [], roles: [] }, new Uint8Array(0))

export const { encode } = codec

/** Throws a `SchemaError` if the bytes are invalid. */
export const decode = (bytes: Uint8Array): AuthState => {
  if (bytes.byteLength === 0) return initial
  const copy = new Uint8Array(bytes)
  return new AuthState(codec.decode(copy), copy)
}

/** Whether a range that ends at `to` ends at or after `end`. */
const reaches = (to: string | null, end: string | null): boolean =>
  to === null || (end !== null && KeyText.compare(to, end) >= 0)

const merge = (ranges: ReadonlyArray<Bounds>): Ranges => {
  const merged: Array<Bounds> = []
  for (const range of ranges.toSorted((one, other) => KeyText.compare(one.from, other.from))) {
    const last = merged.at(-1)
    if (last === undefined || !reaches(last.to, range.from)) merged.push(range)
    else if (!reaches(last.to, range.to)) merged[merged.length - 1] = { from: last.from, to: range.to }
  }
  return merged
}

/** Whether all of a range is in `ranges`. */
export const covers = (ranges: Ranges, range: Bounds): boolean => {
  // No key is empty, so etcd's "\0" is the first one.
  const from = range.from === "" ? "\0" : range.from
  let [low, high] = [0, ranges.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (KeyText.compare(ranges[middle]!.from, from) <= 0) low = middle + 1
    else high = middle
  }
  const found = ranges[low - 1]
  return found !== undefined && reaches(found.to, range.to) && reaches(found.to, from)
}
