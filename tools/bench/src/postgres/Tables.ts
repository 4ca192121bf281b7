/**
 * The tables and rows of both subjects: those of pgbench, a part of TPC-C, and notes for the live queries.
 */

/** A node accepts 10,000 sockets, and in a reconnect it has the old and the new ones. */
export const maxSubscribers = 5000

export const fullSizes = {
  accounts: 100_000,
  // pgbench would have one branch for so many accounts, and its row lock would decide the result.
  branches: 100,
  tellersPerBranch: 10,
  warehouses: 10,
  districts: 100,
  customersPerDistrict: 300,
  items: 10_000,
  linesPerOrder: 5,
  // Each subscriber watches the notes of one owner. As many owners again are never watched.
  watchedOwners: maxSubscribers,
  notesPerOwner: 10
}
export type Sizes = typeof fullSizes

export const quickSizes = (watchedOwners: number): Sizes => ({
  ...fullSizes,
  accounts: 1000,
  customersPerDistrict: 3,
  items: 100,
  watchedOwners
})

export const create = (dialect: "sqlite" | "postgres"): string => {
  const serial = dialect === "sqlite" ? "INTEGER" : "SERIAL"
  const clustered = dialect === "sqlite" ? "WITHOUT ROWID" : ""
  return `
  CREATE TABLE branches (bid INTEGER PRIMARY KEY, bbalance INTEGER, filler TEXT);
  CREATE TABLE tellers (tid INTEGER PRIMARY KEY, bid INTEGER, tbalance INTEGER, filler TEXT);
  CREATE TABLE accounts (aid INTEGER PRIMARY KEY, bid INTEGER, abalance INTEGER, filler TEXT);
  CREATE TABLE history (tid INTEGER, bid INTEGER, aid INTEGER, delta INTEGER, mtime TIMESTAMP);
  CREATE TABLE warehouses (w INTEGER PRIMARY KEY, tax INTEGER);
  CREATE TABLE districts (d INTEGER PRIMARY KEY, tax INTEGER, next_order INTEGER);
  CREATE TABLE customers (c INTEGER PRIMARY KEY, discount INTEGER, name TEXT);
  CREATE TABLE items (i INTEGER PRIMARY KEY, price INTEGER, name TEXT);
  CREATE TABLE stock (w INTEGER, i INTEGER, quantity INTEGER, sold INTEGER, info TEXT, PRIMARY KEY (w, i)) ${clustered};
  CREATE TABLE orders (d INTEGER, o INTEGER, c INTEGER, placed TIMESTAMP, PRIMARY KEY (d, o)) ${clustered};
  CREATE TABLE new_orders (d INTEGER, o INTEGER, PRIMARY KEY (d, o)) ${clustered};
  CREATE TABLE lines (d INTEGER, o INTEGER, i INTEGER, quantity INTEGER, amount INTEGER, info TEXT, PRIMARY KEY (d, o, i)) ${clustered};
  CREATE TABLE signups (id ${serial} PRIMARY KEY, email TEXT);
  CREATE TABLE notes (owner INTEGER, slot INTEGER, version INTEGER, body TEXT, PRIMARY KEY (owner, slot)) ${clustered}`
}

const rowsPerStatement = 5000

/** `columns` are expressions of `n`, the number of the row from 0. */
const fill = (table: string, rows: number, columns: string): ReadonlyArray<string> =>
  Array.from({ length: Math.ceil(rows / rowsPerStatement) }, (_, part) => {
    const first = part * rowsPerStatement
    const last = Math.min(rows, first + rowsPerStatement) - 1
    return `WITH RECURSIVE numbers(n) AS (SELECT ${first} UNION ALL SELECT n + 1 FROM numbers WHERE n < ${last})
      INSERT INTO ${table} SELECT ${columns} FROM numbers`
  })

const filler = `'${"x".repeat(84)}'`
const info = `'${"y".repeat(24)}'`

/** The statements that insert the initial rows, in both dialects. */
export const makeSeeds = (sizes: Sizes) => [
  ...fill("branches", sizes.branches, `n, 0, ${filler}`),
  ...fill(
    "tellers",
    sizes.branches * sizes.tellersPerBranch,
    `n, n / ${sizes.tellersPerBranch}, 0, ${filler}`
  ),
  ...fill("accounts", sizes.accounts, `n, n / ${sizes.accounts / sizes.branches}, 0, ${filler}`),
  ...fill("warehouses", sizes.warehouses, "n, 7"),
  ...fill("districts", sizes.districts, "n, 3, 0"),
  ...fill("customers", sizes.districts * sizes.customersPerDistrict, "n, n % 10, 'customer ' || n"),
  ...fill("items", sizes.items, "n, 100 + n % 900, 'item ' || n"),
  ...fill("stock", sizes.warehouses * sizes.items, `n / ${sizes.items}, n % ${sizes.items}, 50, 0, ${info}`),
  ...fill(
    "notes",
    2 * sizes.watchedOwners * sizes.notesPerOwner,
    `n / ${sizes.notesPerOwner}, n % ${sizes.notesPerOwner}, 0, 'note ' || n`
  )
]

/** What an order costs with the tax, discounts and prices of `makeSeeds`. */
export const computeTotal = (
  customer: number,
  lines: ReadonlyArray<{ readonly i: number; readonly quantity: number }>
): number =>
  lines.reduce((total, { i, quantity }) => total + (100 + (i % 900)) * quantity, 7 - (customer % 10))

/** TPC-C's rule: stock that would fall below 10 is refilled. */
export const takeFromStock = (stock: number, quantity: number): number =>
  stock - quantity + (stock < quantity + 10 ? 91 : 0)

/**
 * Counts the transfers, orders and signups. `balanced` is 1 if each of them has changed all of its tables.
 */
export const audit = `SELECT
  CAST((SELECT count(*) FROM history) + (SELECT count(*) FROM orders) + (SELECT count(*) FROM signups) AS INTEGER) AS writes,
  CAST(
    (SELECT sum(bbalance) FROM branches) = (SELECT sum(abalance) FROM accounts) AND
    (SELECT sum(bbalance) FROM branches) = (SELECT sum(tbalance) FROM tellers) AND
    (SELECT sum(bbalance) FROM branches) = (SELECT coalesce(sum(delta), 0) FROM history) AND
    (SELECT sum(next_order) FROM districts) = (SELECT count(*) FROM new_orders) AND
    (SELECT sum(sold) FROM stock) = (SELECT coalesce(sum(quantity), 0) FROM lines)
  AS INTEGER) AS balanced`

/**
 * Only PostgreSQL needs it, because a node keeps the keys itself. The index is for their expiry, which no run
 * lasts long enough for.
 */
export const keys = `
  CREATE TABLE idempotency_keys (owner TEXT, key TEXT, reply INTEGER, created TIMESTAMP, PRIMARY KEY (owner, key));
  CREATE INDEX ON idempotency_keys (created)`

/** The transactions of `PostgresProcess.ts` as stored functions, which take one round trip. */
export const functions = `
  CREATE FUNCTION transfer(a int, t int, b int, amount int) RETURNS int LANGUAGE plpgsql AS $$
  DECLARE balance int;
  BEGIN
    UPDATE accounts SET abalance = abalance + amount WHERE aid = a;
    SELECT abalance INTO balance FROM accounts WHERE aid = a;
    UPDATE tellers SET tbalance = tbalance + amount WHERE tid = t;
    UPDATE branches SET bbalance = bbalance + amount WHERE bid = b;
    INSERT INTO history VALUES (t, b, a, amount, CURRENT_TIMESTAMP);
    RETURN balance;
  END $$;
  CREATE FUNCTION new_order(pw int, pd int, pc int, ids int[], counts int[], OUT o int, OUT total int) LANGUAGE plpgsql AS $$
  DECLARE rate int; rebate int; label text; cost int; held int; detail text;
  BEGIN
    SELECT tax INTO rate FROM warehouses WHERE w = pw;
    SELECT discount, name INTO rebate, label FROM customers WHERE c = pc;
    UPDATE districts SET next_order = next_order + 1 WHERE d = pd RETURNING next_order INTO o;
    INSERT INTO orders VALUES (pd, o, pc, CURRENT_TIMESTAMP);
    INSERT INTO new_orders VALUES (pd, o);
    total := rate - rebate;
    FOR n IN 1 .. cardinality(ids) LOOP
      SELECT price, name INTO cost, label FROM items WHERE i = ids[n];
      SELECT quantity, info INTO held, detail FROM stock WHERE w = pw AND i = ids[n] FOR UPDATE;
      UPDATE stock SET quantity = held - counts[n] + CASE WHEN held < counts[n] + 10 THEN 91 ELSE 0 END,
        sold = sold + counts[n] WHERE w = pw AND i = ids[n];
      INSERT INTO lines VALUES (pd, o, ids[n], counts[n], cost * counts[n], detail);
      total := total + cost * counts[n];
    END LOOP;
  END $$`
