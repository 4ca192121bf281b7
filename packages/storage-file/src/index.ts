/** The Raft log in files. */
export * as FileStorage from "./FileStorage.ts"
export * as Inspect from "./internal/admin/Inspect.ts"
export * as LogFileSystem from "./internal/fs/LogFileSystem.ts"
export * as NodeLogFileSystem from "./internal/fs/NodeLogFileSystem.ts"
export * as Recover from "./internal/admin/Recover.ts"
export * as Restore from "./internal/admin/Restore.ts"
