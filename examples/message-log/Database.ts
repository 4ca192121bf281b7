/** The few things that a partition needs of its storage engine, and how LevelDB does them. */
import { ClassicLevel } from "classic-level"
import { Context, Effect, Layer, Option, type Scope, Stream } from "effect"

export type Row = readonly [key: string, value: string]

export class Database extends Context.Service<
  Database,
  {
    readonly get: (key: string) => Effect.Effect<string | undefined>
    /** Writes all rows or none. A node that stops waits for that. */
    readonly write: (rows: ReadonlyArray<Row>) => Effect.Effect<void>
    /** Makes all writes durable. */
    readonly flush: Effect.Effect<void>
    readonly clear: Effect.Effect<void>
    /** All rows as they are now, however late the stream is read. */
    readonly pin: Effect.Effect<Stream.Stream<Row>, never, Scope.Scope>
    /** Roughly the size of all rows, before compression. */
    readonly sizeBytes: Effect.Effect<number>
  }
>()("message-log/Database") {}

const closing = <A extends { close(): Promise<void> }>(open: () => A) =>
  Effect.acquireRelease(Effect.sync(open), (resource) => Effect.promise(() => resource.close()))

export const layerLevel = (directory: string) =>
  Layer.effect(
    Database,
    Effect.gen(function* () {
      const db = yield* closing(() => new ClassicLevel(directory))
      yield* Effect.promise(() => db.open())
      return Database.of({
        get: (key) => Effect.promise(() => db.get(key)),
        // LevelDB cannot sync its earlier writes: it may have left them in a file that it has closed. So each
        // write is synced.
        write: (rows) =>
          Effect.promise(() =>
            db.batch(
              rows.map(([key, value]) => ({ type: "put", key, value })),
              { sync: true }
            )
          ).pipe(Effect.uninterruptible),
        flush: Effect.void,
        // The compaction makes the deletions durable, and frees their space.
        clear: Effect.promise(() => db.clear().then(() => db.compactRange("", "~"))),
        // An iterator reads from a snapshot, which LevelDB takes when the iterator is made.
        pin: Effect.map(
          closing(() => db.iterator({ highWaterMarkBytes: 256 * 1024 })),
          (iterator) =>
            Stream.paginate(0, () =>
              Effect.map(
                Effect.promise(() => iterator.nextv(1000)),
                (rows) => [rows, rows.length === 0 ? Option.none() : Option.some(0)]
              )
            )
        ),
        // LevelDB measures its compressed files, in which text takes about half its size.
        sizeBytes: Effect.promise(() => db.approximateSize("", "~").then((bytes) => 2 * bytes))
      })
    })
  )
