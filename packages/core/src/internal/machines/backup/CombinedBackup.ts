/**
 * Combines two backups into one, so that `effect-raft import` can start a cluster from an etcd and a SQLite
 * file together. The result fails as soon as either backup turns out to be damaged.
 */
import * as Stream from "effect/Stream"
import * as Sections from "../model/Sections.ts"
import { type Backup, encode } from "./BackupFormat.ts"

/**
 * Returns the bytes of a backup that has the state machines of both backups. `inMemory` must have exactly
 * one, and `database` must be an imported SQLite file.
 *
 * The log index and the clock are those of `inMemory`, whose state may depend on them, as the revisions and
 * leases of the key-value store do. An imported database depends on neither.
 */
export const combine = <E>(inMemory: Backup<E>, database: Backup<E>): Backup<E>["contents"] => {
  // The estimate covers only the first backup.
  const { estimatedBytes: _, snapshot, ...origin } = inMemory.header
  const machines = [...(snapshot.machines ?? []), ...(database.header.snapshot.machines ?? [])]

  // Only the last section of a snapshot has no frames (see `Sections`), so the first one now needs them. A
  // backup has no empty chunk, whose frame would end the section early.
  const frames = Stream.flatMap(inMemory.contents, (chunk) =>
    Stream.make(Sections.encodeLength(chunk.byteLength), chunk)
  )
  const contents = frames.pipe(
    Stream.concat(Stream.succeed(Sections.encodeLength(0))),
    Stream.concat(database.contents)
  )
  return encode({ ...origin, snapshot: { ...snapshot, machines } }, contents)
}
