/**
 * Loaded on demand. A dynamic import of the whole module `Archive` would also load the code that prints their
 * logs.
 */
export { make } from "@effect-raft/archive/Archive"
