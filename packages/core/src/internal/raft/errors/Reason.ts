/**
 * What all reasons of a `RaftError` have in common, and their base classes.
 *
 * Inside a node and on the wire, a failure is one specific reason, such as `StorageFailure`. Raft defines
 * only the reasons that it creates itself, and passes the application's through without inspecting them.
 * `RaftError.ts` sorts them into groups for a caller.
 */
import type { YieldableError } from "effect/Cause"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"

/**
 * Whether a command may have taken effect. `none`: it has not and will not. `unknown`: it may have, or may
 * still.
 *
 * @since 0.1.0
 * @category models
 */
export type Outcome = "none" | "unknown"

export interface Traits<Group> {
  /** Whether the command may have taken effect. */
  readonly outcome: Outcome
  /** Whether the same call may succeed later or on another node. */
  readonly isRetryable: boolean
  /** The tag of the group that wraps this reason as its `cause`, if it belongs to one. */
  readonly group: Group
}

/** Why a call failed or a node stopped. Both Raft and its application define reasons. */
export interface Reason<Group = string | undefined> extends Traits<Group> {
  readonly _tag: string
  readonly message: string
  readonly cause?: unknown
}

type Class<Self, Tag extends string, Fields extends Schema.Struct.Fields, Group> = Schema.Class<
  Self,
  Schema.TaggedStruct<Tag, Fields>,
  YieldableError & Traits<Group>
>

/**
 * Creates a base class that is used like `Schema.TaggedError`. By default a reason claims that the call had
 * no effect, so a subclass that cannot guarantee this must override `outcome`.
 */
export const makeBase =
  <const Group extends string | undefined>(
    group: Group,
    { isRetryable }: { readonly isRetryable: boolean }
  ) =>
  <Self>() =>
  <Tag extends string, const Fields extends Schema.Struct.Fields>(
    tag: Tag,
    fields: Fields
  ): Class<Self, Tag, Fields, Group> => {
    const Base = Schema.TaggedError<Self, Traits<Group>>()(tag, fields) as Class<Self, Tag, Fields, Group>
    Object.defineProperties(Base.prototype, {
      outcome: { value: "none", writable: true },
      isRetryable: { value: isRetryable },
      group: { value: group }
    })
    return Base
  }

/** The same call may succeed later or on another node. */
export const Temporary = makeBase(undefined, { isRetryable: true })

/** The same call would fail again. */
export const Permanent = makeBase(undefined, { isRetryable: false })

/** The caller has to correct its call. */
export const Invalid = makeBase("InvalidInput", { isRetryable: false })

/** A node has stopped. Its calls are retryable, because another node may serve them. */
export const Stop = makeBase("NodeStopped", { isRetryable: true })

export interface Stop extends Reason<"NodeStopped"> {
  /** The node's layer fails with this reason, and its caller reports it, so the node does not log it. */
  readonly failsStart?: boolean
}

export const isStop = (value: unknown): value is Stop =>
  Predicate.hasProperty(value, "group") && value.group === "NodeStopped"
