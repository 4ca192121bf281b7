/** A database as the state of a `StateMachine`. */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import * as Bytes from "effect/Bytes"
import { type Database, inMemory } from "./Database.ts"
import * as Digest from "./Digest.ts"

/** `scripts` has the first schema, and then the migration to each later version. */
export const make = (_scripts: ReadonlyArray<string>): StateMachine.Structure<Database> => ({
  snapshot: (database) => {
    database.commit()
    return [database.db.serialize()]
  },
  restore: () => {
    const pieces: Array<Uint8Array> = []
    return {
      add: (piece) => void pieces.push(piece.slice()),
      finish: () => inMemory([], Bytes.concat(pieces))
    }
  },
  digest: (database, index) => {
    const digest = Digest.at(database.db, index)
    return () => digest
  }
})
