/**
 * What a state on disk stores with each commit, so that the node can continue from it: all that a snapshot has, except the
 * state machine's bytes.
 */
import * as Bytes from "effect/Bytes"
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../BinaryCodec.ts"
import { StoreId } from "../model/ClusterIdentity.ts"
import { type MachineSnapshot, SnapshotMeta } from "../model/Snapshot.ts"

export interface Position {
  readonly meta: SnapshotMeta
  /** The encoded table of sessions; empty if there are none. */
  readonly sessions: Uint8Array
}

/** With the store whose log it refers to. */
interface Stored extends Position {
  readonly storeId: StoreId
}

/** The metadata is JSON, as in snapshots, so that a later release can add fields. */
export const codec: BinaryCodec.BinaryCodec<Stored> = BinaryCodec.fromSchema(
  Schema.Struct({
    storeId: StoreId,
    meta: Schema.fromJsonString(Schema.toCodecJson(SnapshotMeta)),
    sessions: Schema.Uint8Array
  })
)

/** The position in a snapshot of a replica whose state is on disk. Its chunks are only the sessions. */
export const ofSnapshot = ({ meta, chunks }: MachineSnapshot): Position => ({
  meta,
  sessions: Bytes.concat(Array.from(chunks))
})
