/**
 * Picks one state machine's state out of the bytes of a backup or a snapshot, as they stream by.
 *
 * A snapshot has one section for each state machine (see `Sections`). A section begins with the machine's
 * _tables_, which are its sessions and its schedule, and the rest of it is the state.
 */
import * as Stream from "effect/Stream"
import * as Sections from "../model/Sections.ts"
import type { SnapshotMeta } from "../model/SnapshotMeta.ts"
import type { Backup } from "./BackupFormat.ts"

/**
 * The bytes of one state machine's state in a backup, in the format of its Structure's `snapshot`. The stream
 * is empty if the backup lacks that machine. Either way, it reads and verifies all of `contents`.
 */
export const stateBytes = <E>({ contents, header }: Backup<E>, machine: string): Backup<E>["contents"] =>
  selectState(contents, header.snapshot, machine)

/** Like {@link stateBytes}, for the chunks of any snapshot. */
export const selectState = <E, R>(
  contents: Stream.Stream<Uint8Array, E, R>,
  meta: SnapshotMeta,
  machine: string
) =>
  Stream.suspend(() => {
    const sections = meta.machines ?? []
    const wantedIndex = sections.findIndex(({ name }) => name === machine)
    const wanted = sections[wantedIndex]
    let tableBytesToSkip = (wanted?.sessionBytes ?? 0) + (wanted?.scheduleBytes ?? 0)
    /** The pieces of the state that the splitter has found in the current chunk. */
    let pieces: Array<Uint8Array> = []
    const splitter = new Sections.Splitter(Math.max(1, sections.length), (sectionIndex, bytes) => {
      if (sectionIndex !== wantedIndex) return
      pieces.push(bytes.subarray(tableBytesToSkip))
      tableBytesToSkip = Math.max(0, tableBytesToSkip - bytes.byteLength)
    })
    return Stream.flatMap(contents, (chunk) => {
      pieces = []
      splitter.add(chunk)
      return Stream.fromArray(pieces)
    })
  })
