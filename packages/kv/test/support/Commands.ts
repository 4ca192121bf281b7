/** Random commands. */
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import type { KvCommand } from "../../src/KvMachine.ts"
import { IfAbsent } from "../../src/internal/machine/KeyCommand.ts"
import * as LeaseCommand from "../../src/internal/machine/LeaseCommand.ts"

export type KvWrite = Extract<KvCommand, { readonly _tag: "Put" | "Delete" }>

// Few keys and low revisions, so that some conditions hold.
const FewKeys = Schema.Literals(["a", "b", "a/b", "ключ", "\u{1F511}", "a\udcff"])
const Revision = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 12 }))
const IfMatch = Schema.TaggedStruct("IfMatch", { revision: Revision })
const Value = Schema.Array(Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 255 })))
const Sketch = Schema.Union([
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

const toWrite = (sketch: typeof Sketch.Type): KvWrite => {
  const condition = "condition" in sketch ? { condition: sketch.condition } : {}
  return sketch.op === "Put"
    ? { _tag: "Put", key: sketch.key, value: Uint8Array.from(sketch.value), ...condition }
    : ({ _tag: "Delete", key: sketch.key, ...condition } as KvWrite)
}

/** A write of one key. */
export const write = Arbitrary.map(Arbitrary.schema(Sketch), toWrite)

const FewLeases = Schema.Literals([1n, -2n, 2n ** 63n - 1n, 0x7e00_0000_0000_0002n])
const LeaseSketch = Schema.Union([
  Schema.TaggedStruct("LeaseGrant", { ttlMillis: LeaseCommand.TtlMillis, id: Schema.optionalKey(FewLeases) }),
  Schema.TaggedStruct("LeaseKeepAlive", { lease: FewLeases }),
  Schema.TaggedStruct("LeaseRevoke", { lease: FewLeases }),
  Schema.TaggedStruct("LeaseExpire", {}),
  Schema.TaggedStruct("Put", { key: FewKeys, value: Value, lease: FewLeases }),
  Schema.TaggedStruct("Compact", { revision: Revision })
])
/** A write, a compaction or a command for leases. */
export const command = Arbitrary.map(
  Arbitrary.schema(Schema.Union([Sketch, LeaseSketch])),
  (sketch): KvCommand => {
    if ("op" in sketch) return toWrite(sketch)
    return sketch._tag === "Put" ? { ...sketch, value: Uint8Array.from(sketch.value) } : sketch
  }
)
