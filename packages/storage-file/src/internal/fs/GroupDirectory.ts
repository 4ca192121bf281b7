/**
 * Where the stores of several groups are in one data directory: the group `default` has its files in the directory
 * itself, every other group in `groups/NAME`. The lock of the data directory protects all of them.
 */
import { join } from "node:path"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { defaultGroup, GroupId } from "@effect-raft/core/Identity"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { LogDirectory, LogFileSystem, ReadableDirectory } from "./LogFileSystem.ts"

/** The directory below the data directory that contains the groups. */
export const parentName = "groups"

const below = (groupId: GroupId): string => join(parentName, groupId)

/** The path of a group's files. */
export const pathOf = (directory: string, groupId: GroupId): string =>
  groupId === defaultGroup ? directory : join(directory, below(groupId))

/** Opens the directory of a group. A missing one is created durably. */
export const open = (root: LogDirectory, groupId: GroupId): Effect.Effect<LogDirectory, StorageError> =>
  groupId === defaultGroup ? Effect.succeed(root) : root.subdirectory(below(groupId))

/** The groups in `groups`, sorted by name. */
export const othersIn = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  root: ReadableDirectory
) {
  if (!(yield* root.list).includes(parentName)) return []
  const parent = yield* files.openReadOnly(join(root.path, parentName))
  return (yield* parent.list).filter(Schema.is(GroupId)).toSorted()
})
