/**
 * The application whose files are recorded: a shop in SQLite, and its venue in memory.
 *
 * It does not import the template, which may change. Recordings depend on the migrations and Schemas here,
 * and on the venue's handler, so only add to them.
 */
import { Caller, type RaftConfig, RaftNode, RaftTransport, StateMachine } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { FileStorage } from "@effect-raft/storage-file"
import { Cron, Effect, Layer, Schedule, Schema } from "effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"

export const modulePath = import.meta.filename

class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", { guest: Schema.String }) {}

const migrations = [
  `CREATE TABLE seats (seat TEXT PRIMARY KEY, guest TEXT NOT NULL) STRICT, WITHOUT ROWID;
   CREATE TABLE orders (id INTEGER PRIMARY KEY, seat TEXT, status TEXT, code BLOB, placed TEXT DEFAULT CURRENT_TIMESTAMP);
   CREATE TABLE waitlist (id INTEGER PRIMARY KEY, priority INTEGER, lot INTEGER);
   CREATE INDEX waitlist_priority ON waitlist (priority);
   CREATE TABLE notes (value);
   CREATE TABLE vouchers (id INTEGER PRIMARY KEY)`,
  `ALTER TABLE orders ADD pin INTEGER;
   UPDATE orders SET pin = random() % 10000;
   UPDATE waitlist SET lot = random() % 1000 WHERE priority > 0;
   INSERT INTO notes VALUES ('migrated at ' || datetime('now', 'subsec'))`
]

const seat = { seat: Schema.String }
const order = { orderId: Schema.Int }

const define = (migrationCount: number) =>
  SqlMachine.Service<"Shop">()("tickets/Shop", {
    migrations: migrations.slice(0, migrationCount),
    jobs: { Pay: { payload: order, onFailure: "Cancel" }, Mail: { payload: order } },
    crons: { nightly: { cron: Cron.parseUnsafe("30 2 * * *", "Europe/Berlin"), run: "Report" } },
    commands: {
      Hold: {
        allow: () => true,
        payload: { ...seat, hours: Schema.Int },
        error: SeatTaken,
        apply: (sql, { hours, seat }, meta) => {
          const holder = sql.get<{ guest: string }>`SELECT guest FROM seats WHERE seat = ${seat}`
          if (holder !== undefined) return { error: new SeatTaken(holder) }
          sql.run`INSERT INTO seats VALUES (${seat}, ${meta.caller.id})`
          meta.schedule("Release", { seat }, { after: `${hours} hours`, key: `hold ${seat}` })
          return undefined
        }
      },
      Release: {
        payload: seat,
        apply: (sql, { seat }) => {
          sql.run`DELETE FROM seats WHERE seat = ${seat}`
        }
      },
      Checkout: {
        allow: () => true,
        payload: seat,
        success: Schema.Int,
        apply: (sql, { seat }, meta) => {
          const { id } = sql.get<{ id: number }>`
            INSERT INTO orders (seat, status, code) VALUES (${seat}, 'paying', randomblob(12)) RETURNING id`!
          meta.cancel(`hold ${seat}`)
          meta.schedule("Pay", { orderId: id })
          meta.schedule("Mail", { orderId: id })
          return { success: id }
        }
      },
      Cancel: {
        payload: order,
        apply: (sql, { orderId }) => {
          sql.run`UPDATE orders SET status = 'failed' WHERE id = ${orderId}`
        }
      },
      Report: {
        apply: (sql) => {
          sql.run`INSERT INTO notes VALUES ('report of ' || date('now'))`
        }
      },
      /**
       * The UPDATE visits rows in the order of their ids because of the node's triggers, and would otherwise
       * follow the index.
       */
      DrawLots: {
        payload: { above: Schema.Int },
        apply: (sql, { above }) => {
          for (const step of [3, 1, 4, 2]) sql.run`INSERT INTO waitlist (priority) VALUES (${above + step})`
          // A read is not logged, but the random number that it takes is skipped in a replay.
          sql.get`SELECT random() % 2`
          sql.run`UPDATE waitlist SET lot = random() % 1000 WHERE priority > ${above}`
        }
      },
      /** Writes each type of value, and a statement that keeps a row although it violates a constraint. */
      WriteNotes: {
        apply: (sql) => {
          for (const value of [null, 300, -7, 2n ** 62n, 0.25, "Köln 🎫", Uint8Array.of(0, 255)])
            sql.run`INSERT INTO notes VALUES (${value})`
          try {
            sql.run`INSERT OR FAIL INTO notes (rowid, value) VALUES (NULL, 'kept'), (1, 'refused')`
          } catch {
            sql.run`INSERT INTO notes VALUES (unixepoch('subsec'))`
          }
        }
      },
      /** More rows than one digest reads, so that the database is scrubbed from then on. */
      PrintVouchers: {
        apply: (sql) => {
          sql.run`
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2100) INSERT INTO vouchers SELECT i FROM n`
        }
      },
      Crash: {
        apply: (): void => {
          throw new Error("a bug in a handler")
        }
      }
    },
    queries: {
      Rows: {
        success: Schema.Array(Schema.String),
        read: (sql) =>
          [
            sql.all`SELECT 'seat', seat, guest FROM seats ORDER BY seat`,
            sql.all`SELECT 'order', id, seat, status, hex(code), placed, pin FROM orders ORDER BY id`,
            sql.all`SELECT 'waitlist', id, priority, lot FROM waitlist ORDER BY id`,
            sql.all`SELECT 'note', quote(value) FROM notes ORDER BY rowid`,
            sql.all`SELECT 'vouchers', count(*) FROM vouchers`
          ].flatMap((rows) => rows.map((row) => Object.values(row).join(" ")))
      }
    }
  })

export const Shop = define(migrations.length)

export const ShopBeforeMigration = define(1)

/** One block makes its state too large for a single frame. */
export class Venue extends StateMachine.Service<Venue>()("tickets/Venue", {
  state: Schema.Struct({ seats: Schema.Array(Schema.Struct({ block: Schema.String, number: Schema.Int })) }),
  initial: { seats: [] },
  commands: {
    AddBlock: {
      allow: () => true,
      payload: { block: Schema.String },
      success: Schema.Int,
      apply: (state, { block }) => {
        const seats = state.seats.concat(Array.from({ length: 700 }, (_, number) => ({ block, number })))
        return { state: { seats }, success: seats.length }
      }
    }
  }
}) {}

export const member = { id: "n1", address: "127.0.0.1:7001" }

export const layer = (directory: string, config: RaftConfig.RaftConfig = {}, shop = Shop) =>
  StateMachine.layer([shop, Venue], {
    nodeId: member.id,
    members: { [member.id]: member.address },
    config: { ...LongTimeouts.soleConfig, ...config }
  }).pipe(Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory, segmentBytes: 4096 })]))

export const waitUntil = <A, E, R>(read: Effect.Effect<A, E, R>, isDone: (value: A) => boolean) =>
  Effect.repeat(read, { until: (value) => isDone(value), schedule: Schedule.spaced("10 millis") })

export const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))

/** Calls with idempotency keys, of which one fails. If they ran again, each would have another reply. */
export const callWithKeys = Effect.fnUntraced(function* (block: string) {
  const [shop, venue] = [yield* Shop, yield* Venue]
  const withKey = (name: string) => ({ idempotencyKey: `${name}-in-block-${block}` })
  const refused = yield* Effect.flip(shop.Hold({ seat: `${block}3`, hours: 1 }, withKey("hold")))
  return {
    refusedFor: refused._tag === "SeatTaken" ? refused.guest : yield* refused,
    orderId: yield* shop.Checkout({ seat: `${block}1` }, withKey("checkout")),
    seats: yield* venue.AddBlock({ block }, withKey("seats"))
  }
}, asAnn)

export const contents = Effect.all({
  rows: Shop.use((shop) => shop.Rows()),
  venueSeats: Venue.use((venue) => Effect.map(venue.state(), ({ seats }) => seats.length)),
  scheduled: RaftNode.RaftNode.use((node) => node.scheduled())
})
