/**
 * Starts the node of `NodeRaft.layerDev`, and starts it again without its data if the code no longer fits
 * that.
 *
 * The store is in a subdirectory, beside its old copies. So the directory of a real node is never mistaken
 * for this one, whatever its ids are, and a real node refuses this one because of the subdirectory.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as RaftNode from "@effect-raft/core/RaftNode"
import { Directories, errnoMessage } from "@effect-raft/storage-file/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Runtime from "effect/Runtime"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { existsSync, readdirSync } from "node:fs"
import { join } from "node:path"
import { Server } from "./http/HttpServices.ts"
import { specificOf } from "@effect-raft/core/RaftError"

const storeName = "dev-data"

export const defaultDirectory = ".effect-raft-dev"
const members: Readonly<Record<string, string>> = { dev: "none" }
export const identity = { nodeId: "dev", members }

/** The previous process may still be stopping: not every file watcher waits for its exit. */
const whilePreviousStops = { schedule: Schedule.spaced("100 millis"), times: 30 }

export const start = Effect.fnUntraced(function* (
  directory: string,
  layerIn: (store: string) => Layer.Layer<RaftNode.RaftNode, RaftNode.StartError>
) {
  yield* checkDirectory(directory)
  const store = join(directory, storeName)
  const attempt = Effect.retry(build(layerIn(store)), { ...whilePreviousStops, while: isInUse })
  const context = yield* Effect.catch(attempt, (error) => {
    // The node has logged this when it stopped, so `runMain` need not print it again.
    if (error._tag === "MigrationFailed") Object.assign(error, { [Runtime.errorReported]: false })
    const edit = describeEdit(error)
    return edit === undefined
      ? Effect.fail(error)
      : Directories.moveAside(store).pipe(
          Effect.tap((copy) =>
            Effect.logWarning(`Starting empty, because ${edit}. The old data is in ${copy}`)
          ),
          Effect.andThen(attempt)
        )
  })
  const { url } = Context.getUnsafe(context, Server)
  yield* Effect.logInfo(
    `Development node at ${url} (Dashboard.layer serves a dashboard there), data in ${directory}`
  )
  return context
})

/**
 * Moves the data of a stopped development node aside, for `effect-raft restore --dev`. Returns the directory
 * and the ids with which a backup can be restored in its place, and where the previous data is now. Fails
 * while the node is running, and for the directory of a real node.
 */
export const clear = Effect.fnUntraced(function* (directory: string = defaultDirectory) {
  yield* checkDirectory(directory)
  const store = join(directory, storeName)
  const movedTo = existsSync(store) ? yield* Directories.moveAside(store) : undefined
  return { ...identity, directory: store, movedTo }
})

const checkDirectory = Effect.fnUntraced(function* (directory: string) {
  const invalid = (detail: string) =>
    new InvalidOptions({ option: "directory", detail: `${detail}. Give layerDev a directory of its own` })
  const names = yield* Effect.try({
    try: () => (existsSync(directory) ? readdirSync(directory) : []),
    catch: (cause) => invalid(`cannot read ${directory}: ${errnoMessage(cause)}`)
  })
  const foreign = names.find(
    (name) => !name.startsWith(storeName) && !name.startsWith(".") && name !== "lost+found"
  )
  if (foreign !== undefined)
    return yield* invalid(
      `${directory} contains ${foreign}, so it belongs to a real cluster or has other files; nothing was changed`
    )
})

/** Releases the lock and the ports if it fails. */
const build = Effect.fnUntraced(function* (layer: Layer.Layer<RaftNode.RaftNode, RaftNode.StartError>) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  return yield* Layer.buildWithScope(Layer.fresh(layer), scope).pipe(
    Effect.tap((context) => awaitReplay(Context.get(context, RaftNode.RaftNode))),
    Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
  )
})

/**
 * A node meets some edits only when it replays its log or migrates. `RaftNode.failure` reports all other
 * failures, as in production.
 */
const awaitReplay = (node: RaftNode.RaftNode["Service"]) =>
  node.catchUp.pipe(
    Effect.andThen(node.status),
    Effect.repeat({
      while: ({ health }) => health.state === "MigrationPending" || health.migration !== undefined,
      schedule: Schedule.spaced("10 millis")
    }),
    Effect.mapError(({ reason }) => specificOf(reason)),
    Effect.catch((reason) =>
      reason._tag === "BinaryTooOld" ||
      reason._tag === "MachineFailure" ||
      reason._tag === "MigrationChanged" ||
      reason._tag === "MigrationFailed"
        ? Effect.fail(reason)
        : Effect.void
    )
  )

const isInUse = (error: RaftNode.StartError): boolean =>
  (error._tag === "StorageError" && error.reason._tag === "StoreLocked") ||
  (error._tag === "TransportError" &&
    error.reason._tag === "ListenFailed" &&
    error.reason.code === "EADDRINUSE")

/**
 * The edit because of which the node refuses its data; `undefined` for errors that an empty directory does
 * not cure.
 */
const describeEdit = (error: RaftNode.StartError): string | undefined => {
  switch (error._tag) {
    case "IncompatibleSchema":
      return `version ${error.version} of ${error.machine} has changed: ${error.detail}`
    case "HistoryChanged":
      if (error.processor !== undefined)
        return `the processor has changed from ${error.processor.other} to ${error.processor.own}, and the log now gives ${error.machine} a different state`
      if (error.v8 !== undefined)
        return `V8 has changed from ${error.v8.other} to ${error.v8.own}, and the log now gives ${error.machine} a different state`
      return `a handler of ${error.machine} was edited, or is not deterministic, or the release of effect-raft has changed: the log now gives a different state`
    case "MigrationChanged":
      return `${error.migration} of ${error.machine} was edited after it was applied`
    case "BinaryTooOld":
      return `the data has version ${error.version} of ${error.machine}, but the code supports only version ${error.supported}`
    case "MachineFailure":
      return `the code fails on the entry at index ${error.index}: ${error.detail}`
    case "InvalidOptions":
      // The first sentence names the machines that the list lacks. The advice after it is for real clusters.
      return error.option === "directory"
        ? error.detail.split(". ")[0]!.replace(/^it /, "the directory ")
        : undefined
    default:
      return undefined
  }
}
