/**
 * `NameLookups` imports this module dynamically, to get `lookupForSocket`. It can't import `unstable` itself
 * in that way, because the bundler keeps every export of a dynamically imported module, and could then no
 * longer split `unstable` into the parts that each subcommand needs.
 */
export { lookupForSocket } from "@effect-raft/transport-tcp/unstable"
