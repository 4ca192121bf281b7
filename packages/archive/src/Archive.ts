/**
 * Point-in-time recovery from backups and log segments outside the cluster.
 *
 * @since 0.1.0
 */
export type { Settings } from "./internal/archiver/Archiver.ts"
export { layer, type Options } from "./internal/archiver/Layer.ts"
