/**
 * The part of the archive package that a running node needs. `Node.ts` imports this file dynamically, and
 * only if the node has an archive.
 *
 * A bundler must keep every export of a dynamically imported module. So if `Node.ts` imported `Archive`
 * directly, the node would also load code that only `effect-raft archive` uses, such as that for listing an
 * archive's log.
 */
export { make } from "@effect-raft/archive/Archive"
