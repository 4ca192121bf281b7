/**
 * The tables and initial rows for the comparison with PostgreSQL. Both sides have the same ones, in SQLite's
 * dialect or in PostgreSQL's. The tables and their short column names come from two standard benchmarks:
 *
 * - A transfer uses pgbench's `branches`, `tellers`, `accounts` and `history`. The ids of the first three are
 *   `bid`, `tid` and `aid`, and their balances are `bbalance`, `tbalance` and `abalance`.
 * - An order uses a part of TPC-C, from `warehouses` to `lines`. There, `w` is the id of a warehouse, `d` of
 *   a district, `c` of a customer and `i` of an item, and `o` is the number of an order in its district.
 *
 * Two tables are our own. `signups` gets a row for each background job. `notes` is read by the live queries:
 * each `owner` has several notes, which `slot` numbers from 0.
 */

/**
 * The most subscribers that a case may have. By default a node accepts 10,000 sockets, and during a reconnect
 * it may have both the old and the new socket of each subscriber.
 */
export const maxSubscribers = 5000

/** The amount of data in a real run. */
export const fullSizes = {
  accounts: 100_000,
  // pgbench would have a single branch for this many accounts. Every transfer in PostgreSQL would then wait
  // for the lock on that row, and we would measure little else.
  branches: 100,
  tellersPerBranch: 10,
  warehouses: 10,
  districts: 100,
  customersPerDistrict: 300,
  items: 10_000,
  linesPerOrder: 5,
  // Each subscriber watches the notes of one owner. The table has twice this many owners, so that writes
  // can also go to owners whom nobody watches.
  watchedOwners: maxSubscribers,
  notesPerOwner: 10
}
export type Sizes = typeof fullSizes

/** Less data, for `--quick`, which only shows that the benchmark works. */
export const quickSizes = (watchedOwners: number): Sizes => ({
  ...fullSizes,
  accounts: 1000,
  customersPerDistrict: 3,
  items: 100,
  watchedOwners
})

/** The statements that create the tables. */
export const create = (dialect: "sqlite" | "postgres"): string => {
  // The type with which a primary key numbers its rows by itself.
  const serial = dialect === "sqlite" ? "INTEGER" : "SERIAL"
  // Makes SQLite store the rows in the order of a composite primary key, without a separate index.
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

/** On effect-raft's side each statement is one command, so a large table is filled by several small ones. */
const rowsPerStatement = 5000

/**
 * Returns the statements that insert `rows` rows into a table. `columns` has an SQL expression for each
 * column, in which `n` is the number of the row, from 0.
 */
const fill = (table: string, rows: number, columns: string): ReadonlyArray<string> =>
  Array.from({ length: Math.ceil(rows / rowsPerStatement) }, (_, part) => {
    const first = part * rowsPerStatement
    const last = Math.min(rows, first + rowsPerStatement) - 1
    return `WITH RECURSIVE numbers(n) AS (SELECT ${first} UNION ALL SELECT n + 1 FROM numbers WHERE n < ${last})
      INSERT INTO ${table} SELECT ${columns} FROM numbers`
  })

// Texts that give the rows a realistic size. The lengths are those of pgbench's accounts and TPC-C's stock.
const filler = `'${"x".repeat(84)}'`
const info = `'${"y".repeat(24)}'`

// Taxes, discounts and prices follow simple rules, so that `computeTotal` can check an order's total.
const warehouseTax = 7
const discountLevels = 10
const minPrice = 100
const priceLevels = 900

/** The statements that insert the initial rows. They are valid in both dialects. */
export const makeSeeds = (sizes: Sizes) => [
  ...fill("branches", sizes.branches, `n, 0, ${filler}`),
  ...fill(
    "tellers",
    sizes.branches * sizes.tellersPerBranch,
    `n, n / ${sizes.tellersPerBranch}, 0, ${filler}`
  ),
  ...fill("accounts", sizes.accounts, `n, n / ${sizes.accounts / sizes.branches}, 0, ${filler}`),
  ...fill("warehouses", sizes.warehouses, `n, ${warehouseTax}`),
  ...fill("districts", sizes.districts, "n, 3, 0"),
  ...fill(
    "customers",
    sizes.districts * sizes.customersPerDistrict,
    `n, n % ${discountLevels}, 'customer ' || n`
  ),
  ...fill("items", sizes.items, `n, ${minPrice} + n % ${priceLevels}, 'item ' || n`),
  ...fill("stock", sizes.warehouses * sizes.items, `n / ${sizes.items}, n % ${sizes.items}, 50, 0, ${info}`),
  ...fill(
    "notes",
    2 * sizes.watchedOwners * sizes.notesPerOwner,
    `n / ${sizes.notesPerOwner}, n % ${sizes.notesPerOwner}, 0, 'note ' || n`
  )
]

/**
 * The total that a server must answer for an order, given the rows of `makeSeeds`. Unlike in TPC-C, the tax
 * and the discount are amounts, and not rates.
 */
export const computeTotal = (
  customer: number,
  lines: ReadonlyArray<{ readonly i: number; readonly quantity: number }>
): number => {
  const discount = customer % discountLevels
  let total = warehouseTax - discount
  for (const { i: item, quantity } of lines) {
    const price = minPrice + (item % priceLevels)
    total += price * quantity
  }
  return total
}

/** Returns the stock after a sale. By TPC-C's rule, a stock that would fall below 10 gets 91 more units. */
export const takeFromStock = (stock: number, quantity: number): number => {
  const remaining = stock - quantity
  return remaining < 10 ? remaining + 91 : remaining
}

/**
 * The query behind `Operations.audit`. `writes` is the number of transfers, orders and signups. `balanced` is
 * 1 if the tables that a transaction changes together have the same sums, and 0 if they differ, as they would
 * after a transaction that was applied only in part.
 */
export const auditQuery = `SELECT
  CAST((SELECT count(*) FROM history) + (SELECT count(*) FROM orders) + (SELECT count(*) FROM signups) AS INTEGER) AS writes,
  CAST(
    (SELECT sum(bbalance) FROM branches) = (SELECT sum(abalance) FROM accounts) AND
    (SELECT sum(bbalance) FROM branches) = (SELECT sum(tbalance) FROM tellers) AND
    (SELECT sum(bbalance) FROM branches) = (SELECT coalesce(sum(delta), 0) FROM history) AND
    (SELECT sum(next_order) FROM districts) = (SELECT count(*) FROM new_orders) AND
    (SELECT sum(sold) FROM stock) = (SELECT coalesce(sum(quantity), 0) FROM lines)
  AS INTEGER) AS balanced`

/**
 * Creates PostgreSQL's table of idempotency keys. effect-raft needs none, because a node keeps the keys
 * itself. No run is long enough for keys to expire, but a real application would need the index to delete old
 * ones.
 */
export const createKeyTable = `
  CREATE TABLE idempotency_keys (owner TEXT, key TEXT, reply INTEGER, created TIMESTAMP, PRIMARY KEY (owner, key));
  CREATE INDEX ON idempotency_keys (created)`

/**
 * Creates the transfer and the order of `PostgresProcess.ts` as stored functions. A call takes one round trip
 * to the database, instead of one for each statement.
 *
 * In PL/pgSQL, a variable with the name of a column would be ambiguous, so the parameters have other names.
 * `transfer` takes the ids of the account (`a`), the teller (`t`) and the branch (`b`). `new_order` takes
 * those of the warehouse (`pw`), the district (`pd`) and the customer (`pc`), and then the items and their
 * quantities.
 */
export const createStoredFunctions = `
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
