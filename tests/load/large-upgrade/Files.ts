/**
 * The state machine of `large-upgrade.faults.test.ts`, in two versions. It holds the metadata of a file
 * system, by file id. The second version adds a field to every file, so its migration has to rebuild the
 * whole state.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"

/** The payload of `Add` in both versions. A test sets the size of the state with `count` and `nameLength`. */
const payload = { firstId: Schema.Int, count: Schema.Int, nameLength: Schema.Int }

/**
 * Makes `count` files with consecutive ids. The names are decoded from Buffers, so that each takes its full
 * length in the heap, as in a real state.
 */
const makeFiles = ({ count, firstId, nameLength }: Schema.Struct.Type<typeof payload>) =>
  Array.from({ length: count }, (_, offset) => {
    const id = firstId + offset
    return { id, name: Buffer.alloc(nameLength, `${id}/`).toString("latin1") }
  })

/** Version 0, in which a file has only a name. */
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

/**
 * How long `migrate` blocks the event loop, on top of its own work. A test sets it to imitate a slow
 * migration.
 */
const blockMillis = Number(process.env["BLOCK_MILLIS"] ?? 0)

/** Version 1, which adds the field `copies`. Its value does not matter. */
export class Files extends StateMachine.Service<Files>()("test/Files", {
  previous: FilesV0,
  state: Schema.HashMap(Schema.Int, Schema.Struct({ name: Schema.String, copies: Schema.Int })),
  migrate: (files) => {
    // This is a synchronous sleep, because nobody ever notifies the new buffer.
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
