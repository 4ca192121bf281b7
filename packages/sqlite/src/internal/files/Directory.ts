/**
 * The database's files in a node's directory: their names, and what `Files` does with them at a start.
 *
 * The database is the file `state.N.db`, where N is its _generation_. Each snapshot that a node installs
 * becomes the next generation, and the highest one is the valid one. A crash can leave earlier generations
 * and temporary copies behind. If it is unclear which file is the database, `prepare` fails and removes
 * nothing.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { isDatabaseFile } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Disk from "./Disk.ts"
import { damaged, ioFailed } from "./FileErrors.ts"

const nameOf = (generation: number) => `state.${generation}.db`

export const pathOf = (directory: string, generation: number) => Disk.join(directory, nameOf(generation))

/** The generations of the database files among these file names. */
export const findGenerations = (names: ReadonlyArray<string>): ReadonlyArray<number> =>
  names
    .filter(isDatabaseFile)
    .flatMap((name) => /^state\.(\d+)\.db$/.exec(name)?.slice(1) ?? [])
    .map(Number)

/**
 * The generations that a crash leaves are close together. A larger gap means that one of the files is an
 * operator's copy, such as `state.20270103.db`. The node refuses to start, because it would otherwise take
 * the copy for its database and delete the real one.
 */
const maxGenerationGap = 1000

/** The generations that a node finds at its start. */
interface Found {
  readonly highest: number
  readonly earlierPaths: ReadonlyArray<string>
}

/**
 * Checks the directory at a start, removes temporary copies and other leftovers, and creates an empty
 * generation 0 if there is no database. It keeps the earlier generations.
 */
export const prepare = Effect.fnUntraced(function* (directory: string) {
  const names = (yield* Disk.list(directory)).filter(isDatabaseFile)
  const generations = findGenerations(names)
  const highest = Math.max(0, ...generations)

  // If there is a WAL but no database, someone may only have moved the database. Removing the WAL as a
  // leftover would then lose its commits.
  const walName = names.find((name) => /^state\.\d+\.db-wal$/.test(name))
  if (generations.length === 0 && walName !== undefined) {
    const missingPath = Disk.join(directory, walName.slice(0, -"-wal".length))
    return yield* damaged(missingPath, "it is missing, but its WAL exists")
  }
  const lowest = Math.min(...generations)
  if (highest - lowest > maxGenerationGap) {
    const detail = `only one of ${nameOf(lowest)} and ${nameOf(highest)} can be this node's database. Move the copy out of the directory`
    return yield* ioFailed("open", directory, detail)
  }

  // The previous process may have crashed after it renamed the highest generation, but before it fsynced the
  // directory. That name must be durable before anything is removed.
  yield* Disk.syncNames(directory)
  for (const name of names) {
    const belongsToGeneration = generations.some((generation) => name.startsWith(nameOf(generation)))
    if (!belongsToGeneration) yield* Disk.remove(Disk.join(directory, name))
  }
  if (generations.length === 0) yield* Disk.create(pathOf(directory, 0))
  const earlier = generations.filter((generation) => generation < highest)
  const found: Found = { highest, earlierPaths: earlier.map((generation) => pathOf(directory, generation)) }
  return found
})

/**
 * Earlier generations stay until the first commit, but may take the very space that the start or this commit
 * needs. So while they exist, an I/O error tells the operator that they can be deleted.
 */
export const addCleanupAdvice = (error: StorageError, found: Found): StorageError => {
  const { reason } = error
  const outdatedPaths = found.earlierPaths.filter(Disk.exists)
  if (outdatedPaths.length === 0 || reason._tag !== "IoFailed") return error
  const advice = `If the disk is full, delete the outdated ${outdatedPaths.join(" and ")}, unless you put ${nameOf(found.highest)} there yourself`
  return ioFailed(reason.operation, reason.location, `${reason.detail}. ${advice}`)
}

/**
 * Returns a function that gives an unused path for a temporary database, whose files are removed when the
 * Scope closes.
 */
export const makeTemporaryPaths = (directory: string) => {
  /** The number in the name of the latest temporary file. */
  let temporaryNumber = 0
  return (purpose: "export" | "install") =>
    Effect.acquireRelease(
      Effect.sync(() => {
        temporaryNumber += 1
        return Disk.join(directory, `state.${purpose}-${temporaryNumber}`)
      }),
      (path) => Disk.orWarn(Disk.removeDatabase(path))
    )
}
