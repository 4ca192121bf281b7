/** Loads `node:sqlite` on first use, so that a remote client can import a state machine in any runtime. */
import type { EngineVersion } from "@effect-raft/core/unstable"
import type * as NodeSqlite from "node:sqlite"

/**
 * Earlier versions can corrupt a database when one connection resets the WAL while another makes a
 * checkpoint.
 */
const leastVersion = "3.51.3"

let loaded: typeof NodeSqlite | undefined

/** Throws if this runtime is unsuitable. Import only types from `node:sqlite`. */
export const load = (): typeof NodeSqlite => (loaded ??= suitable(globalThis.process))

export const describeEngine = (): EngineVersion => ({
  name: `SQLite ${process.versions["sqlite"]}`,
  runtime: `Node.js ${process.versions.node}`
})

/**
 * Large sorts and the journals of large commands spill into unnamed files. Their directory is one for the
 * whole process.
 */
export const spillBeside = (path: string): string =>
  `PRAGMA temp_store_directory = '${process.getBuiltinModule("node:path").dirname(path).replaceAll("'", "''")}'`

interface Runtime {
  readonly version?: string
  readonly versions?: Readonly<Record<string, string | undefined>>
  readonly getBuiltinModule?: (name: "node:sqlite") => typeof NodeSqlite | undefined
}

export const suitable = (runtime: Runtime | undefined): typeof NodeSqlite => {
  // Both have a `node:sqlite`. But Deno's ignores an error during `iterate`, and neither can start the child
  // for slow SQL.
  for (const name of ["Bun", "Deno"]) {
    const version = runtime?.versions?.[name.toLowerCase()]
    if (version !== undefined)
      throw new Error(
        `@effect-raft/sqlite needs Node, but this is ${name} ${version}. Run this process with Node 26.1 or later; ` +
          `only a remote client of a SQL machine runs on ${name}`
      )
  }
  const sqlite = runtime?.getBuiltinModule?.("node:sqlite")
  const version = runtime?.versions?.["sqlite"] ?? "0"
  if (
    sqlite !== undefined &&
    ["serialize", "setAuthorizer"].every((method) => method in sqlite.DatabaseSync.prototype) &&
    version.localeCompare(leastVersion, "en", { numeric: true }) >= 0
  )
    return sqlite
  const found = sqlite === undefined ? "without node:sqlite" : `with SQLite ${version}`
  throw new Error(
    `@effect-raft/sqlite needs Node 24.16 or a later 24, or 26.1 or later, with SQLite ${leastVersion} or later, but this is ` +
      `${runtime?.version === undefined ? "a runtime" : `Node ${runtime.version}`} ${found}. ` +
      "Upgrade Node; only a remote client runs without it"
  )
}
