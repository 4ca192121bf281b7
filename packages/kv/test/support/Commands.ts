/**
 * Generates random commands of the key-value state machine, for property tests.
 *
 * The commands draw from a few keys, lease ids and low revisions, so that they often meet the same key or
 * lease, and their conditions sometimes hold. Each is first generated from a Schema as a _draft_, which has
 * an array of numbers as its value, and is then converted.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import type { KvCommand } from "../../src/KvMachine.ts"
import { IfAbsent } from "../../src/internal/machine/KeyCommand.ts"
import * as LeaseCommand from "../../src/internal/machine/LeaseCommand.ts"

/** A put or a deletion of one key. */
export type KvWrite = Extract<KvCommand, { readonly _tag: "Put" | "Delete" }>

/** Some keys are not ASCII. The last one ends with the byte 0xff, and so is not even UTF-8. */
const FewKeys = Schema.Literals(["a", "b", "a/b", "ключ", "\u{1F511}", "a\udcff"])
const Revision = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 12 }))
const IfMatch = Schema.TaggedStruct("IfMatch", { revision: Revision })
const Value = Schema.Array(Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 255 })))

/** Its tag is called `op`, which tells it apart from the `Put` of an `OtherDraft`. */
const WriteDraft = Schema.Union([
  Schema.Struct({ op: Schema.Literal("Put"), key: FewKeys, value: Value }),
  Schema.Struct({
    op: Schema.Literal("Put"),
    key: FewKeys,
    value: Value,
    condition: Schema.Union([IfAbsent, IfMatch])
  }),
  Schema.Struct({ op: Schema.Literal("Delete"), key: FewKeys }),
  Schema.Struct({ op: Schema.Literal("Delete"), key: FewKeys, condition: IfMatch })
])

const toWrite = (draft: typeof WriteDraft.Type): KvWrite => {
  const condition = "condition" in draft ? { condition: draft.condition } : {}
  return draft.op === "Put"
    ? { _tag: "Put", key: draft.key, value: Uint8Array.from(draft.value), ...condition }
    : ({ _tag: "Delete", key: draft.key, ...condition } as KvWrite)
}

/** Generates a put or a deletion of one key, with or without a condition, and without a lease. */
export const write = Arbitrary.map(Arbitrary.schema(WriteDraft), toWrite)

/** The id that the store generates for a lease that is granted at log index 2. */
const generatedLeaseId = 0x7e00_0000_0000_0002n
/** A lease id is a signed 64-bit integer. These include a negative one and the largest. */
const FewLeases = Schema.Literals([1n, -2n, 2n ** 63n - 1n, generatedLeaseId])

/** A command for leases, a put with a lease, or a compaction. */
const OtherDraft = Schema.Union([
  Schema.TaggedStruct("LeaseGrant", { ttlMillis: LeaseCommand.TtlMillis, id: Schema.optionalKey(FewLeases) }),
  Schema.TaggedStruct("LeaseKeepAlive", { lease: FewLeases }),
  Schema.TaggedStruct("LeaseKeepAliveAll", { leases: Schema.Array(FewLeases) }),
  Schema.TaggedStruct("LeaseRevoke", { lease: FewLeases }),
  Schema.TaggedStruct("LeaseExpire", {}),
  Schema.TaggedStruct("Put", { key: FewKeys, value: Value, lease: FewLeases }),
  Schema.TaggedStruct("Compact", { revision: Revision })
])

/** Generates a write of one key, a command for leases, or a compaction. */
export const command = Arbitrary.map(
  Arbitrary.schema(Schema.Union([WriteDraft, OtherDraft])),
  (draft): KvCommand => {
    if ("op" in draft) return toWrite(draft)
    return draft._tag === "Put" ? { ...draft, value: Uint8Array.from(draft.value) } : draft
  }
)
