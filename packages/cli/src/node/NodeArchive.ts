/** Loaded on demand. A dynamic import of the whole module `Archive` would also load the code that reads archives. */
export { layer } from "@effect-raft/archive/Archive"
