/**
 * What all reasons of a `RaftError` have in common, and their base classes.
 *
 * Inside a node and on the wire, a failure is one specific _reason_, such as `StorageFailure`. Raft defines
 * only the reasons that it creates itself. Its _application_, the code that applies the committed entries,
 * defines further reasons, which Raft passes through without inspecting them.
 *
 * Reasons that callers handle in the same way belong to a _group_, such as `NodeStopped`. Before a reason
 * reaches a caller, `RaftError.ts` wraps it in its group.
 */
import type { YieldableError } from "effect/Cause"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"

/**
 * Whether a command may have taken effect. With `none`, it has not and never will. With `unknown`, it may
 * have taken effect, or may still do so.
 *
 * @since 0.1.0
 * @category models
 */
export type Outcome = "none" | "unknown"

/** What every reason tells its caller. These are not Schema fields, so they are not sent with the reason. */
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

/** A `Schema.TaggedError` class whose instances have the `Traits`. */
type Class<Self, Tag extends string, Fields extends Schema.Struct.Fields, Group> = Schema.Class<
  Self,
  Schema.TaggedStruct<Tag, Fields>,
  YieldableError & Traits<Group>
>

/**
 * Creates a family of reasons that share a group and a default for `isRetryable`. The result is used like
 * `Schema.TaggedError`:
 *
 *     class NotLeader extends Temporary<NotLeader>()("NotLeader", { leader: Schema.NullOr(NodeId) }) {}
 *
 * By default a reason claims that the call had no effect, so a subclass that cannot guarantee this must
 * override `outcome`.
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
    // The defaults are on the prototype, so that a subclass can override them with getters.
    Object.defineProperties(Base.prototype, {
      outcome: { value: "none", writable: true },
      isRetryable: { value: isRetryable },
      group: { value: group }
    })
    return Base
  }

/** The base of reasons after which the same call may succeed later or on another node. */
export const Temporary = makeBase(undefined, { isRetryable: true })

/** The base of reasons after which the same call would fail again. */
export const Permanent = makeBase(undefined, { isRetryable: false })

/** The base of reasons that the caller has to fix by correcting its call. */
export const Invalid = makeBase("InvalidInput", { isRetryable: false })

/**
 * The base of the reasons why a node has stopped. They are retryable, because another node may serve the
 * call.
 */
export const Stop = makeBase("NodeStopped", { isRetryable: true })

/** Any reason why a node has stopped, whether Raft or its application defines it. */
export interface Stop extends Reason<"NodeStopped"> {
  /**
   * True if the node stops while it is starting, and its layer fails with this reason. Whoever builds the
   * layer then reports the failure, so the node does not log it as well.
   */
  readonly failsStart?: boolean
}

export const isStop = (value: unknown): value is Stop =>
  Predicate.hasProperty(value, "group") && value.group === "NodeStopped"
