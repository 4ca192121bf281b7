/**
 * Point-in-time recovery from backups and log segments outside the cluster.
 */
export * as Archive from "./Archive.ts"

/**
 * Where an archive is kept.
 */
export * as ObjectStore from "./ObjectStore.ts"
