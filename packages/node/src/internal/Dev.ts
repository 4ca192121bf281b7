/**
 * Starts the development node of `NodeRaft.layerDev`. If the developer has edited the code so that it no
 * longer fits the stored data, the data is moved aside, and the node starts again empty.
 *
 * That must never happen to a real node's data. So the development node keeps its store in a subdirectory,
 * `dev-data`, next to the copies that were moved aside (`dev-data.1` and so on). A real node has its files
 * directly in its directory, so `checkDirectory` refuses that directory, whatever the node's ids are.
 * Conversely, a real node refuses a directory that contains `dev-data`.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { specificOf } from "@effect-raft/core/RaftError"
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

const storeName = "dev-data"

export const defaultDirectory = ".effect-raft-dev"

/** The node has no peers, so its address is a placeholder. */
const members: Readonly<Record<string, string>> = { dev: "none" }
export const identity = { nodeId: "dev", members }

/**
 * Retries for 3 seconds. The previous process may still hold the directory and the ports, because not every
 * file watcher waits for it to exit.
 */
const whilePreviousStops = { schedule: Schedule.spaced("100 millis"), times: 30 }

/** Starts the node in the current Scope, and returns its services. The data is moved aside at most once. */
export const start = Effect.fnUntraced(function* (
  directory: string,
  makeLayer: (storeDirectory: string) => Layer.Layer<RaftNode.RaftNode, RaftNode.StartError>
) {
  yield* checkDirectory(directory)
  const storeDirectory = join(directory, storeName)
  const startNode = Effect.retry(buildAndReplay(makeLayer(storeDirectory)), {
    ...whilePreviousStops,
    while: isInUse
  })
  const context = yield* Effect.catch(startNode, (error) => {
    // The node logged this error when it stopped. The flag tells `runMain` not to print it again.
    if (error._tag === "MigrationFailed") Object.assign(error, { [Runtime.errorReported]: false })
    const edit = describeEdit(error)
    if (edit === undefined) return Effect.fail(error)
    return Directories.moveAside(storeDirectory).pipe(
      Effect.tap((movedTo) =>
        Effect.logWarning(`Starting empty, because ${edit}. The old data is in ${movedTo}`)
      ),
      Effect.andThen(startNode)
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
  const storeDirectory = join(directory, storeName)
  const movedTo = existsSync(storeDirectory) ? yield* Directories.moveAside(storeDirectory) : undefined
  return { ...identity, directory: storeDirectory, movedTo }
})

/**
 * Fails if the directory contains anything but the development store, its old copies, hidden files and the
 * file system's `lost+found`. A directory that doesn't exist yet is fine.
 */
const checkDirectory = Effect.fnUntraced(function* (directory: string) {
  const invalid = (detail: string) =>
    new InvalidOptions({ option: "directory", detail: `${detail}. Give layerDev a directory of its own` })
  const names = yield* Effect.try({
    try: () => (existsSync(directory) ? readdirSync(directory) : []),
    catch: (cause) => invalid(`cannot read ${directory}: ${errnoMessage(cause)}`)
  })
  const foreignName = names.find(
    (name) => !name.startsWith(storeName) && !name.startsWith(".") && name !== "lost+found"
  )
  if (foreignName !== undefined)
    return yield* invalid(
      `${directory} contains ${foreignName}, so it belongs to a real cluster or has other files; nothing was changed`
    )
})

/**
 * Builds the node, and waits until it has replayed its log. Each attempt has a Scope of its own, which is
 * closed if the attempt fails. That releases the store's lock and the ports for the next attempt.
 */
const buildAndReplay = Effect.fnUntraced(function* (
  layer: Layer.Layer<RaftNode.RaftNode, RaftNode.StartError>
) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  return yield* Layer.buildWithScope(Layer.fresh(layer), scope).pipe(
    Effect.tap((context) => awaitReplay(Context.get(context, RaftNode.RaftNode))),
    Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
  )
})

/**
 * Waits until the node has applied its log and finished its migrations. Some edits come to light only then,
 * after the layer has been built, so this turns the failures that an edit can cause into a failure of the
 * start. It ignores all others, which `RaftNode.failure` reports, as in production.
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

/** Whether another process holds the store's lock or one of the ports. */
const isInUse = (error: RaftNode.StartError): boolean =>
  (error._tag === "StorageError" && error.reason._tag === "StoreLocked") ||
  (error._tag === "TransportError" &&
    error.reason._tag === "ListenFailed" &&
    error.reason.code === "EADDRINUSE")

/**
 * Describes the change that makes the node refuse its data, for the log. Returns `undefined` for any other
 * error, in which case the data is kept.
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
      if (error.option !== "directory") return undefined
      // The error's first sentence says what is wrong, such as "it has data of the state machine A, but this
      // node runs B". The advice after that sentence is meant for real clusters.
      return error.detail.split(". ")[0]!.replace(/^it /, "the directory ")
    default:
      return undefined
  }
}
