/** The releases of the shop. Each is an edit of the source, which keeps nothing of an earlier release but its migrations. */
import * as NodeFs from "node:fs"

/** The texts of `Shop.ts` and `node.ts`. */
export interface Release {
  readonly shop: string
  readonly node: string
}

const read = (file: string) => NodeFs.readFileSync(new URL(file, import.meta.url), "utf8")

const edit = (source: string, ...edits: ReadonlyArray<readonly [from: string, to: string]>) =>
  edits.reduce((text, [from, to]) => {
    if (text.split(from).length !== 2) throw new Error(`The source must have this exactly once: ${from}`)
    return text.replace(from, to)
  }, source)

const appendMigration = (sql: string) => ["]\n\nexport class", `, "${sql}"]\n\nexport class`] as const

export const first: Release = { shop: read("Shop.ts"), node: read("node.ts") }

/** An edited handler. */
export const second: Release = { ...first, shop: edit(first.shop, ["price = 10", "price = 12"]) }

/** New columns, the optional field `note`, and the command `Print`. */
export const third: Release = {
  shop: edit(
    second.shop,
    appendMigration("ALTER TABLE orders ADD note TEXT; ALTER TABLE orders ADD prints INT DEFAULT 0"),
    ["Buy: {\n      payload: {", "Buy: { payload: { note: Schema.optionalKey(Schema.String),"],
    ["receipt) VALUES", "receipt, note) VALUES"],
    [`\${receipt})`, `\${receipt}, \${order.note ?? null})`],
    [
      "commands: {",
      `commands: {
        Print: {
          payload: { seat: Schema.String },
          allow: () => true,
          apply: (sql, { seat }) => void sql.run\`UPDATE orders SET prints = prints + 1 WHERE seat = \${seat}\`
        },`
    ]
  ),
  node: edit(second.node, ['"Buy"', '"Buy", "Print"'])
}

/** Its migration succeeds on an empty database, and fails on the shop's rows. */
export const failingMigration: Release = {
  ...third,
  shop: edit(third.shop, appendMigration("CREATE UNIQUE INDEX by_price ON orders (price)"))
}

export const editedMigration: Release = {
  ...third,
  shop: edit(third.shop, ["note TEXT", "note TEXT DEFAULT ''"])
}

/** Crashes at the worst moment of its start: when the cluster has applied its migration, which is when the node becomes ready. */
export const crashing: Release = {
  shop: edit(third.shop, appendMigration("CREATE INDEX by_seat ON orders (seat)")),
  node: edit(
    third.node,
    ["import { Shop }", 'import { RaftNode } from "@effect-raft/core/RaftNode"\nimport { Shop }'],
    [
      "provideMerge(app,",
      `provideMerge(Layer.effectDiscard(
        RaftNode.use(({ ready }) => Effect.delay(ready, "20 millis")).pipe(
          Effect.retry({ while: (error) => error.isRetryable }),
          Effect.map(() => process.kill(process.pid, "SIGKILL"))
        )
      ),`
    ]
  )
}
