/**
 * Two versions of a file system's metadata. The second adds a field to every file, and is slow to migrate.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"

const payload = { firstId: Schema.Int, count: Schema.Int, nameLength: Schema.Int }

/** Makes `count` files with consecutive ids. Each name is a string of its own, as in a real state. */
const makeFiles = ({ count, firstId, nameLength }: Schema.Struct.Type<typeof payload>) =>
  Array.from({ length: count }, (_, offset) => {
    const id = firstId + offset
    return { id, name: Buffer.alloc(nameLength, `${id}/`).toString("latin1") }
  })

export class FilesV0 extends StateMachine.Service<FilesV0>()("test/Files", {
  state: Schema.HashMap(Schema.Int, Schema.Struct({ name: Schema.String })),
  initial: HashMap.empty(),
  commands: {
    Add: {
      payload,
      apply: (files, added) => ({
        state: HashMap.setMany(
          files,
          makeFiles(added).map(({ id, name }) => [id, { name }] as const)
        )
      })
    }
  }
}) {}

/** How long `migrate` blocks the event loop, on top of its own work. */
const blockMillis = Number(process.env["BLOCK_MILLIS"] ?? 0)

export class Files extends StateMachine.Service<Files>()("test/Files", {
  previous: FilesV0,
  state: Schema.HashMap(Schema.Int, Schema.Struct({ name: Schema.String, copies: Schema.Int })),
  migrate: (files) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMillis)
    return HashMap.map(files, (file) => ({ ...file, copies: 3 }))
  },
  commands: {
    Add: {
      payload,
      apply: (files, added) => ({
        state: HashMap.setMany(
          files,
          makeFiles(added).map(({ id, name }) => [id, { name, copies: 3 }] as const)
        )
      })
    }
  },
  queries: {
    /** Those of the given ids that no file has. */
    Missing: {
      payload: { ids: Schema.Array(Schema.Int) },
      success: Schema.Array(Schema.Int),
      read: (files, { ids }) => ids.filter((id) => !HashMap.has(files, id))
    },
    Count: { success: Schema.Int, read: (files) => HashMap.size(files) }
  }
}) {}
