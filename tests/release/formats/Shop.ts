/**
 * The application whose files `ShopRecording.ts` records for each release, and with which
 * `files.process.test.ts` reads them again. It has two state machines: `Shop` sells seats in SQLite, and
 * `Venue` lists them in memory. Its commands are chosen to leave many different things in the log, and not to
 * make a sensible shop.
 *
 * It resembles the application template but does not import it, because the template may change. Recordings
 * depend on the migrations and Schemas here, and on the venue's handler, so only add to them.
 */
import { Caller, type RaftConfig, RaftNode, RaftTransport, StateMachine } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { FileStorage } from "@effect-raft/storage-file"
import { Cron, Effect, Layer, Schedule, Schema } from "effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"

/** The path of this file, for the `--module` flag of `effect-raft archive export`. */
export const modulePath = import.meta.filename

class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", { guest: Schema.String }) {}

/** The second one uses random numbers and the time, which a replay must reproduce. */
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

/** Defines the shop with only the first `migrationCount` migrations. */
const defineShop = (migrationCount: number) =>
  SqlMachine.Service<"Shop">()("tickets/Shop", {
    migrations: migrations.slice(0, migrationCount),
    jobs: { Pay: { payload: order, onFailure: "Cancel" }, Mail: { payload: order } },
    // On the day of the recording, this is 01:30 UTC.
    crons: { nightly: { cron: Cron.parseUnsafe("30 2 * * *", "Europe/Berlin"), run: "Report" } },
    commands: {
      /** Reserves a seat for the caller, and sets a timer that releases it. */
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
      /** Places an order, cancels the seat's timer, and schedules two jobs. Returns the order's id. */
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
       * Pins the order in which a statement visits rows, because that decides which row gets which random
       * number. The priorities are not in the order of the ids. With the node's triggers, the UPDATE visits
       * the rows by id; without them, it would follow the index on `priority`.
       */
      DrawLots: {
        payload: { above: Schema.Int },
        apply: (sql, { above }) => {
          for (const step of [3, 1, 4, 2]) sql.run`INSERT INTO waitlist (priority) VALUES (${above + step})`
          // A read is not logged, so a replay has to skip the random number that this one uses up.
          sql.get`SELECT random() % 2`
          sql.run`UPDATE waitlist SET lot = random() % 1000 WHERE priority > ${above}`
        }
      },
      /**
       * Writes each type of value. Then it runs a statement that fails halfway: its second row has a rowid
       * that is taken, and `OR FAIL` keeps the first row.
       */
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
      /**
       * Inserts more than the 2,000 rows that a digest hashes at once. From then on the database is
       * _scrubbed_: nodes hash it slice by slice, and store the running hash in it.
       */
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
      /** The contents of all tables, with one line of text for each row. Vouchers are only counted. */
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

export const Shop = defineShop(migrations.length)

/** The shop as it was before its second migration was added. */
export const ShopBeforeMigration = defineShop(1)

/** Enough that a snapshot spreads even one block over several frames (see `LargeState.ts`). */
const seatsPerBlock = 700

/** A list of seats, which are added in blocks such as "A". */
export class Venue extends StateMachine.Service<Venue>()("tickets/Venue", {
  state: Schema.Struct({ seats: Schema.Array(Schema.Struct({ block: Schema.String, number: Schema.Int })) }),
  initial: { seats: [] },
  commands: {
    AddBlock: {
      allow: () => true,
      payload: { block: Schema.String },
      success: Schema.Int,
      apply: (state, { block }) => {
        const added = Array.from({ length: seatsPerBlock }, (_, number) => ({ block, number }))
        const seats = state.seats.concat(added)
        return { state: { seats }, success: seats.length }
      }
    }
  }
}) {}

/** The only member of the cluster. Its transport is in memory, so nothing listens at this address. */
export const member = { id: "n1", address: "127.0.0.1:7001" }

/**
 * A node with both state machines, and real files. Its segments are small, so that the log has several.
 */
export const layer = (directory: string, config: RaftConfig.RaftConfig = {}, shop = Shop) =>
  StateMachine.layer([shop, Venue], {
    nodeId: member.id,
    members: { [member.id]: member.address },
    config: { ...LongTimeouts.soleConfig, ...config }
  }).pipe(Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory, segmentBytes: 4096 })]))

/** Repeats `read` until its result satisfies `isDone`, and returns that result. */
export const waitUntil = <A, E, R>(read: Effect.Effect<A, E, R>, isDone: (value: A) => boolean) =>
  Effect.repeat(read, { until: (value) => isDone(value), schedule: Schedule.spaced("10 millis") })

/** Makes the calls of an effect on behalf of the web user "ann". */
export const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))

/**
 * Makes three calls with idempotency keys, and returns their replies. The first call tries to hold seat 3 of
 * the block, which must be taken when the recording is made, and is released afterwards.
 *
 * A test repeats the calls, and gets the same replies only if the keys have survived. Otherwise the hold
 * would succeed, the order would get a new id, and the venue would grow again.
 */
export const callWithKeys = Effect.fnUntraced(function* (block: string) {
  const shop = yield* Shop
  const venue = yield* Venue
  const withKey = (name: string) => ({ idempotencyKey: `${name}-in-block-${block}` })
  const error = yield* Effect.flip(shop.Hold({ seat: `${block}3`, hours: 1 }, withKey("hold")))
  if (error._tag !== "SeatTaken") return yield* error
  const orderId = yield* shop.Checkout({ seat: `${block}1` }, withKey("checkout"))
  const seats = yield* venue.AddBlock({ block }, withKey("seats"))
  return { refusedFor: error.guest, orderId, seats }
}, asAnn)

/**
 * Reads what tests compare with a recording: the rows, the number of seats, and the timers, jobs and crons.
 */
export const contents = Effect.all({
  rows: Shop.use((shop) => shop.Rows()),
  venueSeats: Venue.use((venue) => Effect.map(venue.state(), ({ seats }) => seats.length)),
  scheduled: RaftNode.RaftNode.use((node) => node.scheduled())
}).pipe(Caller.asServer)
